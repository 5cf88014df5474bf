package server

import (
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/region"
)

// errFenceChanged makes the clients of a raft entry repeat their requests, which the gate then judges one by
// one.
var errFenceChanged = &region.ServerIsBusyError{Reason: "the cluster's fence has changed while the request waited"}

// ConfirmedFence returns the epoch of the latest fence after which no earlier write can take effect, or 0.
//
// To know the fence is not enough, because a write may wait in the raft log of a slow disk. A write of a
// transaction holds its latches from checkAgain until its outcome, and the new holder does not write before
// the confirmation. So the store confirms as soon as no task holds a latch.
func (s *Server) ConfirmedFence() uint64 {
	f := s.deps.Restrictions.Fence()
	if f != nil && f.Epoch != s.confirmedFence.Load() {
		s.executor.tell(func(x *request.Executor) {
			if f.Lifted || x.Holding() == 0 {
				s.confirmedFence.Store(f.Epoch)
			}
		})
	}
	return s.confirmedFence.Load()
}
