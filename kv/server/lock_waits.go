package server

import (
	"context"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/kv/request/lockwait"
)

// GetLockWaitInfo returns which transactions wait in this store for the locks of others.
func (s *Server) GetLockWaitInfo(context.Context, *kvrpcpb.GetLockWaitInfoRequest) (
	*kvrpcpb.GetLockWaitInfoResponse, error,
) {
	resp := &kvrpcpb.GetLockWaitInfoResponse{}
	for _, wait := range s.executor.lockWaits() {
		entry := wait.Entry()
		resp.Entries = append(resp.Entries, &entry)
	}
	return resp, nil
}

func (e *executor) lockWaits() []lockwait.Edge {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.machine.LockWaits()
}

// ExpiredLockOwner returns the oldest transaction with an expired lock that keeps blocking others, or 0.
//
// The result is that of the last Probe, because the store's heartbeats must continue if the executor hangs.
func (s *Server) ExpiredLockOwner() uint64 { return s.expiredLockOwner.Load() }
