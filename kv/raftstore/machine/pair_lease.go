package machine

import (
	"github.com/shoal-kv/shoal/kv/raftstore/machine/pairlease"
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

// tickPairLeases renews the pair leases. It reports whether one has changed, so that no peer may skip the
// tick.
func (m *RaftMachine) tickPairLeases() (changed bool) {
	due, leasesChanged := m.leases.Tick(m.now, m.ticks)
	for _, storeID := range due {
		m.bundleFor(storeID)
	}
	holdsChanged := m.holds.Tick(m.now, m.ticks)
	return leasesChanged || holdsChanged
}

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
func (m *RaftMachine) followerSilence(p *peer, id uint64) uint64 {
	silent := p.members.silence(id, p.leading.leadsSince, p.ticks)
	if until := p.leading.extension.HeldUntil(id); until > 0 {
		return min(silent, uint64(max(m.now-until, 0)/m.cfg.TickInterval))
	}
	return silent
}

// showExtension adds a peer's extension to its next view, unless the lease is suspended. In that case it
// deletes the extension, which must not count again after the suspension: it may count a voter that does not
// know of a cancelled transfer, or that is no longer a member.
func (m *RaftMachine) showExtension(p *peer, next *RegionView) {
	if next.LeaseEnd == 0 && p.leading.extension != nil {
		p.leading.extension, p.slow.toSkip = nil, 0
	}
	next.extension = p.leading.extension
	if p.view.IsLeader && next.Leader == nil && next.Successor == nil {
		m.leases.Release()
	}
}

// releaseFormerFollowers runs when a peer's role or leader changes. If a former leader campaigns again, its
// successor may have failed before some followers have heard of it. A campaign for a transfer shows no
// failure.
func (m *RaftMachine) releaseFormerFollowers(p *peer, role raft.StateType) {
	if p.view.IsLeader {
		p.leading.former = m.leases.FollowersAt(m.now)
	}
	campaigns := role == raft.StatePreCandidate || role == raft.StateCandidate
	if campaigns && !p.electing() && m.leases.Binds(p.leading.former, m.now) {
		m.leases.Release()
	}
}

// setTime passes the round's time to a peer's raft node, together with the hold of the peer's cover. Nothing
// else may advance the node's clock, or the node could vote while a pair lease relies on it.
//
// A later term alone does not release the vote, because a campaign may fail. A later leader does: a majority
// has voted for it, so the former leader's lease is over. The peer's own vote in a later term releases it
// too: only a transfer permits that vote, and the transfer has deleted the leader's extension.
func (m *RaftMachine) setTime(p *peer) {
	p.node.SetTime(uint64(m.now))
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
func (m *RaftMachine) leaderSilence(p *peer) uint64 {
	silent := p.ticks - p.contact.leaderSeenAt
	if p.followsByPair() {
		return min(silent, m.ticks-p.contact.cover.RenewedAt())
	}
	return silent
}
