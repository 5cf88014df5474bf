package machine

import (
	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/rules"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/raft"
)

// A merge makes one region, the source, part of a neighbour region, the target, which has its peers on the
// same stores. This file contains the source's side, op_merge_target.go the target's.
//
// check    The source's leader asks the apply machine, which knows all regions of the store, for the target's
//          range and members. The target must be adjacent, with the same stores and roles, and not in a joint
//          configuration.
// propose  PrepareMerge in the source's log. It contains the target with its exact epoch, E.
// apply    The source is frozen: of the following entries in its log, only a RollbackMerge takes effect.
//          There are no reads, writes, changes of peers or compactions (S14: another region may write to the
//          range; S16: the merge needs the log). The leadership may still be transferred.
// after    When every peer of the source has acknowledged the preparation, the source's leader informs the
//          target's leader, through the target's peer on its own store. The target's leader proposes
//          CommitMerge in the target's log, which is valid only while the target's epoch is E. If not all
//          peers of the source answer in time, the source's leader asks the target to decline, and the target
//          proposes an entry that only changes its epoch. If the target's epoch is no longer E and the
//          target has not absorbed the source, it never will. Then the source's leader proposes
//          RollbackMerge.
//
// No key is ever served by two regions. One entry decides, and all replicas read it in the target's log: the
// entry that changes the target's epoch from E. If it is CommitMerge, all peers of the source already have
// the preparation in their logs, and its rollback is never proposed. A leader proposes a rollback only if its
// own store has a target that left epoch E without the source. Such a state may come from a snapshot. So a
// target keeps records of the regions that it has absorbed, and snapshots and splits contain them. A store
// that learns from them that one of its regions was absorbed removes that region in the same batch. The lease
// of the source's leader ended when the preparation was committed. A later ReadIndex gets the error
// "merging", and an earlier one reads data that was current when it was requested.
//
// No write is lost. Acknowledged writes are in the source's log before the preparation, and CommitMerge is
// proposed only when all peers of the source have the log up to there. If the source on a store lags when the
// target reaches CommitMerge, the store parks the target's entries until the source has caught up from its
// own log (raft's CommitTo). Every replica rejects a write after the preparation, because of its epoch.
//
// No reader uses an outdated view. A source yields before it is absorbed: its RaftMachine withdraws the view,
// sends no more messages, and sends its last work to the apply machine. Only then does the apply machine
// write the batch that moves the source's range to the target.

// merger pursues merges, for their sources and their targets. Its state is in peer.merge.
type merger struct {
	*round
	peers   *roster
	applies *lazyApply
	writes  *proposer
}

// merging is the state of a merge's source at its RaftMachine.
type merging struct {
	// state is the prepared merge, or nil. It contains the index of the preparation (Commit), and the target
	// at epoch E (Target).
	state *raft_serverpb.MergeState
	// since is the tick at which this peer, as the leader of term, started to pursue the merge.
	since, term uint64
	// rotated is the tick at which the leadership was last transferred to another store to find the target.
	rotated uint64
	// catchUp is an index that another region's peer has proved to be committed. The peer commits its own log
	// up to it.
	catchUp uint64
	// into is the region that absorbed this one, once that is known.
	into *raft_serverpb.MergeState
	// yields: the peer must yield when catchUp is applied. yielded: it has, and only its log and its raft
	// state remain.
	yields, yielded bool
}

func (g *merging) frozen() bool { return g.state != nil }

func (g *merging) busy(p *peer) bool {
	return g.frozen() || g.yielded || g.catchUp > p.applied.Index || g.into != nil
}

// declineAfter is the number of election timeouts for which a leader pursues a merge before it asks the
// target to decline.
const declineAfter = 3

// beginMerge checks the target before anything is proposed, because a region must not freeze for an
// impossible merge.
func (mg *merger) beginMerge(p *peer, op Merge, done func(error)) error {
	if op.Target.GetId() == 0 || op.Target.Id == p.regionID {
		return errors.Errorf("region %d cannot merge into region %d", p.regionID, op.Target.GetId())
	}
	mg.applies.submit(p, apply.Work{Merge: &apply.MergeAsk{Begin: true, Target: op.Target, Done: done}})
	return nil
}

// handleMergeBegin proposes the preparation.
func (mg *merger) handleMergeBegin(mail apply.MergeBegin) {
	p := mg.peers.find(mail.RegionID)
	err := admitAdmin(p, &AdminRequest{RegionID: mail.RegionID, Op: Merge{Target: mail.Target}})
	if err == nil {
		err = rules.CheckMerge(p.region, mail.Target)
	}
	if err == nil && mg.cluster.Data == registration.KeyspaceData {
		err = rules.CheckKeyspaces(p.region, mail.Target, mg.cluster.Deleted())
	}
	if err == nil {
		cmd := p.part(entry.PrepareMerge, entry.EncodePrepareMerge(mail.Target))
		err = mg.writes.proposeAdmin(p, cmd, mail.Done)
	}
	if err != nil {
		mg.reply(mail.Done, err)
	}
	if p != nil {
		mg.peers.markDirty(p)
	}
}

