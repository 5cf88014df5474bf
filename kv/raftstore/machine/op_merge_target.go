package machine

import (
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/storemsg"
	"github.com/shoal-kv/shoal/proto/region"
)

// The target's side of a merge (op_merge.go).
//
// check    The source's leader asks the apply machine, which compares the target's epoch on this store with
//          the expected one, E.
// propose  The target's leader, on whatever store it is, proposes CommitMerge, which may decline the merge.
// apply    If the source lags, the target's work is parked, and the source must catch up and yield. Then the
//          parked work continues. Other regions are not delayed. One durable batch writes the joined range, a
//          record of the merge, and the source's tombstone.
// after    The StoreMachine changes both ranges at once, and the source's RaftMachine deletes its log.
//
// A target that lags so far that it receives a snapshot learns from the snapshot's records which regions of
// its store it has absorbed (reserveRange). They yield, and the batch of the install absorbs them.

// handleMergeCall proposes to commit or to decline the merge, if this peer leads the target. Otherwise it
// forwards the call to the leader, because the balancers may never move the leaders of source and target to
// the same store.
func (mg *merger) handleMergeCall(mail apply.MergeCall) {
	p := mg.peers.find(mail.RegionID)
	if p == nil || p.ending {
		return
	}
	body := entry.CommitMergeBody{Declined: mail.Decline, Index: mail.Index, Source: mail.Source}
	if lead := p.leader(); p.isLeader() {
		mg.proposeCommitMerge(p, mail.Expected.RegionEpoch, body)
	} else if lead != nil {
		msg := p.messageTo(mg.cfg.StoreID, lead)
		msg.RegionEpoch = mail.Expected.RegionEpoch
		storemsg.CommitMerge(body).Put(msg)
		mg.send(msg)
	}
	mg.peers.markDirty(p)
}

// handleMergeCallMessage handles a call that another store's peer has forwarded. A late call is harmless: its
// claims about the source remain true until the target's epoch changes, and after that the part has no
// effect.
func (mg *merger) handleMergeCallMessage(p *peer, expected *metapb.RegionEpoch, call storemsg.CommitMerge) {
	if p.isLeader() {
		mg.proposeCommitMerge(p, expected, entry.CommitMergeBody(call))
		mg.peers.markDirty(p)
	}
}

// proposeCommitMerge proposes the entry that the source has requested, if the target still has the expected
// epoch. The source repeats the call until it is answered.
func (mg *merger) proposeCommitMerge(p *peer, expected *metapb.RegionEpoch, body entry.CommitMergeBody) {
	if p.admin.Index > 0 || p.merge.frozen() || !region.SameEpoch(p.region.RegionEpoch, expected) {
		return
	}
	cmd := p.part(entry.CommitMerge, entry.EncodeCommitMerge(body))
	_ = mg.writes.proposeAdmin(p, cmd, func(error) {})
}
