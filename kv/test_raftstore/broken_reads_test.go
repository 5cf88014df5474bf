package test_raftstore

import (
	"context"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/server"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/kv/storage/raftkv"
)

// The checker must find the faults of a broken store. Otherwise the other tests would prove nothing.
func TestBrokenReadsAreCaught(t *testing.T) {
	t.Run("a follower answers", func(t *testing.T) {
		require.Equal(t, porcupine.Illegal, caught(t, func(_ *Cluster, n *storeNode) *server.Server {
			return server.NewServer(&followerReads{Storage: n.storage, n: n}, server.Dependencies{})
		}))
	})
	t.Run("a lease outlives its round", func(t *testing.T) {
		require.Equal(t, porcupine.Illegal, caught(t, func(c *Cluster, n *storeNode) *server.Server {
			stopped := func() machine.Instant { return 1 }
			return server.NewServer(raftkv.New(n.store.Router, n.disk.Data, n.id, 1<<20, stopped), server.Dependencies{})
		}))
	})
}

// caught repeats play until the checker finds the fault, a few times at most, because a stale read does not
// occur in each run.
func caught(t *testing.T, front func(*Cluster, *storeNode) *server.Server) porcupine.CheckResult {
	for range 10 {
		if play(t, 4*time.Second, false, false, front) == porcupine.Illegal {
			return porcupine.Illegal
		}
	}
	return porcupine.Ok
}

// followerReads is deliberately wrong: it reads what this store has applied, whether the store leads the
// region or not.
type followerReads struct {
	storage.Storage
	n *storeNode
}

func (f *followerReads) Read(_ context.Context, at storage.Target, done func(storage.Snapshot, error)) {
	v := f.n.store.View(at.RegionID)
	done(&anySnapshot{Snapshot: f.n.disk.Data.NewSnapshot(), view: v}, nil)
}

// anySnapshot is an engine's snapshot that is used as a region's snapshot without any check.
type anySnapshot struct {
	engine.Snapshot
	view *machine.RegionView
}

func (s *anySnapshot) Region() *metapb.Region { return s.view.Region }
func (s *anySnapshot) Term() uint64           { return s.view.Term }
