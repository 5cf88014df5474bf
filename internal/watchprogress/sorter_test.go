package watchprogress

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func itself(item *Item) Item { return *item }

// A backlog of any size passes through a sorter of a fixed size, in order and without a divided timestamp.
func TestABacklogLargerThanTheMemory(t *testing.T) {
	const limit, last = 1000, 300
	for seed := range uint64(20) {
		r := rand.New(rand.NewPCG(seed, 0))
		var backlog, got []Item
		for i := range uint64(600) {
			backlog = append(backlog, Item{CommitTS: 1 + r.Uint64N(last), StartTS: i, Size: 1 + r.IntN(80)})
		}
		for at := uint64(0); at < last; {
			s := Sorter[Item]{Describe: itself}
			for _, item := range backlog {
				if item.CommitTS > at {
					s.Add(item)
					s.Shrink(limit)
					require.LessOrEqual(t, s.Bytes, limit)
				}
			}
			ready, until := s.Release(last)
			require.Greater(t, until, at)
			require.True(t, until == last || s.Exhausted())
			require.Zero(t, s.Bytes)
			got, at = append(got, ready...), until
		}
		slices.SortStableFunc(backlog, func(a, b Item) int { return cmp.Compare(a.CommitTS, b.CommitTS) })
		require.Equal(t, backlog, got)
	}
}

// A commit that exceeds the memory does not keep the commits before it from their consumer.
func TestShrinkBeforeAHugeCommit(t *testing.T) {
	s := Sorter[Item]{Describe: itself}
	s.Add(Item{CommitTS: 7, Size: 500})
	s.Add(Item{CommitTS: 5, Size: 1})
	s.Shrink(100)
	ready, until := s.Release(9)
	require.Equal(t, []Item{{CommitTS: 5, Size: 1}}, ready)
	require.EqualValues(t, 5, until)
}
