package segmentlog

import (
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/vfs"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// cuts returns how often a test cuts the power.
func cuts() int { return size.Pick(200, 1000) }

// small returns options for a log whose first segment is one page.
func small(fs FS) Options { return Options{Dir: "data/log", FS: fs, SegmentBytes: 128 << 10} }

// failingFS is a file system whose changes fail from one of them on.
type failingFS struct {
	FS
	mu sync.Mutex
	in int   // the number of changes until then
	as error // how they fail
}

var errPower = errors.New("the power has failed")

// fails counts a change and returns its error.
func (f *failingFS) fails() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.in--; f.in < 0 {
		return f.as
	}
	return nil
}

func (f *failingFS) Open(name string) (File, error) {
	if err := f.fails(); err != nil {
		return nil, err
	}
	file, err := f.FS.Open(name)
	return &failingFile{File: file, fs: f}, err
}

func (f *failingFS) change(do func() error) error {
	if err := f.fails(); err != nil && !errors.Is(err, syscall.ENOSPC) { // a full disk only lacks space
		return err
	}
	return do()
}

func (f *failingFS) Rename(from, to string) error {
	return f.change(func() error { return f.FS.Rename(from, to) })
}

func (f *failingFS) Remove(name string) error {
	return f.change(func() error { return f.FS.Remove(name) })
}

func (f *failingFS) SyncDir(dir string) error {
	return f.change(func() error { return f.FS.SyncDir(dir) })
}

type failingFile struct {
	File
	fs       *failingFS
	unsynced bool
}

// WriteAt performs the write during which the power fails: the crash then tears it.
func (f *failingFile) WriteAt(b []byte, at int64) (int, error) {
	f.fs.mu.Lock()
	off := f.fs.in < 0
	f.fs.mu.Unlock()
	err := f.fs.fails()
	if off || err != nil && errors.Is(err, syscall.ENOSPC) {
		return 0, err
	}
	n, _ := f.File.WriteAt(b, at)
	f.unsynced = true
	return n, err
}

func (f *failingFile) Sync() error {
	f.unsynced = false
	return f.fs.change(f.File.Sync)
}

// weakRing is a durableWriter for any file system, which often gives up before, during or after its work.
type weakRing struct {
	t   *testing.T
	rng *rand.Rand
	// done counts the batches that it has completed.
	done *int
}

func (r weakRing) writeDurably(segment File, b []byte, at int64, note File, content noteBytes) (bool, error) {
	require.False(r.t, segment.(*failingFile).unsynced, "a real ring would leave the earlier writes unsynced")
	steps := []func() error{
		func() error { _, err := segment.WriteAt(b[:len(b)/2], at); return err },
		func() error { _, err := segment.WriteAt(b, at); return err },
		segment.Sync,
		func() error { _, err := note.WriteAt(content[:], 0); return err },
	}
	for _, step := range steps {
		if r.rng.IntN(10) == 0 {
			return false, nil
		}
		if err := step(); err != nil {
			return false, err
		}
	}
	*r.done++
	return true, nil
}

func (weakRing) close() error { return nil }

// S22: the power may fail at any time: during a write, between a write and its sync, or during a change of
// segments. Recovery finds everything that was synced. Of later writes it finds only complete ones, the
// oldest first.
func TestCrashAnywhere(t *testing.T) { crashAnywhere(t, cuts(), func(*Options) {}) }

// crashAnywhere cuts the power that often. adjust may change the options of each start.
func crashAnywhere(t *testing.T, cuts int, adjust func(*Options)) {
	var moved, recycled uint64
	var byRing int
	withoutZeros := map[bool]int{}
	for seed := range uint64(max(1, cuts/50)) {
		rng := rand.New(rand.NewPCG(seed, 1))
		fs, history := vfs.NewMemFS(), []model{{}} // at the last sync, and after each later write
		for crash := range 50 {
			off := &failingFS{FS: fs, in: 20 + rng.IntN(400), as: errPower}
			opts := small(off)
			opts.InCaller = rng.IntN(2) == 0
			if crash%25 == 12 {
				opts.SegmentBytes = 16 << 20 // the batches count as small, so new segments get zeros
			}
			adjust(&opts)
			l, err := Open(opts)
			require.NoError(t, err, "seed %d, crash %d", seed, crash)
			i := slices.IndexFunc(history, func(m model) bool { return m.differs(l) == "" })
			require.NotEqual(t, -1, i, "seed %d, crash %d: never was what was found: %s", seed, crash,
				history[len(history)-1].differs(l))
			history = history[i : i+1] // what was found is durable
			if crash%2 == 0 {
				l.segments.ring = weakRing{t, rng, &byRing}
			}
			for err == nil {
				now := maps.Clone(history[len(history)-1])
				var updates []logstore.Update
				for range rng.IntN(5) {
					updates = append(updates, now.draw(rng))
				}
				sync := rng.IntN(3) > 0
				if sync {
					updates = append(updates, logstore.Update{RegionID: 1, Sync: true})
				}
				history = append(history, now)
				if err = l.Write(updates); err == nil && sync {
					history = history[len(history)-1:]
				}
				if err == nil && rng.IntN(20) == 0 {
					require.Empty(t, now.differs(l))
				}
				if crash%7 == 6 && l.number%16 == 0 {
					l.Retire()
				}
			}
			require.ErrorIs(t, err, errPower)
			moved, recycled = moved+l.Metrics().MovedBytes, recycled+l.Metrics().Recycled
			withoutZeros[l.segments.large]++
			_ = l.Close()
			percent := []int{0, 20, 50, 90, 100}[crash%5]
			fs.Crash(func(n int) int {
				if rng.IntN(100) < percent {
					return n
				}
				return rng.IntN(n+1) * min(percent, 1)
			})
		}
	}
	require.NotZero(t, moved, "garbage collection had nothing to do")
	require.NotZero(t, recycled, "no segment was written over")
	require.NotZero(t, byRing, "no batch was written by a ring")
	require.Len(t, withoutZeros, 2, "segments with zeros and without")
}

// What recovery finds is made durable, because the process that wrote it may have been killed before a sync.
func TestWhatWasFoundIsDurable(t *testing.T) {
	fs := vfs.NewMemFS()
	killed, err := Open(small(fs))
	require.NoError(t, err)
	require.NoError(t, killed.Write(entry(1, true)))
	require.NoError(t, killed.Write(entry(2, false)))
	found, err := Open(small(fs))
	require.NoError(t, err)
	_, err = found.Entries(1, 1, 3, 0)
	require.NoError(t, err)
	fs.Crash(nil)
	_, _ = killed.Close(), found.Close()
	again, err := Open(small(fs))
	require.NoError(t, err)
	_, err = again.Entries(1, 1, 3, 0)
	require.NoError(t, err)
	require.NoError(t, again.Close())
}

// A failed sync is final: a later one could succeed although the data is lost.
func TestAFailedSyncStopsTheLog(t *testing.T) {
	fs := vfs.NewMemFS()
	l, err := Open(small(fs))
	require.NoError(t, err)
	require.NoError(t, l.Write(entry(1, true)))
	fs.FailSyncs(syscall.EIO)
	require.ErrorIs(t, l.Write(entry(2, true)), syscall.EIO)
	fs.FailSyncs(nil)
	require.ErrorIs(t, l.Write(entry(3, true)), syscall.EIO)
	require.ErrorIs(t, l.PutRecord([]byte("key"), nil), syscall.EIO)
	require.ErrorIs(t, l.Sync(), syscall.EIO)
	require.ErrorIs(t, l.Close(), syscall.EIO)
}
