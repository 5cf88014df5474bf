package server

import (
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// RaftService handles the streams from other stores. The raftstore's transport implements it. Each method
// returns when its stream breaks.
type RaftService interface {
	// Raft receives single raft messages.
	Raft(tikvpb.Tikv_RaftServer) error
	// BatchRaft receives raft messages in batches.
	BatchRaft(tikvpb.Tikv_BatchRaftServer) error
	// Snapshot receives one region's data in chunks.
	Snapshot(tikvpb.Tikv_SnapshotServer) error
}

var errNoRaft = status.Error(codes.Unimplemented, "this server has no raft service")

// Raft implements tikvpb.TikvServer.
func (s *Server) Raft(stream tikvpb.Tikv_RaftServer) error {
	if s.deps.Raft == nil {
		return errNoRaft
	}
	return s.lifecycle.UntilDrained(func() error { return s.deps.Raft.Raft(stream) })
}

// BatchRaft implements tikvpb.TikvServer.
func (s *Server) BatchRaft(stream tikvpb.Tikv_BatchRaftServer) error {
	if s.deps.Raft == nil {
		return errNoRaft
	}
	return s.lifecycle.UntilDrained(func() error { return s.deps.Raft.BatchRaft(stream) })
}

// Snapshot implements tikvpb.TikvServer.
func (s *Server) Snapshot(stream tikvpb.Tikv_SnapshotServer) error {
	if s.deps.Raft == nil {
		return errNoRaft
	}
	return s.lifecycle.UntilDrained(func() error { return s.deps.Raft.Snapshot(stream) })
}
