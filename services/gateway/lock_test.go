package gateway

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheWaitersForALockTakeTurns(t *testing.T) {
	var lines lockLines
	turns := make([]chan struct{}, maxWaiters)
	for i := range turns {
		var err error
		turns[i], err = lines.join("k")
		require.NoError(t, err)
	}
	_, err := lines.join("k")
	require.ErrorContains(t, err, "1000 waiters for one lock")
	lines.leave("k", turns[1]) // it gives up
	require.False(t, isClosed(turns[2]))
	lines.leave("k", turns[0])
	for _, turn := range turns[2:] {
		require.True(t, isClosed(turn))
		lines.leave("k", turn)
	}
	require.Empty(t, lines.byKey)
}
