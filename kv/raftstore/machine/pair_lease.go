package machine

import (
	"github.com/shoal-kv/shoal/kv/raftstore/machine/pairlease"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/storemsg"
	"github.com/shoal-kv/shoal/raft"
)

// This file connects the peers with their worker's pair leases (package pairlease). Bundles carry the
// requests and the grants (bundles.go), and a peer that a pair lease covers skips most ticks (slow_ticks.go).

// coverTimeouts is the number of election timeouts for which a pair lease covers a follower after a
// heartbeat. It allows for one lost heartbeat. Without a limit, a leader that has silently disappeared from a
// living store would never be replaced.
const coverTimeouts = 3

func (c *Config) coverTicks() uint64 { return coverTimeouts * uint64(c.ElectionTicks) }

// hasPairLeases reports whether the settings let this store request and grant pair leases.
func (c *Config) hasPairLeases() bool { return c.LeaseDuration > 0 }

func (c *Config) pairLeases() pairlease.Config {
	return pairlease.Config{
		BootID: c.bootID(), Worker: c.Worker,
		RequestTicks: uint64(c.HeartbeatTicks), UnusedTicks: c.coverTicks(), OverdueTicks: c.callAfter(),
		Hold: c.VoteHold(), Duration: Instant(c.coverTicks()) * c.TickInterval,
	}
}

// pairLeases are the leases that this worker has from other stores, and the holds that it has granted to
// them.
type pairLeases struct {
	*round

	requester *pairlease.Requester
	grantor   *pairlease.Grantor
}

// tick passes the stores whose leases are due to renew. It reports whether a lease or a hold has changed, so
// that no peer may skip the tick.
func (pl *pairLeases) tick(renew func(storeID uint64)) (changed bool) {
	due, leasesChanged := pl.requester.Tick(pl.now, pl.ticks)
	for _, storeID := range due {
		renew(storeID)
	}
	holdsChanged := pl.grantor.Tick(pl.now, pl.ticks)
	return leasesChanged || holdsChanged
}

// request returns the request for a bundle to a store. used is true if the bundle has heartbeats.
func (pl *pairLeases) request(storeID uint64, used bool) storemsg.LeaseRequest {
	if !pl.cfg.hasPairLeases() {
		return storemsg.LeaseRequest{}
	}
	return pl.requester.Request(storeID, used, pl.now, pl.ticks)
}

// grant answers the request in a bundle. used is true if the bundle has heartbeats for this worker. The hold
// is nil if nothing is granted.
//
// A worker that follows no region of the requester grants nothing, or two stores with n workers would
// exchange n² grants. But the first worker always grants, which shows the requester that this store is back
// after a restart (needsHeartbeat).
func (pl *pairLeases) grant(to pairlease.Party, req storemsg.LeaseRequest, used bool,
) (*pairlease.Hold, storemsg.LeaseGrant) {
	needed := used || pl.grantor.HasHold(to) || pl.cfg.Worker == 0
	if req.Session == 0 || !pl.cfg.hasPairLeases() || !needed {
		return nil, storemsg.LeaseGrant{}
	}
	pl.effects.Grants++
	return pl.grantor.Grant(to, req, pl.now, pl.ticks)
}

// accept returns the lease that covers the responses of a bundle, or nil.
func (pl *pairLeases) accept(from pairlease.Party, grant storemsg.LeaseGrant) *pairlease.Lease {
	return pl.requester.Accept(from, grant, pl.cfg.LeaseDuration)
}

// endHolds ends all holds, because a peer has lost its cover.
func (pl *pairLeases) endHolds() { pl.grantor.EndAll() }

// extendLease records that a pair lease covers the sender of a response.
func (p *peer) extendLease(h raft.HeartbeatResponse, lease *pairlease.Lease) {
	if p.leaseEnd() == 0 {
		return
	}
	response := pairlease.Response{PeerID: h.From, SentAt: Instant(h.RoundStart)}
	response.Needed, response.Counts = p.node.LeaseQuorum(h)
	p.leading.extension = p.leading.extension.With(response, lease)
}

// followerSilence returns the ticks since a leader has heard from a follower, or a pair lease has covered it.
func (p *peer) followerSilence(r *round, id uint64) uint64 {
	silent := p.members.silence(id, p.leading.leadsSince, p.ticks)
	if until := p.leading.extension.HeldUntil(id); until > 0 {
		return min(silent, uint64(max(r.now-until, 0)/r.cfg.TickInterval))
	}
	return silent
}

// showExtension adds a peer's extension to its next view, unless the lease is suspended. In that case it
// deletes the extension, which must not count again after the suspension: it may count a voter that does not
// know of a cancelled transfer, or that is no longer a member.
func (pl *pairLeases) showExtension(p *peer, next *RegionView) {
	if next.LeaseEnd == 0 && p.leading.extension != nil {
		p.leading.extension, p.slow.toSkip = nil, 0
	}
	next.extension = p.leading.extension
	if p.view.IsLeader && next.Leader == nil && next.Successor == nil {
		pl.requester.Release()
	}
}

// releaseFormerFollowers runs when a peer's role or leader changes. If a former leader campaigns again, its
// successor may have failed before some followers have heard of it. A campaign for a transfer shows no
// failure.
func (pl *pairLeases) releaseFormerFollowers(p *peer, role raft.StateType) {
	if p.view.IsLeader {
		p.leading.former = pl.requester.FollowersAt(pl.now)
	}
	campaigns := role == raft.StatePreCandidate || role == raft.StateCandidate
	if campaigns && !p.electing() && pl.requester.Binds(p.leading.former, pl.now) {
		pl.requester.Release()
	}
}

// setTime passes the round's time to a peer's raft node, together with the hold of the peer's cover. Nothing
// else may advance the node's clock, or the node could vote while a pair lease relies on it.
//
// A later term alone does not release the vote, because a campaign may fail. A later leader does: a majority
// has voted for it, so the former leader's lease is over. The peer's own vote in a later term releases it
// too: only a transfer permits that vote, and the transfer has deleted the leader's extension.
func (p *peer) setTime(now Instant) {
	p.node.SetTime(uint64(now))
	switch c := &p.contact.cover; {
	case c.Term() == 0:
	case p.term() > c.Term() && (p.node.Raft.Lead != raft.None || p.node.Raft.Vote != raft.None):
		*c = pairlease.Cover{}
	default:
		p.node.ExtendHold(uint64(c.Until()))
	}
}

// followsByPair reports whether the last request for a pair lease counts as a heartbeat of a follower's
// leader.
func (p *peer) followsByPair() bool {
	return p.contact.cover.StandsIn(p.term()) && p.node.Raft.Lead != raft.None
}

// leaderSilence returns the ticks since a follower has heard from its leader, or of it through a pair lease.
func (p *peer) leaderSilence(storeTicks uint64) uint64 {
	silent := p.ticks - p.contact.leaderSeenAt
	if p.followsByPair() {
		return min(silent, storeTicks-p.contact.cover.RenewedAt())
	}
	return silent
}
