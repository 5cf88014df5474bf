package machine

import (
	"math"
	"slices"

	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/diskbudget"
)

// Compaction removes the oldest entries of a region's log, on all replicas up to the same index. As in
// TiKV's apply state, the last removed entry is called the truncated one. To truncate a log means something
// else: to remove its newest entries, because they conflict with the leader's.
//
// check    The leader calls compactTarget regularly. Entries that all replicas have, learners included, are
//          removed when this is worthwhile, and always if one of the region's stores is full. Entries that a
//          slow replica lacks are kept while the log is within the limits of Config.LogGC and the replica
//          answers; after that the replica needs a snapshot (S15: a slow replica must not make the log grow
//          without limit). They are not kept either if the replica's store is full and a snapshot takes less
//          space there: data was deleted, and the full store rejects the puts before the deletes.
//          A replica that recovers from a snapshot has a wider limit (recoveryFloor).
// propose  A CompactLog entry, with index and term.
// apply    applier.applyCompactLog writes the new truncated state to the apply state, in the same batch.
// after    The data engine is synced first. Otherwise a restart after a crash could need entries that are
//          deleted. Then the log writer deletes the entries: StateSynced → LogWrite{CompactTo}.

// compactor decides how much of each log is kept. Its state is in peer.compaction.
type compactor struct {
	*round
	peers *roster
	disks *diskbudget.Budget
}

// compaction is the state of a leader's compactions.
type compaction struct {
	// to is the index up to which the log will be compacted once the entry's term has been read from disk.
	to uint64
	// last is the entry of the last compaction that this leader proposed.
	last logstore.EntryID
	// freed is the number of bytes by which the region has shrunk while a full replica lacked the entry freedAt.
	freed, freedAt uint64
	// recovering are the replicas that have received a snapshot, and are not within the log's limits yet.
	recovering []recovering
}

// recovering is a replica and the index of its snapshot.
type recovering struct{ peerID, index uint64 }

// maxIdleLog limits the size of the few entries that are not worth a compaction. An idle region keeps them.
const maxIdleLog = 18 << 20

func (c *compaction) busy(p *peer) bool { return p.isLeader() && c.to > 0 }

// tickLeader checks a leader's log regularly.
func (co *compactor) tickLeader(p *peer) {
	if p.every(co.cfg.LogGC.Ticks) {
		co.effects.ReplicaLags = append(co.effects.ReplicaLags, p.lag())
		co.compactLog(p)
	}
}

// compactTarget returns the index up to which the log may be compacted, or 0.
func (co *compactor) compactTarget(p *peer) uint64 {
	gc, truncated, bytes := &co.cfg.LogGC, p.log.truncated.Index, p.log.bytes.size()
	all, shrunk := co.allHave(p)
	to := max(all, min(co.overLimits(p), co.recoveryFloor(p)))
	// A single entry may be the last compaction itself. Removing it would make an idle region compact its log
	// again and again.
	if to <= truncated+1 {
		return 0
	}
	small := gc.Bytes == 0 || bytes < min(gc.Bytes/4, maxIdleLog)
	if to-truncated < gc.Threshold && small && !shrunk && !co.disks.OnFullDisk(p.region) {
		return 0 // only a few small entries
	}
	return to
}

// allHave returns the last applied index that every replica has. It ignores replicas that have been silent
// for too long, and those whose missing log is larger than the region; shrunk is true if there is one of the
// latter. A replica that receives a snapshot counts with the snapshot's index: the entries after it must
// still exist when it is installed (S16: otherwise the replica would need another snapshot).
func (co *compactor) allHave(p *peer) (index uint64, shrunk bool) {
	index = p.applied.Index
	for id, pr := range p.node.GetProgress() { // order-free: a minimum
		if silence := co.cfg.LogGC.Silence; id != p.id && silence > 0 && p.followerSilence(co.round, id) > silence {
			continue
		}
		has := max(pr.Match, pr.PendingSnapshot)
		if pr.PendingSnapshot == 0 && co.smallerThanLog(p, id, has) {
			shrunk = true
			continue
		}
		index = min(index, has)
	}
	return index, shrunk
}

// smallerThanLog reports whether a replica on a full disk must get a snapshot instead of the log that it
// lacks: the region's data is smaller than that log, or the log deletes more than it adds.
func (co *compactor) smallerThanLog(p *peer, id, has uint64) bool {
	if !co.disks.RejectsData(p.region, id) || !p.size.Known() {
		return false
	}
	lacks := p.log.bytes.after(has)
	return p.size.Now().Bytes < lacks || has < p.compaction.freedAt && p.compaction.freed > lacks
}

// noteShrinking records that a count has found a leader's region smaller by some bytes.
func (co *compactor) noteShrinking(p *peer, bytes uint64) {
	c, behind := &p.compaction, false
	for id, pr := range p.node.Raft.Prs { // order-free: only whether there is one
		behind = behind || co.disks.RejectsData(p.region, id) && pr.Match < c.freedAt
	}
	if !behind {
		c.freed, c.freedAt = 0, p.applied.Index
	}
	c.freed += bytes
}

// mustCompact reports whether a leader must stay awake until its next check has freed space on a full disk.
func (co *compactor) mustCompact(p *peer) bool {
	return co.cfg.LogGC.Ticks > 0 && co.disks.OnFullDisk(p.region) && co.compactTarget(p) > 0
}

// lag returns the number of entries that the slowest replica lacks. It ignores replicas whose index the
// leader does not know yet, which would seem to lack the whole log.
func (p *peer) lag() uint64 {
	last, most := p.node.Raft.RaftLog.LastIndex(), uint64(0)
	for id, pr := range p.node.Raft.Prs { // order-free: a maximum
		if id != p.id && pr.Match > 0 && last > pr.Match {
			most = max(most, last-pr.Match)
		}
	}
	return most
}

