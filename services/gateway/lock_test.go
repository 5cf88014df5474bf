package gateway

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/lease"
)

func lineOf(t *testing.T, leases ...lease.ID) (lines *lockLines, waiters []*place) {
	lines = new(lockLines)
	for _, id := range leases {
		w, err := lines.join("k", id, 0)
		require.NoError(t, err)
		waiters = append(waiters, w)
	}
	return lines, waiters
}

func TestTheWaitersForALockTakeTurns(t *testing.T) {
	lines, waiters := lineOf(t, make([]lease.ID, maxWaiters)...)
	_, err := lines.join("k", 1, 0)
	require.ErrorContains(t, err, "1000 waiters for one lock")
	lines.leave(waiters[1], 0, false)
	require.False(t, isClosed(waiters[2].Ready()))
	lines.leave(waiters[0], 0, false)
	for _, w := range waiters[2:] {
		require.True(t, isClosed(w.Ready()))
		lines.leave(w, 0, false)
	}
	require.Empty(t, lines.byLease)
	require.Zero(t, lines.byKey.Len("k"))
}

func TestARepeatedRequestDoesNotWaitForItsOwnLock(t *testing.T) {
	lines, waiters := lineOf(t, 1, 2, 3, 1)
	lines.leave(waiters[0], 1, true)
	require.True(t, isClosed(waiters[3].Ready()))
	require.False(t, isClosed(waiters[2].Ready()))
}

func TestAWaiterThatReturnsKeepsItsPlace(t *testing.T) {
	lines, waiters := lineOf(t, 1, 2, 3)
	returned, err := lines.join("k", 4, time.Hour)
	require.NoError(t, err)
	lines.leave(waiters[0], 1, true)
	require.True(t, isClosed(returned.Ready()))
	require.False(t, isClosed(waiters[1].Ready()))
}
