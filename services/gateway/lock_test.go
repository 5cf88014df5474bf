package gateway

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/watch"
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

func TestOnlyADeletionWakesTheWaiterForALock(t *testing.T) {
	f, key, woken := newFeed(feedName{}, 0, 0), []byte("lock"), make(chan struct{}, 1)
	f.subscribe(key, subscriber{woken: woken, onlyDeletions: true})
	f.notify([]watch.Change{{Key: key, Value: []byte("holder")}}, false)
	require.Empty(t, woken)
	f.notify([]watch.Change{{Key: key, Deleted: true}}, false)
	require.Len(t, woken, 1)
	<-woken
	f.fail(errStopping)
	require.Len(t, woken, 1, "a feed that has failed may have missed a deletion")
}
