package spool

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/vfs"
	"github.com/shoal-kv/shoal/spool/queue"
)

func newDisk() vfs.Dir { return vfs.NewMemFS().Dir("spool") }

// crashed returns what a disk has after a power cut.
func crashed(disk vfs.Dir, rng *rand.Rand) vfs.Dir {
	return disk.FS.(*vfs.MemFS).AfterCrash(func(n int) int { return rng.IntN(n + 1) }).Dir(disk.Path)
}

// process is a spool that can be killed.
type process struct {
	*Spool
	disk   vfs.Dir
	killed *atomic.Bool
}

func startOn(t testing.TB, disk vfs.Dir, stores *fakeStores, change func(*Options)) *process {
	t.Helper()
	o := Defaults()
	o.MaxSize, o.RetryInterval, o.RetryMaxInterval, o.BatchSize = 1<<20, time.Millisecond, 4*time.Millisecond, 400
	if change != nil {
		change(&o)
	}
	p := &process{disk: disk, killed: new(atomic.Bool)}
	s, err := open(o, disk, func(context.Context) (cluster, error) { return &fakeClient{stores, p.killed}, nil })
	require.NoError(t, err)
	p.Spool = s
	return p
}

// kill ends the process as a power cut does, and returns its disk.
func (p *process) kill(rng *rand.Rand) vfs.Dir {
	p.killed.Store(true)
	disk := crashed(p.disk, rng)
	p.Close()
	return disk
}

// emptied waits until no row waits.
func (p *process) emptied(t testing.TB) Status {
	t.Helper()
	require.Eventually(t, func() bool { return p.Status().Waiting == 0 }, time.Minute, time.Millisecond)
	return p.Status()
}

// losers returns the values in the file of losers.
func losers(t testing.TB, disk vfs.Dir) map[string]string {
	t.Helper()
	reasons := make(map[string]string)
	f, err := disk.Open(queue.LosersFile)
	if err != nil {
		return reasons
	}
	text, err := io.ReadAll(f)
	require.NoError(t, err)
	for line := range strings.Lines(string(text)) {
		var l struct {
			Value string
			Spool struct{ Reason string }
		}
		require.NoError(t, json.Unmarshal([]byte(line), &l))
		require.NotContains(t, reasons, l.Value, "twice in the file")
		reasons[l.Value] = l.Spool.Reason
	}
	return reasons
}

// TestKills writes with Any to a cluster that loses answers and regions, while others change the same keys
// and the spool is killed ten times. Each kept row must have exactly one end, and nothing newer may be
// replaced.
func TestKills(t *testing.T) {
	for seed := range uint64(3) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { testKills(t, seed) })
	}
}

func testKills(t *testing.T, seed uint64) {
	rng, stores := rand.New(rand.NewPCG(seed, 1)), newFakeStores(seed)
	stores.loseAnswer = 30
	keptAt := make(map[string]uint64) // the time at which a kept row was acknowledged, by value
	var mu sync.Mutex
	p := startOn(t, newDisk(), stores, nil)
	for round := range 10 {
		var writers sync.WaitGroup
		for w := range 4 {
			rng := rand.New(rand.NewPCG(seed, uint64(100*round+w)))
			writers.Go(func() {
				for n := range 25 {
					rows := make([]Row, 1+rng.IntN(3))
					for i := range rows {
						// A key belongs to one writer of the spool, so that the order of its values is known.
						key := fmt.Sprintf("%d-%d-%d", rng.IntN(3), w, i)
						rows[i] = Row{Key: []byte(key), Value: fmt.Appendf(nil, "%d/%02d/%02d/%d", w, round, n, i)}
					}
					kept, err := p.Write(t.Context(), Any, rows)
					if err != nil || !kept || p.killed.Load() {
						continue
					}
					mu.Lock()
					for _, r := range rows {
						keptAt[string(r.Value)] = stores.now()
					}
					mu.Unlock()
				}
			})
		}
		other := &fakeClient{stores, new(atomic.Bool)}
		for n := range 20 {
			stores.setDown(uint64('0'+rng.IntN(3)), rng.IntN(2) == 0)
			key := fmt.Sprintf("%d-%d-0", rng.IntN(3), rng.IntN(4))
			_, _ = other.commit(t.Context(), stores.now(), []Row{{Key: []byte(key), Value: fmt.Appendf(nil, "other/%d/%d", round, n)}})
		}
		if round%2 == 0 {
			writers.Wait()
		}
		disk := p.kill(rng)
		writers.Wait()
		p = startOn(t, disk, stores, nil)
	}
	for region := range uint64(3) {
		stores.setDown('0'+region, false)
	}
	status := p.emptied(t)
	p.Close()
	lost := losers(t, p.disk)
	require.Len(t, lost, int(status.Lost["newer"]))
	require.Equal(t, status.Kept, status.HandedOver+status.Lost["newer"])
	committed := make(map[string]int)
	for key := range stores.versions {
		checkHistory(t, stores.history(key), keptAt, committed)
	}
	for value := range keptAt {
		_, inFile := lost[value]
		require.True(t, inFile != (committed[value] > 0), "%s: in the file of losers %v, committed %d times", value, inFile,
			committed[value])
	}
	require.NotEmpty(t, keptAt)
}

