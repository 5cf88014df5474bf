package node

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
)

// A safe point is new until all clients have requested it. A safe point from an earlier start of the store is
// not new.
func TestNewSafePoints(t *testing.T) {
	n := &Node{engines: engines{raftLog: logstore.New(memdb.New())}}
	require.False(t, n.safePoint.isNew(monotonic()))
	n.hearSafePoint(70)
	heard := monotonic()
	require.True(t, n.safePoint.isNew(heard))
	require.False(t, n.safePoint.isNew(heard+clientsHear))

	n = &Node{engines: engines{raftLog: n.engines.raftLog}}
	require.NoError(t, n.begin())
	require.Equal(t, uint64(70), n.safePoint.Load())
	require.False(t, n.safePoint.isNew(monotonic()))
}
