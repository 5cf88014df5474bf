//go:build sim

package sim

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/raftstore/machine"
)

// releasedFields are the fields that stores of release 0.1.0 send, by kind of message. A context is listed
// with its length, because a heartbeat's context is returned unchanged. All messages have a type, and those
// of raft a sender, a receiver and a term.
const releasedFields = `
	MsgAppend: Commit Entries Index LogTerm
	MsgAppendResponse: Commit Index LogTerm Reject RejectHint RequestSnapshot
	MsgCheckStalePeer: CheckPeers
	MsgCheckStalePeerResponse: CheckPeers Index
	MsgHeartbeat: Commit Context(8) Index
	MsgHeartbeatResponse: Commit Context(8) Context(16)
	MsgHibernateRequest:
	MsgHibernateResponse:
	MsgReadIndex: Context(24)
	MsgReadIndexResp: Context(24) Index
	MsgRegionWakeUp: Index
	MsgRequestPreVote: Commit Index LogTerm RejectHint
	MsgRequestPreVoteResponse: Commit Reject RejectHint
	MsgRequestVote: Commit Context(24) Index LogTerm RejectHint
	MsgRequestVoteResponse: Commit Reject RejectHint
	MsgSnapshot: Snapshot
	MsgTimeoutNow: Index
	MsgWantRollbackMerge:
	RaftMessage: EndKey ExtraCtx ExtraMsg FromPeer IsTombstone MergeTarget Message RegionEpoch RegionId StartKey ToPeer
`

// The list in released has every field that stores send in addition to those of release 0.1.0, with the
// reason why it may be lost.
func TestLaterFieldsAreListed(t *testing.T) {
	known := make(map[string]bool)
	for _, line := range strings.Split(strings.TrimSpace(releasedFields), "\n") {
		kind, names, _ := strings.Cut(strings.TrimSpace(line), ":")
		for _, name := range append(strings.Fields(names), "Type", "MsgType", "From", "To", "Term") {
			known[kind+"."+name] = true
		}
	}
	for seed := uint64(1); seed <= 4; seed++ {
		cfg := Draw(seed)
		c := New(cfg, nil)
		c.onSend = func(m *raft_serverpb.RaftMessage) {
			if needs, _ := machine.MessageNeeds(m); needs.Level > 0 {
				return // a later kind, which is not sent to that release
			}
			for _, name := range fieldsOf(released(m)) {
				if !known[name] {
					c.violate("release 0.1.0 does not know %s: send it only when a feature is on (machine.MessageNeeds), "+
						"or add it to released with the reason why an earlier build may ignore it", name)
				}
			}
		}
		c.guard(func() { c.live(Plan(cfg)) })
		r := c.finish()
		require.NoError(t, r.Err())
	}
}

// fieldsOf returns the names of a message's fields that are set.
func fieldsOf(m *raft_serverpb.RaftMessage) (names []string) {
	list := func(kind string, of any) {
		v := reflect.Indirect(reflect.ValueOf(of))
		for i := range v.NumField() {
			f, name := v.Field(i), v.Type().Field(i).Name
			if f.IsZero() {
				continue
			}
			if name == "Context" {
				name = fmt.Sprintf("%s(%d)", name, f.Len())
			}
			names = append(names, kind+"."+name)
		}
	}
	list("RaftMessage", m)
	if m.Message != nil {
		list(m.Message.MsgType.String(), m.Message)
	}
	if m.ExtraMsg != nil {
		list(m.ExtraMsg.Type.String(), m.ExtraMsg)
	}
	return names
}
