package gateway

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/lease"
)

func lineOf(t *testing.T, leases ...lease.ID) (lines *lockLines, waiters []lockWaiter) {
	lines = new(lockLines)
	for _, id := range leases {
		w, err := lines.join("k", id)
		require.NoError(t, err)
		waiters = append(waiters, w)
	}
	return lines, waiters
}

func TestTheWaitersForALockTakeTurns(t *testing.T) {
	lines, waiters := lineOf(t, make([]lease.ID, maxWaiters)...)
	_, err := lines.join("k", 1)
	require.ErrorContains(t, err, "1000 waiters for one lock")
	lines.leave("k", waiters[1], false)
	require.False(t, isClosed(waiters[2].turn))
	lines.leave("k", waiters[0], false)
	for _, w := range waiters[2:] {
		require.True(t, isClosed(w.turn))
		lines.leave("k", w, false)
	}
	require.Empty(t, lines.byKey)
}

func TestARepeatedRequestDoesNotWaitForItsOwnLock(t *testing.T) {
	lines, waiters := lineOf(t, 1, 2, 3, 1)
	lines.leave("k", waiters[0], true)
	require.True(t, isClosed(waiters[3].turn))
	require.False(t, isClosed(waiters[2].turn))
}
