package latch

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func acquire(t require.TestingT, table *Table, keys ...string) (*Set, bool) {
	raw := make([][]byte, len(keys))
	for i, key := range keys {
		raw[i] = []byte(key)
	}
	l := table.NewSet(raw...)
	held, ok := table.Acquire(l)
	require.True(t, ok)
	return l, held
}

func TestFirstInFirstOut(t *testing.T) {
	table := NewTable(16, 100)
	var queue []*Set
	for i := range 10 {
		l, held := acquire(t, table, "k", "k")
		require.Equal(t, i == 0, held)
		queue = append(queue, l)
	}
	for i, l := range queue {
		if i+1 == len(queue) {
			require.Empty(t, table.Release(l))
		} else {
			require.Equal(t, queue[i+1:i+2], table.Release(l))
		}
	}
	_, held := acquire(t, table, "k")
	require.True(t, held)
}

func TestKeysThatShareASlotWait(t *testing.T) {
	table := NewTable(1, 10)
	a, held := acquire(t, table, "a", "b", "c")
	require.True(t, held, "one command's own keys do not wait for each other")
	b, held := acquire(t, table, "x", "y")
	require.False(t, held)
	require.Equal(t, []*Set{b}, table.Release(a))
}

func TestNoKeysNeedNoLatch(t *testing.T) {
	table := NewTable(4, 0)
	l, held := acquire(t, table)
	require.True(t, held)
	require.Empty(t, table.Release(l))
}

// If a command gives up while it waits, the commands behind it advance in their order.
func TestGivingUp(t *testing.T) {
	table := NewTable(64, 10)
	first, _ := acquire(t, table, "k")
	second, held := acquire(t, table, "k", "other")
	require.False(t, held)
	third, _ := acquire(t, table, "k")
	require.Empty(t, table.Release(second))
	require.Equal(t, []*Set{third}, table.Release(first))
	_, held = acquire(t, table, "other")
	require.True(t, held, "the one who gave up holds nothing")
}

func TestBounded(t *testing.T) {
	table := NewTable(64, 2)
	first, _ := acquire(t, table, "k")
	acquire(t, table, "k")
	third, _ := acquire(t, table, "k")
	_, ok := table.Acquire(table.NewSet([]byte("k")))
	require.False(t, ok)
	_, held := acquire(t, table, "free")
	require.True(t, held, "what need not wait is not refused")
	table.Release(third)
	acquire(t, table, "k")
	table.Release(first)
	acquire(t, table, "k")
}

// T1: for any order of acquisitions, merges, cancellations and releases, no two commands hold the same slot,
// and if every holder releases, every command gets its latches.
func TestNoDeadlock(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		table := NewTable(rapid.IntRange(1, 5).Draw(t, "slots"), 1000)
		held, waiting := map[*Set]bool{}, map[*Set]bool{}
		release := func(l *Set) {
			delete(held, l)
			delete(waiting, l)
			for _, w := range table.Release(l) {
				require.True(t, waiting[w])
				delete(waiting, w)
				held[w] = true
			}
			owners := map[uint32]*Set{}
			for l := range held {
				for _, slot := range l.slots {
					require.Nil(t, owners[slot], "slot %d has two owners", slot)
					owners[slot] = l
				}
			}
			require.Equal(t, len(waiting), table.waiting)
		}
		var all []*Set
		named := map[*Set][][]byte{}
		// merge lets a holder take over the next waiter for each of its keys, and a further key.
		merge := func(holder *Set, further []byte) {
			for _, key := range named[holder] {
				next := table.NextWaiter(key)
				if next != nil && table.Merge(holder, next, append(named[next], further)) {
					require.True(t, waiting[next])
					require.Subset(t, holder.slots, next.slots)
					delete(waiting, next)
				}
			}
		}
		for i := range rapid.IntRange(1, 60).Draw(t, "steps") {
			if len(all) > 0 && rapid.IntRange(0, 2).Draw(t, "what") == 0 {
				at := rapid.IntRange(0, len(all)-1).Draw(t, "which")
				if l := all[at]; held[l] && rapid.Bool().Draw(t, "merges") {
					merge(l, fmt.Append(nil, i%7))
				} else if held[l] || waiting[l] {
					release(l)
				}
				continue
			}
			var keys []string
			for j := range rapid.IntRange(0, 4).Draw(t, "keys") {
				keys = append(keys, fmt.Sprint(i*j%7))
			}
			l, got := acquire(t, table, keys...)
			all = append(all, l)
			for _, key := range keys {
				named[l] = append(named[l], []byte(key))
			}
			if got {
				held[l] = true
			} else {
				waiting[l] = true
			}
		}
		for len(held) > 0 {
			for _, l := range all {
				if held[l] {
					release(l)
				}
			}
		}
		require.Empty(t, waiting, "somebody waits for nobody")
		for _, queue := range table.queues {
			require.Empty(t, queue)
		}
	})
}

// Stage 4A of the staged suites (docs/internals/course.md).
func TestAcquireLatches4A(t *testing.T) {
	table := NewTable(1<<16, 10)
	first, held := acquire(t, table, "a", "b")
	require.True(t, held)
	_, held = acquire(t, table, "c")
	require.True(t, held, "other keys are free")
	second, held := acquire(t, table, "b", "d")
	require.False(t, held)
	require.Equal(t, []*Set{second}, table.Release(first))
}
