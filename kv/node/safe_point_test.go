package node

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/proto/registration"
)

// A safe point is new until all clients have requested it. A safe point from an earlier start of the store is
// not new.
func TestNewSafePoints(t *testing.T) {
	n := &Node{engines: engines{raftLog: logstore.New(memdb.New())}}
	require.False(t, n.safePoint.isNew(monotonic()))
	require.NoError(t, n.loadSafePoint())
	n.hearSafePoint(70, nil)
	heard := monotonic()
	require.True(t, n.safePoint.isNew(heard))
	require.False(t, n.safePoint.isNew(heard+clientsHear))

	n = &Node{engines: engines{raftLog: n.engines.raftLog}}
	require.NoError(t, n.begin())
	require.Equal(t, uint64(70), n.safePoint.Load())
	require.False(t, n.safePoint.isNew(monotonic()))
}

// A store never serves a consumer's feed from a timestamp that it has given up, also after a restart.
func TestHeldVersionsOnlyAdvance(t *testing.T) {
	n := &Node{engines: engines{raftLog: logstore.New(memdb.New())}}
	require.NoError(t, n.loadSafePoint())
	oldest := func() [2]uint64 { return [2]uint64{n.safePoint.oldestHeld(1), n.safePoint.oldestHeld(2)} }
	n.hearSafePoint(70, registration.Held{1: 30})
	require.Equal(t, [2]uint64{30, 70}, oldest())
	n.hearSafePoint(60, registration.Held{1: 20, 2: 20}) // a late answer
	require.Equal(t, [2]uint64{30, 70}, oldest())

	n = &Node{engines: engines{raftLog: n.engines.raftLog}}
	require.NoError(t, n.loadSafePoint())
	n.hearSafePoint(80, registration.Held{1: 20, 2: 20}) // of a scheduler with old data
	require.Equal(t, [2]uint64{30, 70}, oldest())
	n.hearSafePoint(90, nil)
	require.Equal(t, [2]uint64{90, 90}, oldest())
}
