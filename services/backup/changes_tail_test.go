package backup

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/watch"
)

// round returns the end and the changes of a standby's next round.
func (l *testLog) round(c *Changes, applied uint64, replayed map[string]uint64) (until uint64, changes []string) {
	require.NoError(l.t, c.extend(l.t.Context()))
	c.skipUpTo(applied, replayed)
	until, err := c.nextRound(l.t.Context(), 0)
	require.NoError(l.t, err)
	require.NoError(l.t, c.each(l.t.Context(), until, func(r Row) error {
		changes = append(changes, string(r.Key)+string(r.Value))
		return nil
	}))
	c.skipUpTo(until, nil)
	return until, changes
}

// A chunk may have commits far above its resolved timestamp. A later process must read it again, but not the
// chunks before it.
func TestRoundsSkipOnlyReplayedChunks(t *testing.T) {
	l := newLog(t)
	first := l.chunk("a", 10, 1, 20, put("a", 15))
	l.chunk("a", 10, 2, 21, put("early", 45))
	l.chunk("a", 10, 3, 30, put("b", 25))
	c := l.open()
	until, changes := l.round(c, 10, nil)
	require.Equal(t, []any{uint64(30), []string{"a15", "b25"}}, []any{until, changes})
	replayed := make(map[string]uint64)
	c.countReplayed(replayed)
	require.Equal(t, map[string]uint64{"a": 1}, replayed)

	require.NoError(t, os.WriteFile(first, []byte("damage that nobody reads"), 0o600))
	l.chunk("a", 10, 4, 50, put("c", 48))
	for _, reader := range []*Changes{c, l.open()} {
		until, changes = l.round(reader, 30, replayed)
		require.Equal(t, []any{uint64(50), []string{"early45", "c48"}}, []any{until, changes})
	}
}

// The time to revert a round depends on its changes, however well their chunks are compressed.
func TestARoundHasALimitedSize(t *testing.T) {
	l := newLog(t)
	for i := range uint64(5) {
		row := put("a", 11+i)
		row.Value = make([]byte, roundBytes/2)
		l.chunk("a", 10, 1+i, 11+i, row)
	}
	c, until := l.open(), uint64(10)
	for _, want := range []uint64{12, 14, 15} {
		until, _ = l.round(c, until, nil)
		require.Equal(t, want, until)
	}
}

// The run that continues may have an earlier name than the one that was ahead.
func TestRoundsFollowOverlappingRuns(t *testing.T) {
	l := newLog(t)
	l.chunk("a", 10, 1, 20, put("a", 15))
	c := l.open()
	l.chunk("b", 20, 1, 30, put("b", 25))
	_, changes := l.round(c, 10, nil)
	require.Equal(t, []string{"a15", "b25"}, changes)
	l.chunk("a", 10, 2, 40, put("b", 25), put("c", 35))
	_, changes = l.round(c, 30, nil)
	require.Equal(t, []string{"c35"}, changes)
}

func TestRoundsEndBeforeGapsAndDamage(t *testing.T) {
	l := newLog(t)
	l.chunk("a", 10, 1, 20, put("a", 15))
	c := l.open()
	damaged := l.chunk("a", 10, 2, 30, put("b", 25))
	l.chunk("a", 10, 3, 40, put("c", 38), gapRow(&watch.Gap{After: 35, Cause: "a bulk load"}))
	good, err := os.ReadFile(damaged)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(damaged, good[1:], 0o600))
	until, changes := l.round(c, 10, nil)
	require.Equal(t, []any{uint64(20), []string{"a15"}}, []any{until, changes})
	require.Error(t, c.Damage())

	require.NoError(t, os.WriteFile(damaged, good, 0o600))
	until, changes = l.round(l.open(), 20, nil)
	require.Equal(t, []any{uint64(35), []string{"b25"}}, []any{until, changes})
}
