package storemsg

import "github.com/pingcap/kvproto/pkg/raft_serverpb"

// SetNeedsReserve marks an append or a snapshot that the receiver must accept although its disk is full,
// because the region has no quorum without it. A build that does not know the mark ignores it.
func SetNeedsReserve(m *raft_serverpb.RaftMessage) { m.ExtraCtx = []byte{needsReserve} }

// NeedsReserve reports whether a message has the mark.
func NeedsReserve(m *raft_serverpb.RaftMessage) bool {
	return m.ExtraMsg == nil && len(m.ExtraCtx) == 1 && m.ExtraCtx[0] == needsReserve
}

const needsReserve = 1