// overLimits returns the index up to which the log must be compacted although replicas still need it, or 0 if
// the log is within its limits. It removes half of the log, so that not every check has to do this again.
func (co *compactor) overLimits(p *peer) uint64 {
	gc, to := &co.cfg.LogGC, uint64(0)
	if gc.Count > 0 && p.applied.Index > p.log.truncated.Index+gc.Count {
		to = p.applied.Index - gc.Count/2
	}
	if gc.Bytes > 0 && p.log.bytes.size() > gc.Bytes {
		to = max(to, min(p.applied.Index, p.log.bytes.indexToKeep(gc.Bytes/2)))
	}
	return to
}

// fitsRecovery reports whether a log of this size may be kept for a replica that recovers from a snapshot.
// That log grows for as long as the snapshot takes, so its limit depends on the size of regions.
func (co *compactor) fitsRecovery(p *peer, bytes uint64) bool {
	return co.cfg.Split.MaxSize > 0 && bytes <= co.cfg.LogGC.Bytes+co.cfg.Split.MaxSize && !co.disks.OnFullDisk(p.region)
}

// recoveryFloor returns the index after which the log must stay for replicas that recover from a snapshot
// (S16). With the ordinary limits, a busy region would drop the log behind each snapshot, and send the next.
func (co *compactor) recoveryFloor(p *peer) uint64 {
	floor := uint64(math.MaxUint64)
	keep := func(index uint64) {
		if index >= p.log.truncated.Index && co.fitsRecovery(p, p.log.bytes.after(index)) {
			floor = min(floor, index)
		}
	}
	for _, pr := range p.node.Raft.Prs { // order-free: a minimum
		if pr.PendingSnapshot > 0 {
			keep(pr.PendingSnapshot)
		}
	}
	for _, r := range p.compaction.recovering {
		if pr := p.node.Raft.Prs[r.peerID]; pr != nil {
			keep(max(r.index, pr.Match))
		}
	}
	return floor
}

// noteRecovering records that a replica has received its snapshot. Raft forgets the snapshot's index now,
// although the replica must still install it and fetch the log after it.
func (p *peer) noteRecovering(id uint64) {
	c, pr := &p.compaction, p.node.Raft.Prs[id]
	if pr == nil || pr.PendingSnapshot == 0 {
		return
	}
	c.recovering = slices.DeleteFunc(c.recovering, func(r recovering) bool { return r.peerID == id })
	c.recovering = append(c.recovering, recovering{id, pr.PendingSnapshot})
}

// forgetRecovered removes the replicas that are gone or within the ordinary limits.
func (co *compactor) forgetRecovered(p *peer) {
	p.compaction.recovering = slices.DeleteFunc(p.compaction.recovering, func(r recovering) bool {
		pr := p.node.Raft.Prs[r.peerID]
		return pr == nil || pr.Match >= max(r.index, co.overLimits(p))
	})
}

// compacting reports whether this leader has proposed a compaction that is not applied yet.
func (p *peer) compacting() bool {
	return p.compaction.last.Term == p.term() && p.compaction.last.Index > p.applied.Index
}

func (co *compactor) compactLog(p *peer) {
	if p.merge.frozen() {
		return // S16: slow replicas need the log for the merge, and the entry would be rejected
	}
	if p.compacting() {
		return // another one would make a slow apply worker slower
	}
	co.forgetRecovered(p)
	index := p.compaction.to
	if index <= p.log.truncated.Index {
		index = co.compactTarget(p)
	}
	if index == 0 {
		return
	}
	term, err := p.node.Raft.RaftLog.Term(index)
	if p.compaction.to = 0; err != nil {
		// The term of an old entry must be read from disk. Keep this index until then, because the term of a new
		// one would be on disk too, and the log would never be compacted.
		p.compaction.to = index
		return
	}
	cmd := p.part(entry.CompactLog, entry.EncodeCompactLog(index, term))
	if p.node.Propose(entry.Encode(cmd)) == nil {
		p.compaction.last = logstore.EntryID{Index: p.node.Raft.RaftLog.LastIndex(), Term: p.term()}
	} // otherwise raft has dropped it, and the next check proposes it again
}

// handleCompactLog ignores the threshold, which a region that gets no more writes never reaches. It does not
// wake a region that has nothing to remove, so the mail may be repeated. During a compaction it is dropped:
// its index would stay in compaction.to after that compaction, and the region would never hibernate.
func (co *compactor) handleCompactLog(mail CompactLog) {
	p := co.peers.find(mail.RegionID)
	if p == nil || p.ending || !p.isLeader() || p.merge.frozen() || p.compacting() {
		return
	}
	if all, _ := co.allHave(p); all > p.log.truncated.Index+1 {
		co.peers.markDirty(p)
		p.compaction.to = max(p.compaction.to, all)
		co.compactLog(p)
	}
}

func (co *compactor) afterCompact(p *peer, at logstore.EntryID) {
	if at.Index <= p.log.truncated.Index {
		return
	}
	p.log.compact(at)
	co.run(SyncState{RegionID: p.regionID, PeerID: p.id, CompactTo: at.Index + 1})
}

func (co *compactor) handleStateSynced(mail StateSynced) {
	p := co.peers.live(mail.RegionID, mail.PeerID)
	if p == nil {
		return
	}
	co.effects.Write = append(co.effects.Write, LogWrite{
		Update: logstore.Update{RegionID: p.regionID, CompactTo: mail.CompactTo, State: p.writtenState()}, PeerID: p.id,
	})
}
