package machine

import (
	"fmt"

	"github.com/gogo/protobuf/proto"
	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/rules"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/raft"
	"github.com/shoal-kv/shoal/raft/confchange"
)

// A change of a region's peers adds, removes, promotes or demotes voters and learners. One change is made
// directly. Several use a joint configuration, which the group leaves automatically as soon as possible.
//
// check    The epoch is the region's, and ChangeMembers accepts the change. The change does not remove the
//          leader of a group of two (R4), and it leaves a majority of members that the leader has heard from
//          recently (checkMajorityLives).
// propose  A raft configuration change that contains the entry's part. Raft rejects another one while this
//          one is pending (R3).
// apply    applier.applyConfChange checks the epoch and the change again; an invalid change has no effect. An
//          entry without data leaves the joint configuration, if there is one. No proposal belongs to it.
// after    afterConfChange: raft uses the new members, a removed peer stays until it may go, and the leader
//          reports to the scheduler at once.

// membership changes the members of regions, finds peers that were removed (op_stale.go), and destroys them
// (op_life.go). Its state is in peer.contact.
type membership struct {
	*round
	stores  *neighbours
	peers   *roster
	memory  *entryMemory
	applies *lazyApply
	writes  *proposer
}

func (ms *membership) proposeChange(p *peer, changes []entry.PeerChange, done func(error)) error {
	next, err := rules.ChangeMembers(p.region, changes)
	if err == nil {
		err = rules.CheckLeaderStays(p.region, next, p.id)
	}
	if err == nil {
		err = ms.checkMajorityLives(p, next)
	}
	if err != nil {
		return err
	}
	cmd := p.part(entry.ChangePeer, entry.EncodePeerChanges(changes))
	cc := eraftpb.ConfChangeV2{Context: entry.Encode(cmd)}
	for _, c := range changes {
		cc.Changes = append(cc.Changes, &eraftpb.ConfChangeSingle{ChangeType: c.Type, NodeId: c.Peer.Id})
	}
	switch err := p.node.ProposeConfChangeV2(cc); errors.Cause(err) {
	case nil:
		ms.writes.awaitAdmin(p, entry.ChangePeer, done)
		return nil
	case raft.ErrConfChangePending:
		return &region.ChangingError{
			RegionID: p.regionID, Change: entry.ChangePeer.String(),
			Index: p.node.Raft.PendingConfIndex,
		}
	default:
		return errors.Annotatef(err, "region %d: cannot change peers now", p.regionID)
	}
}

// aliveFor is the number of election timeouts for which a peer counts as alive after its last message.
const aliveFor = 2

// checkMajorityLives rejects a change after which the region could permanently lose its quorum. For example,
// the scheduler may promote a learner without knowing that its store has failed (P8). New peers count as
// alive.
func (ms *membership) checkMajorityLives(p *peer, next *metapb.Region) error {
	// Check the configurations before and after a joint change.
	for _, without := range [2]metapb.PeerRole{metapb.PeerRole_IncomingVoter, metapb.PeerRole_DemotingVoter} {
		voters, alive := 0, 0
		for _, q := range next.Peers {
			if q.Role == metapb.PeerRole_Learner || q.Role == without {
				continue
			}
			voters++
			if q.Id == p.id || region.FindPeer(p.region, q.Id) == nil || p.answers(ms.round, q) ||
				p.members.lately(q.Id, p.ticks, uint64(aliveFor*ms.cfg.ElectionTicks)) {
				alive++
			}
		}
		if 2*alive <= voters {
			return errors.Errorf("region %d: only %d of %d voters are known to be alive after this change of peers, try again when more of them answer", p.regionID, alive, voters)
		}
	}
	return nil
}

// afterConfChange must run before raft learns that the change is applied.
func (ms *membership) afterConfChange(p *peer, c *apply.ConfChanged) {
	conf := p.node.ApplyConfChangeV2(c.Change)
	ahead := p.snap.reserved || p.snap.installing // raft may already use the members of a newer snapshot
	if want := rules.ConfStateOf(c.Region); !ahead && !sameMembers(conf, want) {
		panic(fmt.Sprintf("machine: %s: raft has the members %v, but the region has %v", p, conf, want))
	}
	p.noteDeparted(p.region, c.Region)
	for _, q := range c.Region.Peers {
		if region.FindPeer(p.region, q.Id) == nil {
			p.members.noteHeard(q.Id, p.ticks) // a new peer counts as alive
		}
	}
	p.changeRegion(ms.round, c.Region, 0)
	p.removed = c.Removed
}

// sameMembers reports whether two configurations are equal, whatever the order of their members.
func sameMembers(a, b *eraftpb.ConfState) bool {
	x, errA := confchange.Restore(a)
	y, errB := confchange.Restore(b)
	return errA == nil && errB == nil && proto.Equal(x.State(), y.State())
}

// destroyIfDismissed destroys a peer whose removal is applied, once the remaining members know of the commit.
// Before that they might wait for its vote forever (R4).
func (ms *membership) destroyIfDismissed(p *peer) {
	if p.removed && p.node.Dismissed() {
		ms.destroy(p)
	}
}