// checkHistory looks for values that have replaced newer ones.
func checkHistory(t *testing.T, all []version, keptAt map[string]uint64, committed map[string]int) {
	t.Helper()
	for i, v := range all {
		committed[v.value]++
		require.Equal(t, 1, committed[v.value], "%s is committed twice", v.value)
		at, kept := keptAt[v.value]
		if i == 0 || !kept {
			continue
		}
		before := all[i-1]
		if strings.HasPrefix(before.value, "other") {
			require.LessOrEqual(t, before.commit, at, "%s has replaced %s, which is newer", v.value, before.value)
		} else {
			require.Less(t, before.value, v.value, "the rows of a key were not written in order")
		}
	}
}

// TestEnds shows for each reason that a row becomes a loser, and that the others are written.
func TestEnds(t *testing.T) {
	key := []byte("0")
	write := func(value string) []Row { return []Row{{Key: key, Value: []byte(value)}} }
	collect := func(_ *process, stores *fakeStores) {
		now := stores.now()
		stores.mu.Lock()
		defer stores.mu.Unlock()
		stores.collected = now + 1<<30
	}
	for name, test := range map[string]struct {
		options func(*Options)
		during  func(p *process, stores *fakeStores)
		want    string // the reason; empty if the row is written
	}{
		"written": {},
		"newer": {want: "newer", during: func(_ *process, stores *fakeStores) {
			stores.mu.Lock()
			defer stores.mu.Unlock()
			at := stores.next()
			stores.versions["0"] = append(stores.versions["0"], version{at + 1<<30, "other", at})
			stores.last = at + 1<<30
		}},
		"collected": {want: "collected", options: func(o *Options) { o.LoseOlder = true }, during: collect},
		"collected, by the deprecated option": {
			want: "collected", options: func(o *Options) { o.LoseOlder = true }, during: collect,
		},
		"gc has removed a later deletion": {want: "collected", during: func(_ *process, stores *fakeStores) {
			now := stores.now()
			stores.mu.Lock()
			defer stores.mu.Unlock()
			stores.deleted = now + 1<<30
		}},
		"written after gc": {during: collect},
		"written after gc, without Defaults": {
			options: func(o *Options) { *o = Options{MaxSize: o.MaxSize, RetryInterval: o.RetryInterval} }, during: collect,
		},
		"expired": {want: "expired", options: func(o *Options) { o.MaxAge = -time.Hour }},
		"purged":  {want: "purged", during: func(p *process, _ *fakeStores) { require.NoError(t, p.Purge()) }},
	} {
		t.Run(name, func(t *testing.T) {
			stores := newFakeStores(1)
			stores.setDown('0', true)
			p := startOn(t, newDisk(), stores, test.options)
			if test.want == "purged" {
				// A purge does not stop a batch that is about to write. After a failed commit, each batch first
				// waits for the outcome, which needs the region, and then looks for a purge.
				p.connected(t)
			}
			kept, err := p.Write(t.Context(), Any, write("kept"))
			require.NoError(t, err)
			require.True(t, kept)
			if test.during != nil {
				test.during(p, stores)
			}
			stores.setDown('0', false)
			p.emptied(t)
			p.Close()
			require.Equal(t, test.want, losers(t, p.disk)["kept"])
			if test.want == "" {
				all := stores.history("0")
				require.Equal(t, "kept", all[len(all)-1].value)
			}
		})
	}
}

// TestLevels writes while a region is down.
func TestLevels(t *testing.T) {
	stores := newFakeStores(1)
	p := startOn(t, newDisk(), stores, func(o *Options) { o.MaxSize = 1000 })
	defer p.Close()
	rows := []Row{{Key: []byte("0"), Value: []byte("old")}, {Key: []byte("0"), Value: []byte("new")}}
	require.Eventually(t, func() bool { return p.Status().Reachable }, time.Minute, time.Millisecond)
	for _, level := range Levels {
		kept, err := p.Write(t.Context(), Level(level), rows)
		require.NoError(t, err)
		require.False(t, kept)
	}
	require.Equal(t, "new", stores.history("0")[2].value, "of two rows with one key, the later one counts")
	stores.setDown('0', true)
	for _, level := range []Level{Quorum, All} {
		_, err := p.Write(t.Context(), level, rows)
		require.ErrorContains(t, err, errDown.Error())
	}
	require.Zero(t, p.Status().Kept)
	var err error
	for err == nil {
		_, err = p.Write(t.Context(), Any, rows)
	}
	require.ErrorIs(t, err, ErrFull)
	_, err = p.Write(t.Context(), "most", rows)
	require.ErrorContains(t, err, `the level is "most"; it must be any, quorum or all`)
	_, err = p.Write(t.Context(), Any, []Row{{Key: []byte("k")}})
	require.ErrorContains(t, err, "the value of row 1 is empty")
}
