package machine

import (
	"slices"
	"sync/atomic"

	"github.com/shoal-kv/shoal/kv/raftstore/machine/storemsg"
	"github.com/shoal-kv/shoal/raft"
)

// A pair lease renews the leases of all regions that one store leads and another store follows (R17). Without
// it, each region needs several heartbeats in an election timeout, and a store with thousands of awake
// regions spends more time on heartbeats than on writes.
//
// This file is the side of the leaders, and pair_hold.go that of the followers. An epoch is a period in which
// a store has granted a pair lease without interruption; it is unrelated to a region's epoch. A span is three
// election timeouts, or twelve with rare ticks (rare_ticks.go).
//
// request  A store with many awake peers adds a request to each bundle of heartbeats. It sends a bundle in
//          each heartbeat interval, even if no region has a heartbeat.
// grant    The other store promises that its followers hold their votes, as if each of them had received a
//          heartbeat. The promise covers only the followers that have responded to such a bundle in the same
//          epoch, and each of them only for a span after that response.
// extend   A leader records these responses in an extension of its lease. Readers find the pair leases
//          through the region's view, so a grant renews all regions without a visit to any of them.
// suspend  A transfer, or a change of the members or of the range, suspends a region's lease. That also
//          deletes the extension.
//
// A leader with an extension sends at most one heartbeat in an election timeout (slow_ticks.go).

// pairLeases is the state of a RaftMachine's requests.
type pairLeases struct {
	// wanted is true while this store requests pair leases.
	wanted bool
	// sessions counts the sessions that this store has ended (releaseFollowers).
	sessions uint64
	// grantors are the stores to which leaders have lately sent bundled heartbeats.
	grantors []*grantor
}

// grantor is a store from which this store requests a pair lease.
type grantor struct {
	storeID uint64
	// usedAt is the tick of the last heartbeat for the store, and requestedAt that of the last request.
	usedAt, requestedAt uint64
	// lease is nil while there is none. newest is the time of the newest request that the store has granted.
	lease  *pairLease
	newest Instant
}

// pairLease is the lease of one epoch. The RaftMachine moves its end, and readers on other goroutines load
// it.
type pairLease struct {
	epoch uint64
	span  Instant
	end   atomic.Int64
}

func (l *pairLease) until() Instant { return Instant(l.end.Load()) }

// extension is what the pair leases add to the lease of one leader. It is immutable, and may be nil.
type extension struct {
	followers []coveredFollower
	// needed is the number of followers whose votes form a majority with the leader's.
	needed int
}

// coveredFollower is a follower that holds its vote while a pair lease lasts, but at most until limit.
type coveredFollower struct {
	peerID uint64
	lease  *pairLease
	limit  Instant
	// counts is false if the follower's vote adds nothing to a lease, as for a learner.
	counts bool
}

func (f *coveredFollower) until() Instant { return min(f.limit, f.lease.until()) }

// covers reports whether a majority holds its votes at a time.
func (e *extension) covers(now Instant) bool {
	held := 0
	for _, f := range e.all() {
		if f.counts && now < f.until() {
			held++
		}
	}
	return held > 0 && held >= e.needed
}

// end returns the time until which a majority holds its votes, or 0.
func (e *extension) end() (end Instant) {
	for _, f := range e.all() {
		if until := f.until(); e.covers(until - 1) {
			end = max(end, until)
		}
	}
	return end
}

func (e *extension) all() []coveredFollower {
	if e == nil {
		return nil
	}
	return e.followers
}

// find returns nil for a member that no pair lease covers at a time.
func (e *extension) find(peerID uint64, now Instant) *coveredFollower {
	for i := range e.all() {
		if f := &e.followers[i]; f.peerID == peerID && now < f.until() {
			return f
		}
	}
	return nil
}

// uniqueID returns the nth ID of this start of the store. With high probability, no other start has the same
// ID, even if its boot ID is similar. It is never 0.
func (m *RaftMachine) uniqueID(n uint64) uint64 {
	return (m.cfg.bootID() + n*0x9E3779B97F4A7C15) | 1<<63
}

func (m *RaftMachine) session() uint64 { return m.uniqueID(m.leases.sessions) }

func (s *pairLeases) find(storeID uint64) *grantor {
	for _, g := range s.grantors {
		if g.storeID == storeID {
			return g
		}
	}
	return nil
}

// from returns the present lease from a store, or nil.
func (s *pairLeases) from(storeID uint64) *pairLease {
	if g := s.find(storeID); g != nil {
		return g.lease
	}
	return nil
}

