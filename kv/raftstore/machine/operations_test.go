package machine

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/regionsize"
	"github.com/shoal-kv/shoal/proto/region"
)

// S21: a peer does not hibernate while one of its operations has work. Each field of a peer has a case here,
// or nothing waits for it.
func TestPeersWithWorkAreNotIdle(t *testing.T) {
	_, p := single(t)
	require.True(t, p.isIdle())
	covered := []string{
		"regionID", "id", "node", "log", "region", "siblings", "unapplied", "persist", "members", "tickCount", "view",
		"published", "hibernation", "memory", "check", "confirm", "succession", "mustLeave", "dirty", "removed",
		"ending", "observer",
	}
	fields := reflect.TypeFor[peer]()
	for name, begin := range map[string]func(){
		"a waiting write":             func() { p.proposals.queue = []*Proposal{{}} },
		"a proposed entry":            func() { p.proposals.pending = []pendingEntry{{}} },
		"a new read":                  func() { p.reads.queue = []*ReadRequest{{}} },
		"a read without an index":     func() { p.reads.batches = []*readBatch{{}} },
		"a change of the region":      func() { p.admin.Index = 9 },
		"a split":                     func() { p.split.epoch = p.region.RegionEpoch },
		"a measurement":               func() { p.size.BeginUrgent(&SplitLimits{}) },
		"split keys":                  func() { p.size.Record(regionsize.Measurement{SplitKeys: [][]byte{{1}}}) },
		"a snapshot that is built":    func() { p.snap.building = true },
		"a received snapshot":         func() { p.snap.offered = &raft_serverpb.RaftMessage{} },
		"a reserved range":            func() { p.snap.reserved = true },
		"an install":                  func() { p.snap.installing = true },
		"a compaction":                func() { p.compaction.to = 9 },
		"a report":                    func() { p.leading.reportNow = true },
		"a pending peer":              func() { p.leading.pending = 1 },
		"an entry of an earlier term": func() { p.applied.Term-- },
		"a removed peer":              func() { p.contact.departed = []*metapb.Peer{{}} },
		"a difference":                func() { p.heal.next = 9 },
		"a comparison in parts":       func() { p.heal.collecting = true },
		"damage":                      func() { p.damage.reason = "a bad block" },
		"a prepared merge":            func() { p.merge.state = &raft_serverpb.MergeState{} },
		"a merge's log":               func() { p.merge.catchUp = p.applied.Index + 1 },
		"a merge elsewhere":           func() { p.merge.into = &raft_serverpb.MergeState{} },
		"an absorbed region":          func() { p.merge.yielded = true },
		"an unapplied entry":          func() { p.applied.Index-- },
	} {
		idle := *p
		begin()
		require.False(t, p.isIdle(), name)
		for i := range fields.NumField() {
			if fmt.Sprint(reflect.ValueOf(*p).Field(i)) != fmt.Sprint(reflect.ValueOf(idle).Field(i)) {
				covered = append(covered, fields.Field(i).Name)
			}
		}
		*p = idle
	}
	for field := range fields.Fields() {
		require.Contains(t, covered, field.Name, "a new operation must be in peer.isBusy, and have a case here")
	}
}

// S12: each caller of an operation gets an answer when the operation is abandoned. A damaged peer still
// applies its log, so the callers of proposed entries wait for the outcome.
func TestAbandonedCallersGetAnswers(t *testing.T) {
	for name, c := range map[string]struct {
		abandon func(*RaftMachine, *peer) Effects
		want    []string
	}{
		"stop": {
			func(m *RaftMachine, _ *peer) Effects { return m.Stop(100) },
			[]string{"write rejected", "entry undetermined", "read rejected", "split rejected"},
		},
		"destruction": {
			func(m *RaftMachine, p *peer) Effects {
				return m.Handle([]Mail{apply.DropSource{RegionID: p.regionID, PeerID: p.id}}, 100)
			},
			[]string{"write rejected", "entry undetermined", "read rejected", "split rejected"},
		},
		"absorption": {
			func(m *RaftMachine, p *peer) Effects { return m.Handle([]Mail{prepareAbsorb{p.regionID}}, 100) },
			[]string{"write rejected", "entry undetermined", "read rejected", "split rejected"},
		},
		"reload": {
			func(m *RaftMachine, p *peer) Effects {
				p.snap.installing, p.snap.failed = true, true
				found := loaded()
				return m.Handle([]Mail{Reloaded{RegionID: p.regionID, PeerID: p.id, Restored: found, State: found.Raft}}, 100)
			},
			[]string{"write rejected", "entry undetermined", "read rejected", "split rejected"},
		},
		"damage": {
			func(m *RaftMachine, p *peer) Effects {
				return m.Handle([]Mail{Damaged{RegionID: p.regionID, PeerID: p.id, Reason: "a bad block"}}, 100)
			},
			[]string{"read rejected", "write rejected", "split rejected"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			m, p := single(t)
			var got []string
			caller := func(name string) func(error) {
				return func(err error) {
					outcome := " rejected"
					if errors.Cause(err) == region.ErrUndetermined {
						outcome = " undetermined"
					}
					got = append(got, name+outcome)
				}
			}
			p.proposals.queue = []*Proposal{{Done: caller("write")}}
			p.proposals.pending = []pendingEntry{{Waiting: apply.Waiting{Done: []func(error){caller("entry")}}}}
			p.reads.queue = []*ReadRequest{{Grant: func(_ ReadGrant, err error) { caller("read")(err) }}}
			p.split = splitRequest{epoch: p.region.RegionEpoch, done: caller("split")}
			round := c.abandon(m, p)
			for _, r := range round.Reply {
				if r.Grant != nil {
					r.Grant(r.Read, r.Err)
				} else {
					r.Done(r.Err)
				}
			}
			require.Equal(t, c.want, got)
		})
	}
}
