//go:build e2e

package history

import (
	"encoding/json"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/proto/usage"
)

// fullDay returns the history of 100 stores at the moment at which it has the most chunks. It is the worst
// case: all buckets have random counts, no two samples share a key, keys do not compress, and the lists are
// full. Heartbeats come every minute, which fills the same cells as frequent ones.
func fullDay() (h *History, now time.Time) {
	source := rand.NewChaCha8([32]byte{})
	random := rand.New(source)
	text := func(n int) string {
		b := make([]byte, n)
		_, _ = source.Read(b) // never fails
		return string(b)
	}
	h = new(History)
	totals := make([]registration.Activity, 100)
	for passed := time.Duration(0); passed <= 30*time.Hour; passed += time.Minute {
		now = epoch.Add(passed)
		for i := range totals {
			a := &totals[i]
			for b := range registration.Buckets {
				a.Reads[b] += random.Uint64N(1 << 20)
				a.Writes[b] += random.Uint64N(1 << 20)
				a.Syncs[b] += random.Uint64N(1 << 20)
			}
			a.Uptime, a.CPU, a.Memory = passed, passed, random.Uint64N(1<<36)
			a.Slow = []registration.SlowRequest{{
				Client: usage.Client{Certificate: strings.Repeat("c", 64)}, Ended: passed, Took: time.Second,
			}}
			sent := *a
			h.Add(Report{At: now, Store: uint64(i + 1), Disk: random.Uint64N(1 << 40), Activity: &sent})
		}
		for step := range 6 {
			ranges := make([]Range, MaxRanges)
			for i := range ranges {
				ranges[i] = Range{Start: string(rune(i)) + text(longestKey), Read: 1e6 * random.Float32()}
			}
			h.Sample(now.Add(-time.Duration(step)*10*time.Second), ranges)
		}
		for id := range uint64(2) {
			h.Note(Event{Term: now.UnixMilli(), ID: id, First: now.UnixMilli(), Text: text(100), Detail: text(400)})
		}
		h.Expire(now)
	}
	return h, now
}

func heap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

func TestADayOf100StoresFitsIn64MiB(t *testing.T) {
	empty := heap()
	h, now := fullDay()
	recorded := heap() - empty
	require.Len(t, h.chunks, mostChunks())

	d := Dir{filepath.Join(t.TempDir(), "history"), prefix("")}
	require.NoError(t, h.Save(d))
	entries, err := os.ReadDir(d.Path)
	require.NoError(t, err)
	var files int64
	for _, e := range entries {
		info, err := e.Info()
		require.NoError(t, err)
		files += info.Size()
	}

	h = reload(t, d)
	loaded := heap() - empty
	day := h.Charts(now, Query{From: now.Add(-Span), To: now})
	require.Equal(t, 100, day.Stores)
	require.Equal(t, strings.Repeat(string(slow), day.Steps), day.Lanes[0].States, "the day has no gap")
	t.Logf("heap %.1f MiB, after a restart %.1f MiB; files %.1f MiB",
		float64(recorded)/(1<<20), float64(loaded)/(1<<20), float64(files)/(1<<20))
	require.Less(t, max(recorded, loaded, files), int64(64<<20))
}

// BenchmarkCharts answers the page's query for the last hour of 100 stores.
func BenchmarkCharts(b *testing.B) {
	h, now := fullDay()
	for b.Loop() {
		answer, err := json.Marshal(h.Charts(now, Query{From: now.Add(-time.Hour), To: now}))
		require.NoError(b, err)
		b.ReportMetric(float64(len(answer)), "bytes/answer")
	}
}