// tickLeases forgets the pair leases that have expired or are no longer needed, and renews the others.
func (m *RaftMachine) tickLeases() {
	s := &m.leases
	many := m.cfg.ManyAwake
	if s.wanted {
		many -= many / 4 // otherwise a single region that hibernates and wakes would end and begin all leases
	}
	s.wanted = m.hasPairLeases() && m.cfg.Bundles && len(m.awake) >= many
	kept := s.grantors[:0]
	for _, g := range s.grantors {
		needed := s.wanted && m.ticks-g.usedAt < rareTimeouts*m.spanTicks()
		if g.lease != nil && (!needed || m.now >= g.lease.until()) {
			g.lease, m.tickAll = nil, true
		}
		if !needed {
			continue
		}
		kept = append(kept, g)
		if m.ticks-g.requestedAt >= uint64(m.cfg.HeartbeatTicks) {
			m.bundleFor(g.storeID)
		}
	}
	s.grantors = kept
}

// addRequest adds the request for a pair lease to a bundle that this round sends.
func (m *RaftMachine) addRequest(storeID uint64, b *storemsg.Bundle) {
	s := &m.leases
	if !s.wanted {
		return
	}
	g := s.find(storeID)
	if g == nil {
		g = &grantor{storeID: storeID}
		s.grantors = append(s.grantors, g)
	}
	if len(b.Heartbeats) > 0 {
		g.usedAt = m.ticks
	}
	g.requestedAt = m.ticks
	b.Request = storemsg.LeaseRequest{Session: m.session(), SentAt: uint64(m.now)}
}

// acceptGrant renews the pair lease from a store. It returns the lease that covers the responses in the
// grant's bundle, or nil. The lease counts from the request, because the grant may have been under way for
// any time. The session shows that this start of the store, with this clock, has sent the request.
func (m *RaftMachine) acceptGrant(storeID uint64, grant storemsg.LeaseGrant) *pairLease {
	g, sentAt := m.leases.find(storeID), Instant(grant.SentAt)
	if g == nil || grant.Session != m.session() || sentAt < g.newest {
		return nil
	}
	if g.lease == nil || g.lease.epoch != grant.Epoch {
		g.lease, m.tickAll = &pairLease{epoch: grant.Epoch, span: Instant(grant.Span)}, true
	}
	g.newest = sentAt
	g.lease.end.Store(int64(sentAt + min(Instant(grant.Hold), m.cfg.LeaseDuration)))
	return g.lease
}

// extendLease records that a pair lease covers the sender of a response, for a span after the heartbeat.
func (p *peer) extendLease(h raft.HeartbeatResponse, lease *pairLease) {
	if p.leaseEnd() == 0 {
		return
	}
	needed, counts := p.node.LeaseQuorum(h)
	isSender := func(f coveredFollower) bool { return f.peerID == h.From }
	others := slices.DeleteFunc(slices.Clone(p.leading.extension.all()), isSender)
	sender := coveredFollower{peerID: h.From, lease: lease, limit: Instant(h.RoundStart) + lease.span, counts: counts}
	p.leading.extension = &extension{followers: append(others, sender), needed: needed}
}

// followerSilence returns the ticks since a leader has heard from a follower, or a pair lease has covered it.
func (m *RaftMachine) followerSilence(p *peer, id uint64) uint64 {
	silent := p.members.silence(id, p.leading.leadsSince, p.ticks)
	for _, f := range p.leading.extension.all() {
		if f.peerID == id {
			return min(silent, uint64(max(m.now-f.until(), 0)/m.cfg.TickInterval))
		}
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
		m.releaseFollowers()
	}
}

// releaseFollowers begins a new session. It is called when a leadership ends without a successor, because
// this store's pair lease requests for its other regions would otherwise keep that region's followers from
// voting until their spans end. A new session makes the other stores begin new epochs, which cover only the
// regions that still send heartbeats.
func (m *RaftMachine) releaseFollowers() { m.leases.sessions++ }

// formerFollowers may hold their votes for a former leader until a time, unless its session has ended.
type formerFollowers struct {
	session uint64
	until   Instant
}

// releaseFormerFollowers runs when a peer's role or leader changes. If a former leader campaigns again, its
// successor may have failed before some followers have heard of it. A campaign for a transfer shows no
// failure.
func (m *RaftMachine) releaseFormerFollowers(p *peer, role raft.StateType) {
	former := &p.leading.former
	if p.view.IsLeader {
		*former = formerFollowers{session: m.session(), until: m.now + rareTimeouts*m.usualSpan()}
	}
	campaigns := role == raft.StatePreCandidate || role == raft.StateCandidate
	if campaigns && !p.electing() && former.session == m.session() && m.now < former.until {
		m.releaseFollowers()
	}
}
