package machine

import (
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/raft"
)

// A region that is written to about once a second never hibernates. With thousands of these, ticks cost much
// time, mostly because each peer's memory has left the processor's caches since its last tick. So the peers
// that a pair lease covers (pair_lease.go) are ticked only once in an election timeout, and a leader sends
// its heartbeat then. A peer receives the next tick again
//
//   - when it has had work (markDirty), such as a write.
//   - when any pair lease or hold of this worker begins or ends, so that a failure is noticed in time.
//   - while the requests for a hold are overdue, so that a follower wakes its leader before it campaigns.
//   - while the store stalls or is about to stop.
//
// Safety does not depend on ticks (op_hibernate.go). A skipped tick still counts in peer.ticks and in a
// follower's election timeout, so these timeouts keep their lengths. It does not count for a leader's check
// of its quorum or for the timeout of a transfer, so a leader skips no ticks without a majority or during a
// transfer.

// tickCount is a peer's time.
type tickCount struct {
	// ticks includes the ticks that the peer has skipped.
	ticks uint64
	slow  slowTicks
}

type slowTicks struct {
	// toSkip is the number of ticks that the peer may still skip, and skipped the number since its last tick.
	toSkip, skipped uint32
}

func (p *peer) skipTick() {
	p.slow.toSkip--
	p.slow.skipped++
	p.ticks++
}

// countSkipped precedes a peer's tick. It adds the skipped ticks to the raft node's timers.
func (p *peer) countSkipped(storeTicks uint64) {
	if skipped := p.slow.skipped; skipped > 0 {
		p.node.AdvanceHeartbeat(int(skipped))
		p.node.AdvanceClock(min(uint64(skipped), p.ticks-p.contact.leaderSeenAt))
	}
	if p.followsByPair() {
		p.node.ReportLeaderAlive(storeTicks - 1 - p.contact.cover.RenewedAt())
	}
}

// reaches reports whether the peer's current tick is the given one or, if the peer has skipped that one, the
// first tick after it. Call it during a peer's tick.
func (p *peer) reaches(tick uint64) bool {
	return p.ticks >= tick && p.ticks-tick <= uint64(p.slow.skipped)
}

// every is reaches for all multiples of an interval. It is false if the interval is 0.
func (p *peer) every(interval int) bool {
	return interval > 0 && p.reaches(p.ticks-p.ticks%uint64(interval))
}

// ticksToSkip is called after a peer's tick, and returns how many of the following ticks the peer may skip. A
// peer is dirty if the tick has found work for it. A leader begins to skip only after a heartbeat, which
// announces its last commit. The region's ID spreads the peers over the ticks.
func (pl *pairLeases) ticksToSkip(p *peer, sentHeartbeat bool) uint32 {
	interval := uint64(pl.cfg.ElectionTicks)
	ticks := interval - (pl.ticks+p.regionID)%interval
	next := pl.now + Instant(ticks)*pl.cfg.TickInterval
	if !p.dirty && (pl.followsByPairUntil(p, next) || sentHeartbeat && pl.mayDelayHeartbeat(p, next)) {
		return uint32(ticks - 1)
	}
	return 0
}

// followsByPairUntil reports whether the pair lease requests arrive, and can stand in for a follower's
// heartbeats until a time. A follower must not skip beyond that: all skipped ticks would count as silence at
// once, and it could campaign before it has sent a wake-up to a leader that only hibernates.
func (pl *pairLeases) followsByPairUntil(p *peer, next Instant) bool {
	return p.followsByPair() && pl.grantor.Renews(p.contact.cover, pl.ticks, next)
}

// mayDelayHeartbeat reports whether neither a leader's lease nor any follower needs a heartbeat before a
// time.
func (pl *pairLeases) mayDelayHeartbeat(p *peer, next Instant) bool {
	if !p.leading.extension.Covers(pl.now) || p.node.Raft.LeadTransferee() != raft.None {
		return false
	}
	for _, q := range p.region.Peers {
		if q.Id != p.id && pl.needsHeartbeat(p, q, next) {
			return false
		}
	}
	return true
}

// needsHeartbeat is true for a follower that could campaign before a time, or whose log the leader must
// probe. A follower on a store that is down needs none: when the store returns, its first grant ends the
// skipping.
func (pl *pairLeases) needsHeartbeat(p *peer, q *metapb.Peer, next Instant) bool {
	if !pl.requester.HasLeaseFrom(q.StoreId) {
		return p.followerSilence(pl.round, q.Id) <= pl.cfg.coverTicks()
	}
	covered, progress := p.leading.extension.Renews(q.Id, pl.now, next), p.node.Raft.Prs[q.Id]
	return !covered || progress == nil || progress.State != raft.ProgressReplicate
}
