package machine

import (
	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/rules"
	"github.com/shoal-kv/shoal/proto/region"
)

// A split divides a region. The region keeps its ID and its last part. Each part before that becomes a new
// region, with peers on the same stores.
//
// check    divide: the keys are ascending and strictly inside the region, and no joint change is in progress.
//          All versions of a transaction's key must stay in one region; otherwise the transaction could not
//          be committed. If the request has no IDs, the scheduler allocates them. If they do not arrive in
//          time, the split is abandoned.
// propose  A Split entry with keys and IDs.
// apply    applier.applySplit divides the region, and Machine.splitOff creates the new ones, with region and
//          apply states in one synced batch. If this store's peer of a new region is already destroyed, the
//          region is not created here, and its range is deleted (S5: a removed peer must not return).
// after    afterSplit sends one message to the StoreMachine, which changes all ranges at once.
//          op_init_split.go creates the new regions' peers, and the leader reports to the scheduler. From the
//          commit of a split until it is applied there is no lease (S14: a new region's leader may already
//          write on another store).

// splitter measures regions (op_size.go) and splits them. Its state is in peer.size and peer.split.
type splitter struct {
	*round
	peers  *roster
	writes *proposer
	logs   *compactor

	// counting is true while a region is counted in the background. lastCounted is its place in the roster.
	counting    bool
	lastCounted int
}

// splitRequest is a split that waits for its keys or its IDs.
type splitRequest struct {
	op          Split
	epoch       *metapb.RegionEpoch
	requestedAt uint64 // tick
	done        func(error)
}

func (s *splitRequest) waits() bool { return s.epoch != nil }

// splitPatience is the number of election timeouts after which a split without IDs is abandoned, and
// halfPatience the number for a search for the middle.
const (
	splitPatience = 5
	halfPatience  = 60
)

func (sp *splitter) split(p *peer, op Split, done func(error)) error {
	if p.split.waits() {
		return &region.ChangingError{RegionID: p.regionID, Change: entry.Split.String(), Index: p.applied.Index}
	}
	if len(op.IDs) > 0 {
		return sp.proposeSplit(p, op, done)
	}
	request := splitRequest{op: op, epoch: p.region.RegionEpoch, requestedAt: p.ticks, done: done}
	if len(op.Keys) == 0 {
		p.split = request
		sp.run(MeasureRegion{
			RegionID: p.regionID, PeerID: p.id, Region: p.region,
			Limits: sp.cfg.Split, Half: true,
		})
		return nil
	}
	if _, err := sp.divide(p.region, placeholders(p.region, op.Keys)); err != nil {
		return err
	}
	p.split = request
	sp.effects.Ask = append(sp.effects.Ask, AskSplit{Region: p.region, Count: len(op.Keys)})
	return nil
}

// halve continues a split in the middle when the middle is known.
func (sp *splitter) halve(p *peer, mail Measured) {
	s := p.split
	if !s.waits() || len(s.op.Keys) > 0 {
		return // the split was abandoned
	}
	p.split = splitRequest{}
	s.op.Keys = mail.Keys
	var err error
	switch {
	case !region.SameEpoch(s.epoch, p.region.RegionEpoch):
		err = p.epochNotMatch()
	case len(mail.Keys) == 0:
		err = errors.Errorf("region %d has too little data to be split in the middle", p.regionID)
	default:
		err = sp.split(p, s.op, s.done)
	}
	if err != nil {
		sp.reply(s.done, err)
	}
}

// placeholders returns parts with the keys but without real IDs, to check only the keys.
func placeholders(r *metapb.Region, keys [][]byte) []entry.SplitPart {
	var parts []entry.SplitPart
	for _, k := range keys {
		parts = append(parts, entry.SplitPart{EndKey: k, RegionID: r.Id, PeerIDs: make([]uint64, len(r.Peers))})
	}
	return parts
}

// divide is rules.Divide for a cluster that may have transactions.
func (sp *splitter) divide(r *metapb.Region, parts []entry.SplitPart) ([]*metapb.Region, error) {
	for _, part := range parts {
		if _, err := keys.DecodeKey(part.EndKey); err != nil && sp.cluster.Data.HasTransactions() {
			return nil, errors.Annotatef(err, "region %d cannot be split at this key, because all versions of a transaction's key must be in one region",
				r.Id)
		}
	}
	return rules.Divide(r, parts)
}

func (sp *splitter) handleSplitIDs(mail SplitIDs) {
	p := sp.peers.find(mail.RegionID)
	if p == nil || !p.split.waits() || len(p.split.op.Keys) == 0 || p.split.epoch.Version != mail.Version {
		return // the split was abandoned
	}
	s := p.split
	p.split = splitRequest{}
	s.op.IDs = mail.IDs
	var err error
	switch {
	case !region.SameEpoch(s.epoch, p.region.RegionEpoch):
		err = p.epochNotMatch()
	case len(mail.IDs) == 0:
		err = &region.ServerIsBusyError{Reason: "the scheduler has not allocated IDs for a split"}
	default:
		if err = admitAdmin(p, &AdminRequest{RegionID: p.regionID}); err == nil {
			err = sp.proposeSplit(p, s.op, s.done)
		}
	}
	if err != nil {
		sp.reply(s.done, err)
	}
	sp.peers.markDirty(p)
}

