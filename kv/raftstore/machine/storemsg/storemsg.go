// Package storemsg (internal) contains the messages between stores for which kvproto has no type.
//
// Such a message is a RaftMessage whose ExtraMsg has one of the types below, and whose ExtraCtx is the
// content. Region, epoch and peers mean the same as in every other message.
//
// A store of release 0.7.0 sends Liveness and CommitMerge in another form until it has learned the cluster's
// level, with types that kvproto has for other purposes. Decode reads that form too.
package storemsg

import (
	"encoding/binary"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/raftstore/entry"
)

// The types are far above those of kvproto, which are numbered from 0, so that later types of kvproto do not
// collide with them.
const (
	TypeLiveness    raft_serverpb.ExtraMessageType = 1_000_001
	TypeCommitMerge raft_serverpb.ExtraMessageType = 1_000_002
	TypeHealing     raft_serverpb.ExtraMessageType = 1_000_003
	TypeBundle      raft_serverpb.ExtraMessageType = 1_000_004
)

// ErrMalformed means that no build of shoal wrote the message.
var ErrMalformed = errors.New("malformed message between stores")

// Message is a Liveness, a CommitMerge, a Healing or a Bundle.
type Message interface {
	// Put writes the message into m.
	Put(m *raft_serverpb.RaftMessage)
}

// Liveness informs a store that the sender is alive. It belongs to no region, so its region is 0. BootID is
// never 0.
type Liveness struct {
	BootID uint64
	// Condition follows the boot ID, unless it is zero.
	Condition
}

// Condition describes whether a store could do the work of a leader.
type Condition struct {
	// ContactAge is the time in nanoseconds since a scheduler last answered the store; 0 if it is unknown.
	ContactAge int64
	// Backlog is true if the store has been installing snapshots for some time.
	Backlog bool
}

func (c Condition) appendTo(b []byte) []byte {
	if c == (Condition{}) {
		return b
	}
	b = binary.AppendVarint(b, c.ContactAge)
	if c.Backlog {
		return append(b, 1)
	}
	return append(b, 0)
}

// decodeCondition returns the zero Condition if b does not begin with a whole one.
func decodeCondition(b []byte) Condition {
	age, n := binary.Varint(b)
	if n <= 0 || n == len(b) || age < 0 {
		return Condition{}
	}
	return Condition{ContactAge: age, Backlog: b[n]&1 != 0}
}

// CommitMerge asks the leader of a merge's target to propose this entry. The message has the target's epoch
// for which the source was prepared.
type CommitMerge entry.CommitMergeBody

// Put implements Message.
func (l Liveness) Put(m *raft_serverpb.RaftMessage) {
	m.ExtraMsg = &raft_serverpb.ExtraMessage{Type: TypeLiveness}
	m.ExtraCtx = l.appendTo(binary.AppendUvarint(nil, l.BootID))
}

// Put implements Message.
func (b CommitMerge) Put(m *raft_serverpb.RaftMessage) {
	m.ExtraMsg = &raft_serverpb.ExtraMessage{Type: TypeCommitMerge}
	m.ExtraCtx = entry.EncodeCommitMerge(entry.CommitMergeBody(b))
}

// Decode returns the message in m, or nil if it is one of kvproto's.
func Decode(m *raft_serverpb.RaftMessage) (Message, error) {
	switch m.ExtraMsg.GetType() {
	case TypeCommitMerge, raft_serverpb.ExtraMessageType_MsgWantRollbackMerge:
		body, err := entry.DecodeCommitMerge(m.ExtraCtx)
		if err != nil {
			return nil, errors.Annotatef(ErrMalformed, "region %d: %v", m.RegionId, err)
		}
		return CommitMerge(body), nil
	case TypeHealing:
		return decodeHealing(m.ExtraCtx)
	case TypeBundle:
		return decodeBundle(m.ExtraCtx)
	case TypeLiveness:
		bootID, n := binary.Uvarint(m.ExtraCtx) // 0 if it is malformed
		return livenessOf(bootID, m.ExtraCtx[max(0, n):])
	case raft_serverpb.ExtraMessageType_MsgRegionWakeUp:
		if m.RegionId == 0 {
			return livenessOf(m.ExtraMsg.GetIndex(), m.ExtraCtx)
		}
	}
	return nil, nil
}

func livenessOf(bootID uint64, condition []byte) (Message, error) {
	if bootID == 0 {
		return nil, errors.Annotate(ErrMalformed, "liveness without a boot ID")
	}
	return Liveness{bootID, decodeCondition(condition)}, nil
}
