package watchsort

import (
	"cmp"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/spill"
)

// places runs a test with room for temporary files, and without.
func places(t *testing.T, test func(t *testing.T, room bool)) {
	t.Run("files", func(t *testing.T) {
		if !spill.HasRoom(1 << 20) {
			t.Skip("TMPDIR is not on a disk")
		}
		test(t, true)
	})
	t.Run("no room", func(t *testing.T) {
		t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "missing"))
		test(t, false)
	})
}

// A backlog of any size passes through a sorter of a fixed size, in order and without a divided timestamp.
// With room for files, the stores send it once. Later commits arrive while the backlog is returned.
func TestABacklogLargerThanTheMemory(t *testing.T) {
	places(t, func(t *testing.T, room bool) {
		for seed := range uint64(5) {
			passes := catchUp(t, rand.New(rand.NewPCG(seed, 0)), func() {})
			require.Equal(t, room, passes == 1)
		}
	})
}

// The room may end at any moment, also while the files have changes that are dropped then.
func TestTheRoomEnds(t *testing.T) {
	dir := t.TempDir()
	for seed := range uint64(10) {
		r := rand.New(rand.NewPCG(seed, 1))
		catchUp(t, r, func() { t.Setenv("TMPDIR", dir+[]string{"/missing", ""}[min(1, r.IntN(8))]) })
	}
}

// catchUp checks the result for random changes, and returns the number of sorters that it needs.
func catchUp(t *testing.T, r *rand.Rand, beforeRelease func()) (passes int) {
	const memory, past, last = 5000, 200, 300
	var all, got []Change
	for i := range uint64(600) {
		field := func() []byte { return [][]byte{nil, {}, []byte("value")}[r.IntN(3)] }
		all = append(all, Change{
			Key: []byte{byte(i)}, Value: field(), Old: field(), Deleted: i%3 == 0, StartTS: i, CommitTS: 1 + r.Uint64N(last),
		})
	}
	for at := uint64(0); at < last; passes++ {
		s, from := Sorter{Memory: memory, Backlog: true}, at
		release := func(resolved uint64) {
			beforeRelease()
			changes, until, err := s.Release(resolved)
			require.NoError(t, err)
			require.LessOrEqual(t, s.Bytes, memory)
			require.GreaterOrEqual(t, until, at)
			require.Equal(t, sizeOf(s.ready)+sizeOf(s.later), s.Bytes)
			for _, c := range changes {
				require.True(t, at < c.CommitTS && c.CommitTS <= until)
			}
			got, at = append(got, changes...), until
		}
		for sent, resolved := from, max(from, past); at < last && !s.Exhausted(); resolved = min(last, resolved+20) {
			for _, c := range all {
				if c.CommitTS > sent && c.CommitTS <= resolved {
					if s.Add(c); s.Bytes > memory {
						release(sent)
					}
				}
			}
			release(resolved)
			sent = resolved
		}
		require.Greater(t, at, from)
		s.Close()
	}
	slices.SortStableFunc(all, func(a, b Change) int { return cmp.Compare(a.CommitTS, b.CommitTS) })
	require.Equal(t, all, got)
	return passes
}

// A commit that exceeds the memory does not keep the commits before it from their consumer. Then it is an
// error, and no reason to begin again without end.
func TestAHugeCommit(t *testing.T) {
	places(t, func(t *testing.T, _ bool) {
		small, huge := Change{CommitTS: 5}, Change{CommitTS: 7, Value: make([]byte, 5000)}
		release := func(changes ...Change) ([]Change, uint64, error) {
			s := Sorter{Memory: 4000, Backlog: true}
			defer s.Close()
			for _, c := range changes {
				s.Add(c)
			}
			if _, until, err := s.Release(1); err != nil {
				return nil, until, err
			}
			return s.Release(9)
		}
		changes, until, _ := release(huge, small)
		require.Equal(t, []Change{small}, changes)
		require.EqualValues(t, 5, until)
		changes, until, err := release(huge)
		require.ErrorIs(t, err, ErrLimit)
		require.Empty(t, changes)
		require.EqualValues(t, 1, until)
	})
}

func TestASorterWithoutRoomWarnsOnce(t *testing.T) {
	places(t, func(t *testing.T, room bool) {
		var warnings []string
		s := Sorter{Memory: 1000, Backlog: true, Warn: func(text string) { warnings = append(warnings, text) }}
		defer s.Close()
		for ts := uint64(100); ts > 0; ts-- {
			s.Add(Change{CommitTS: ts})
			_, _, err := s.Release(0)
			require.NoError(t, err)
		}
		if room {
			require.Empty(t, warnings)
			return
		}
		require.Len(t, warnings, 1)
		require.Contains(t, warnings[0], "TMPDIR")
	})
}
