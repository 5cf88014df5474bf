package traffic

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/proto/registration"
)

func TestWhatDividesALoad(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	var rec *Recorder
	key := func(format string, n int) []byte { return fmt.Appendf(nil, format, n) }
	commit := func(used ...[]byte) {
		written := keys.Version(keys.EncodeBytes(nil, used[rec.Pick(len(used))]), rng.Uint64())
		rec.Add(newRegion(1), Request{Write: true, Start: written, Keys: uint64(len(used))})
		rec.AddCommit(1, used)
	}
	row := func() { commit(key("index/%04d", rng.IntN(1000)), key("table/%04d", rng.IntN(1000))) }
	for _, c := range []struct {
		name     string
		request  func(n int)
		obstacle registration.Obstacle
	}{
		{"one key", func(int) { commit([]byte("counter")) }, registration.OneKey},
		{"ascending keys", func(n int) { commit(key("k%06d", n)) }, registration.MovingKeys},
		{"a table and its index", func(int) { row() }, registration.UsedTogether},
		{"wide scans", func(n int) {
			rec.Add(newRegion(1), Request{Start: key("b%d", n%10), End: []byte("x")})
		}, registration.WideScans},
		{"random transfers", func(int) { commit(key("k%04d", rng.IntN(1000)), key("k%04d", rng.IntN(1000))) }, ""},
		{"keys of one user", func(n int) { commit(key("u%d/a", n%10), key("u%d/b", n%10)) }, ""},
		{"gets beside a few rows", func(n int) {
			rec.Add(newRegion(1), get(fmt.Sprintf("k%04d", rng.IntN(1000)), 10))
			if n%100 == 0 {
				row()
			}
		}, ""},
	} {
		rec = NewRecorder(rng.Uint64, time.Now)
		s := NewSplitter(rec, Thresholds{}, nil)
		for window := range 6 {
			for n := range 500 {
				c.request(500*window + n)
			}
			s.EndWindow(t.Context())
			_, busiest := rec.LastWindow()
			if window == 0 {
				require.Empty(t, busiest, "the first window may be incomplete")
				continue
			}
			require.Equal(t, c.obstacle, busiest[0].Obstacle, c.name)
			require.Equal(t, c.obstacle == "", busiest[0].SplitKey != nil, c.name)
			require.Equal(t, c.name == "random transfers", busiest[0].CutsTransactions, c.name)
			require.NotContains(t, string(busiest[0].SplitKey), "/b", "between the keys of one user")
		}
	}
}
