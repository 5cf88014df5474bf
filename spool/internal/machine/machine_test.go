package machine

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

var limits = Limits{
	BatchSize: 100, BatchRows: 3, Concurrency: 3, FirstPause: time.Second, LongestPause: 10 * time.Second,
}

// TestOrder ends batches in any way. The rows of a key must be sent in order, one at a time, and each row
// until it is finished.
func TestOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m, now := New(limits), time.Duration(0)
		rows := rapid.IntRange(1, 60).Draw(t, "rows")
		for id := 1; id <= rows; id++ {
			m.Add(Row{
				ID: uint64(id), Key: rapid.Uint64Range(0, 9).Draw(t, "key"), Region: rapid.Uint64Range(1, 3).Draw(t, "region"),
				Size: rapid.IntRange(1, 150).Draw(t, "size"),
			})
		}
		finished, last, busy := map[uint64]bool{}, map[uint64]uint64{}, map[uint64]bool{}
		var open []Batch
		for len(finished) < rows {
			if b, wake, ok := m.Next(now); ok {
				size := 0
				for _, r := range b.Rows {
					require.False(t, busy[r.Key] || finished[r.ID])
					require.Greater(t, r.ID, last[r.Key], "an older row comes first")
					busy[r.Key] = true
					size += r.Size
				}
				require.True(t, len(b.Rows) == 1 || size <= limits.BatchSize)
				require.LessOrEqual(t, len(b.Rows), limits.BatchRows)
				open = append(open, b)
				require.LessOrEqual(t, len(open), limits.Concurrency)
				if rapid.Bool().Draw(t, "another") {
					continue
				}
			} else if len(open) == 0 {
				require.Greater(t, wake, now, "the machine must go on by itself")
				now = wake
				continue
			}
			b := open[0]
			open = open[1:]
			left, outcome := map[uint64]uint64{}, Outcome(rapid.IntRange(0, 2).Draw(t, "outcome"))
			for _, r := range b.Rows {
				busy[r.Key] = false
				if outcome == Failed && rapid.Bool().Draw(t, "left") {
					left[r.ID] = rapid.Uint64Range(1, 3).Draw(t, "region now")
					continue
				}
				finished[r.ID], last[r.Key] = true, r.ID
			}
			m.End(b, left, outcome, now)
		}
		require.Empty(t, m.keys)
	})
}

// TestPauses shows that a region's pauses grow to a limit, and delay no other region.
func TestPauses(t *testing.T) {
	m, now := New(limits), time.Duration(0)
	m.Add(Row{ID: 1, Key: 1, Region: 1})
	for _, seconds := range []int{1, 2, 4, 8, 10, 10} {
		b, _, ok := m.Next(now)
		require.True(t, ok)
		m.End(b, map[uint64]uint64{1: 1}, Failed, now)
		require.True(t, m.Failing(1))
		_, wake, ok := m.Next(now)
		require.False(t, ok)
		require.Equal(t, now+time.Duration(seconds)*time.Second, wake)
		now = wake
	}
	m.Fail(1, now)
	m.Add(Row{ID: 2, Key: 2, Region: 2})
	b, _, ok := m.Next(0)
	require.True(t, ok)
	require.EqualValues(t, 2, b.Region)
	m.Resume(1)
	b, _, ok = m.Next(0)
	require.True(t, ok)
	require.EqualValues(t, 1, b.Region)
}

func TestJudge(t *testing.T) {
	for _, test := range []struct {
		evidence Evidence
		want     Verdict
	}{
		{Evidence{}, Write},
		{Evidence{Newest: 10}, Write},
		{Evidence{Newest: 11}, Newer},
		{Evidence{Newest: 11, Own: true}, Write},
		{Evidence{Deleted: 9}, Write},
		{Evidence{Deleted: 10}, Collected},
		{Evidence{Newest: 11, Deleted: 10}, Newer},
	} {
		require.Equal(t, test.want, Judge(10, test.evidence), "%+v", test)
	}
}

func TestClock(t *testing.T) {
	var c Clock
	require.Equal(t, Timestamp(5000), c.Now(time.Second, 5000), "the wall clock")
	c.Hear(Timestamp(9000)+7, 2*time.Second)
	c.Hear(Timestamp(8000), 3*time.Second)
	require.Equal(t, Timestamp(9500)+7, c.Now(2500*time.Millisecond, 5000))
	silent, ever := c.Silent(3 * time.Second)
	require.True(t, ever)
	require.Equal(t, time.Second, silent)
	require.EqualValues(t, 9000, Millis(c.Now(2*time.Second, 0)))
}