func (sp *splitter) proposeSplit(p *peer, op Split, done func(error)) error {
	if len(op.IDs) != len(op.Keys) {
		return errors.Errorf("region %d: a split needs one ID for each key, but has %d IDs for %d keys", p.regionID, len(op.IDs), len(op.Keys))
	}
	var parts []entry.SplitPart
	for i, k := range op.Keys {
		parts = append(parts, entry.SplitPart{EndKey: k, RegionID: op.IDs[i].RegionID, PeerIDs: op.IDs[i].PeerIDs})
	}
	regions, err := sp.divide(p.region, parts)
	if err != nil {
		return err
	}
	cmd := p.part(entry.Split, entry.EncodeSplit(parts))
	if err := p.node.Propose(entry.Encode(cmd)); err != nil {
		return errors.Annotatef(err, "region %d: cannot split now", p.regionID)
	}
	sp.writes.awaitAdmin(p, entry.Split, func(err error) {
		if err == nil && op.Parts != nil {
			op.Parts(regions)
		}
		done(err)
	})
	return nil
}

// conclude abandons a waiting split if its keys or IDs do not arrive in time, or if this peer no longer
// leads.
func (sp *splitter) conclude(p *peer) {
	s, patience := &p.split, uint64(splitPatience)
	if len(s.op.Keys) == 0 {
		patience = halfPatience
	}
	switch {
	case !s.waits():
	case !p.isLeader():
		s.abandon(sp.round, p.notLeader())
	case p.ticks-s.requestedAt > patience*uint64(sp.cfg.ElectionTicks):
		s.abandon(sp.round, &region.ServerIsBusyError{
			Reason: "the split was abandoned: its keys or its IDs did not arrive in time",
		})
	}
}

func (s *splitRequest) abandon(r *round, err error) {
	if s.waits() {
		r.reply(s.done, err)
		*s = splitRequest{}
	}
}

// afterSplit handles a split that is applied, whose entry has the given term.
func (sp *splitter) afterSplit(p *peer, s *apply.SplitDone, term uint64) {
	n := len(s.Parts) - 1
	p.region, p.siblings = s.Parts[n], s.Parts[:n]
	p.dropBuilt(sp.round) // it has the old range
	leads := p.isLeader() && !p.ending
	sp.tellStore(regionSplit{
		Regions: append(s.Begun[:len(s.Begun):len(s.Begun)], p.region), Campaign: leads, Lead: leads && term == p.term(),
	})
	if leads {
		sp.expectPeers(s.Begun)
		p.leading.reportNow = true
		sp.effects.Ask = append(sp.effects.Ask, ReportSplit{Regions: s.Parts})
	}
}

// expectPeers publishes views of the new regions before their peers exist. A client that has just learned of
// a new region then gets the error that the region is not initialized, and soon tries again. If the region
// were unknown on this store, the client would ask the scheduler, which may know only the old region.
func (sp *splitter) expectPeers(regions []*metapb.Region) {
	for _, r := range regions {
		if sp.peers.find(r.Id) == nil {
			self := region.FindPeerOn(r, sp.cfg.StoreID)
			sp.effects.Views = append(sp.effects.Views, &RegionView{Region: r, PeerID: self.Id, Expected: true})
		}
	}
}

// announceSplit announces a split to the followers as soon as it is committed, because the new regions have
// no majority until a follower has applied it too. This leader has no lease until it has applied the split
// itself. So its readers do not miss writes that a follower already returns.
func (p *peer) announceSplit(committed []eraftpb.Entry) {
	at, last := p.admin.Index, committed[len(committed)-1].Index
	if p.isLeader() && p.admin.kind == entry.Split && committed[0].Index <= at && at <= last {
		p.node.AnnounceUnapplied(at)
	}
}

// changesRange reports whether another region may already write to a part of this region's range: between the
// commit of a change of the range and its application on this store, and during a merge. Only this leader's
// own changes matter, because a view is ready only when the entries of earlier leaders are applied.
func (p *peer) changesRange() bool {
	return p.merge.frozen() || p.admin.Index > 0 && rules.EpochRuleOf(p.admin.kind).ChangesRange() &&
		p.node.Raft.RaftLog.Committed() >= p.admin.Index
}

// leaseEnd returns the end of the lease for readers, or 0. There is no lease while the range changes, and
// readers learn this before this store announces the commit (S14).
func (p *peer) leaseEnd() Instant {
	if p.changesRange() {
		return 0
	}
	return Instant(p.node.LeaseEnd())
}

// mayBeFirst reports whether a message may be the first one of the region that its receiver gets. It then
// contains the region's range, so that the receiver can check whether the range is free.
func (p *peer) mayBeFirst(msg *eraftpb.Message) bool {
	switch msg.MsgType {
	case eraftpb.MessageType_MsgRequestVote, eraftpb.MessageType_MsgRequestPreVote:
		return true
	case eraftpb.MessageType_MsgAppend, eraftpb.MessageType_MsgHeartbeat:
		pr := p.node.Raft.Prs[msg.To]
		return pr == nil || pr.Match == 0
	}
	return false
}

// InitialState returns the raft state of a region that a split creates. before is the state of an earlier
// peer of the region, whose vote remains valid.
func InitialState(before *raft_serverpb.RaftLocalState) *raft_serverpb.RaftLocalState {
	hs := eraftpb.HardState{Term: logstore.InitTerm}
	if old := before.GetHardState(); old.GetTerm() >= logstore.InitTerm {
		hs.Term, hs.Vote = old.Term, old.Vote
	}
	hs.Commit = logstore.InitIndex
	return &raft_serverpb.RaftLocalState{HardState: &hs, LastIndex: logstore.InitIndex}
}
