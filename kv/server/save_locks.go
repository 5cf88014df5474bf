package server

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/txn"
	"github.com/shoal-kv/shoal/proto/region"
)

// Pessimistic locks that are only in memory (Limits.LocksInMemory) go through raft before another store leads
// their keys by plan. If that fails, the change goes on and the locks are lost, as after a crash: a region
// that cannot write may need the change most.

// saveTimeout limits how long a change waits for the locks.
const saveTimeout = time.Second

// AfterSavingLocks calls change when a region's locks are written. It does not block.
func (s *Server) AfterSavingLocks(r *metapb.Region, change func()) {
	save := func() {
		ctx, cancel := context.WithTimeout(context.Background(), saveTimeout)
		defer cancel()
		s.saveLocks(ctx, r)
		change()
	}
	if s.limits.LocksInMemory == 0 || !s.lifecycle.Go(save) {
		change()
	}
}

// SaveAllLocks writes the locks of the regions that the store leads, and sends all later locks through raft.
func (s *Server) SaveAllLocks(ctx context.Context, led []*metapb.Region) {
	ctx, cancel := context.WithTimeout(ctx, saveTimeout)
	defer cancel()
	var locked [][]byte
	s.executor.tell(func(x *request.Executor) { locked = x.StopLocksInMemory() })
	for _, r := range led {
		at, _ := slices.BinarySearchFunc(locked, r.StartKey, bytes.Compare)
		if at < len(locked) && region.Contains(r, locked[at]) {
			s.saveLocks(ctx, r)
		}
	}
}

func (s *Server) saveLocks(ctx context.Context, of *metapb.Region) {
	r := newReceived(otherMethod, &txn.SaveLocksRequest{
		Context: &kvrpcpb.Context{RegionId: of.Id, RegionEpoch: of.RegionEpoch},
	})
	s.newTask(r)
	s.perform(ctx, r)
}