func (mg *merger) afterMerge(p *peer, c *apply.MergeChanged) {
	p.merge.state, p.merge.since = c.State, 0
	p.changeRegion(mg.round, c.Region, c.State.GetTarget().GetId())
	if p.merge.frozen() {
		mg.writes.abandonWaiting(p, &region.MergingError{RegionID: p.regionID})
		p.reads.abandon(mg.round, &region.MergingError{RegionID: p.regionID})
	}
}

// pursueMerge runs on the leader in each heartbeat interval while its region is frozen.
func (mg *merger) pursueMerge(p *peer) {
	g := &p.merge
	if !g.frozen() || g.yielded || g.yields || !p.isLeader() || p.applied.Term != p.term() || p.admin.Index > 0 ||
		p.ticks%uint64(mg.cfg.HeartbeatTicks) != 0 {
		return
	}
	if g.since == 0 || g.term != p.term() {
		g.since, g.term, g.rotated = p.ticks, p.term(), p.ticks
	}
	ready := true
	for _, pr := range p.node.GetProgress() { // order-free: a conjunction
		ready = ready && pr.Match >= g.state.Commit
	}
	mg.applies.submit(p, apply.Work{Merge: &apply.MergeAsk{
		Target: g.state.Target, Source: p.region, Index: g.state.Commit, Ready: ready,
		Decline: p.ticks-g.since > declineAfter*uint64(mg.cfg.ElectionTicks),
	}})
}

// handleMergeAnswer handles the target's answer at the source's leader.
func (mg *merger) handleMergeAnswer(mail apply.MergeAnswer) {
	p := mg.peers.find(mail.RegionID)
	if p == nil || p.ending || p.merge.yielded || p.merge.yields || p.merge.state.GetCommit() != mail.Index ||
		!p.isLeader() || p.admin.Index > 0 {
		return
	}
	switch {
	case mail.Refused:
		cmd := p.part(entry.RollbackMerge, entry.EncodeRollbackMerge(mail.Index))
		_ = mg.writes.proposeAdmin(p, cmd, func(error) {}) // if it is dropped, the next interval repeats it
	case mail.Unknown:
		mg.rotateLeader(p)
	}
	mg.peers.markDirty(p)
}

// rotateLeader transfers the leadership to another store, because the target is missing or lags on this one.
func (mg *merger) rotateLeader(p *peer) {
	if p.ticks-p.merge.rotated < uint64(mg.cfg.ElectionTicks) {
		return
	}
	p.merge.rotated = p.ticks
	n, self := len(p.region.Peers), 0
	for i, q := range p.region.Peers {
		if q.Id == p.id {
			self = i
		}
	}
	for i := 1; i < n; i++ {
		q := p.region.Peers[(self+i)%n]
		if pr, ok := p.node.GetProgress()[q.Id]; ok && p.answers(mg.round, q) && q.Role == metapb.PeerRole_Voter &&
			pr.Match >= p.merge.state.Commit {
			if p.node.Raft.LeadTransferee() == raft.None {
				p.node.TransferLeader(q.Id)
			}
			return
		}
	}
}

// handleCatchUp commits a source's own log up to an index that is known to be committed. The group may no
// longer have a leader to announce it.
func (mg *merger) handleCatchUp(mail apply.CatchUp) {
	p := mg.peers.find(mail.RegionID)
	if p == nil || p.ending || mail.PeerID != 0 && p.id != mail.PeerID {
		return
	}
	if err := p.node.CommitTo(mail.Index); err != nil {
		if !mail.Yield {
			return // another store has sent an index that is wrong or too early
		}
		panic(errors.Annotatef(err, "%s: the region was merged at index %d, which this peer had acknowledged", p, mail.Index))
	}
	p.merge.catchUp = max(p.merge.catchUp, mail.Index)
	p.merge.yields = p.merge.yields || mail.Yield
	// A peer whose region was absorbed elsewhere must ask again soon, because the target may never absorb it
	// on this store.
	p.contact.maybeStale = !mail.Yield
	mg.peers.markDirty(p)
}

// handlePrepareAbsorb makes the peer yield, because another region is about to absorb its region.
func (mg *merger) handlePrepareAbsorb(mail prepareAbsorb) {
	p := mg.peers.find(mail.RegionID)
	if p == nil || p.ending {
		return
	}
	mg.prepareAbsorb(p)
	mg.peers.markDirty(p)
}

// conclude makes the peer yield when it has applied the part of its log that the target needs.
func (mg *merger) conclude(p *peer) {
	if g := &p.merge; g.yields && p.applied.Index >= g.catchUp {
		g.yields = false
		mg.prepareAbsorb(p)
	}
}

func (mg *merger) prepareAbsorb(p *peer) {
	if !p.merge.yielded {
		p.merge.yielded = true
		mg.writes.abandonCallers(p, &region.NotFoundError{RegionID: p.regionID})
		p.dropBuilt(mg.round)
		p.withdraw(mg.round)
	}
	mg.applies.submit(p, apply.Work{Yield: true})
	mg.tellStore(absorbPrepared{p.regionID})
}
