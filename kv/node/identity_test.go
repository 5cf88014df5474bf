package node

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/datakind"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/raftstore/datadir"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/rpc"
)

// accepting is a scheduler that accepts every store, and always returns this answer.
type accepting struct {
	ControlPlane
	n      *Node
	answer *registration.Cluster
}

func (a accepting) PutStore(context.Context, *metapb.Store) error {
	a.n.hear(a.answer)
	return nil
}

// A directory keeps the number of a start only until the scheduler has accepted a later one.
func TestAcceptedStartsAreForgotten(t *testing.T) {
	n := &Node{cfg: config.Default(), engines: engines{raftLog: logstore.New(memdb.New())}}
	n.cp = accepting{n: n, answer: new(registration.Cluster)}
	for range 50 {
		require.NoError(t, n.begin())
		require.NoError(t, n.register(t.Context(), &metapb.Store{Id: 1}))
	}
	require.Less(t, len(n.describe().Starts), 20)
}

// twoSilent rejects a store until it reports that neither holder can be reached.
type twoSilent struct {
	ControlPlane
	n       *Node
	holders [2]registration.Holder
}

func (s twoSilent) PutStore(context.Context, *metapb.Store) error {
	for _, h := range s.holders {
		if !slices.Contains(s.n.describe().Unreachable, h) {
			return &registration.HeldError{Holder: h, Cause: errors.New("may still run there")}
		}
	}
	return nil
}

// One registered store may have had the new process's address, and another one its id. If neither can be
// reached, for instance because a host does not reach its own public address, the store still starts.
func TestTwoHoldersThatCannotBeReached(t *testing.T) {
	t.Parallel()
	n := &Node{cfg: config.Default(), identity: identity{logger: zap.NewNop()}}
	var err error
	n.listener, err = rpc.Listen("127.0.0.1:0")
	require.NoError(t, err)
	defer n.listener.Close()
	n.identity.starts, err = datadir.Directory{RaftLog: logstore.New(memdb.New())}.BeginStart(func() uint64 { return 0 })
	require.NoError(t, err)
	n.identity.StoreIdent = new(raft_serverpb.StoreIdent)
	n.kind.machine = datakind.New("")
	// An address without a port is never reached.
	n.cp = twoSilent{n: n, holders: [2]registration.Holder{{ID: 1, Address: "nowhere"}, {ID: 2, Address: "nowhere"}}}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	require.NoError(t, n.register(ctx, new(metapb.Store)))
}
