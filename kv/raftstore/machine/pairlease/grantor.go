package pairlease

import (
	"github.com/shoal-kv/shoal/kv/raftstore/machine/boottime"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/storemsg"
	"github.com/shoal-kv/shoal/raft"
)

// Grantor is the side of a worker's followers. It has a Hold for each party that requests a lease.
//
// A hold that has expired is never renewed, because a follower may have voted meanwhile. The next request
// begins a new generation instead, in which each region must first exchange a heartbeat. A restart begins new
// generations too, and the hold that every new raft node keeps outlasts the former ones. So nothing here
// needs the disk.
type Grantor struct {
	cfg Config
	// holds are those that requests may still renew. generations counts all holds since the start.
	holds       map[Party]*Hold
	generations uint64
	// changed is true if a hold has ended since the last tick.
	changed bool
}

// Hold is the time for which followers hold their votes for the leaders of one party, in one generation.
type Hold struct {
	generation, session uint64
	until, duration     boottime.Instant
	// renewedAt is the tick of the last request. ended is true if no request renews the hold again.
	renewedAt uint64
	ended     bool
}

func (h *Hold) hasExpired(now boottime.Instant) bool { return now >= h.until }

// NewGrantor returns a Grantor without holds.
func NewGrantor(cfg Config) *Grantor { return &Grantor{cfg: cfg, holds: make(map[Party]*Hold)} }

// Grant renews the hold for a party.
func (g *Grantor) Grant(to Party, request storemsg.LeaseRequest, now boottime.Instant, tick uint64,
) (*Hold, storemsg.LeaseGrant) {
	h := g.holds[to]
	if h == nil || h.hasExpired(now) || h.session != request.Session {
		g.end(to)
		g.generations++
		h = &Hold{generation: g.cfg.uniqueID(g.generations), session: request.Session, duration: g.cfg.Duration}
		g.holds[to] = h
	}
	h.until, h.renewedAt = now+g.cfg.Hold, tick
	return h, storemsg.LeaseGrant{
		LeaseRequest: request, Generation: h.generation,
		Hold: raft.ReliableHold(uint64(g.cfg.Hold)), Duration: raft.ReliableHold(uint64(h.duration)),
	}
}

// HasHold reports whether a request of a party would renew or replace a hold.
func (g *Grantor) HasHold(to Party) bool { return g.holds[to] != nil }

// end ends the generation for a party. Its followers still hold their votes for the time that was granted.
func (g *Grantor) end(to Party) {
	if h := g.holds[to]; h != nil {
		h.ended, g.changed = true, true
		delete(g.holds, to)
	}
}

// EndAll must precede the replacement of a peer's raft node, which forgets its promises as in a restart.
func (g *Grantor) EndAll() {
	for to := range g.holds { // order-free: each hold ends by itself
		g.end(to)
	}
}

// Tick ends the holds that have expired. It reports whether a hold has ended since the last tick, or the
// request for one has just become overdue.
func (g *Grantor) Tick(now boottime.Instant, tick uint64) (changed bool) {
	for to, h := range g.holds { // order-free: each hold ends by itself
		switch {
		case h.hasExpired(now):
			g.end(to)
		case tick-h.renewedAt == g.cfg.OverdueTicks:
			g.changed = true
		}
	}
	changed, g.changed = g.changed, false
	return changed
}

// Renews reports whether the requests for a cover's hold arrive, and can stand in for the follower's
// heartbeats until next.
func (g *Grantor) Renews(c Cover, tick uint64, next boottime.Instant) bool {
	isRenewed := c.hold != nil && !c.hold.ended && tick-c.hold.renewedAt < g.cfg.OverdueTicks
	return isRenewed && next+g.cfg.Hold <= c.limit
}

// Cover binds a follower's vote to a hold, at most until limit. The zero value binds nothing.
type Cover struct {
	hold  *Hold
	limit boottime.Instant
	term  uint64
}

// Cover returns the cover of a follower that responds now to a heartbeat of a term.
func (h *Hold) Cover(term uint64, now boottime.Instant) Cover {
	return Cover{hold: h, limit: now + h.duration, term: term}
}

// Term returns the term of the leader for which the vote is held, or 0 for the zero value.
func (c Cover) Term() uint64 { return c.term }

// Until returns the time until which the vote is held. c must not be the zero value.
func (c Cover) Until() boottime.Instant { return min(c.limit, c.hold.until) }

// RenewedAt returns the tick of the last request. c must not be the zero value.
func (c Cover) RenewedAt() uint64 { return c.hold.renewedAt }

// StandsIn reports whether the last request counts as a heartbeat of the leader of a term.
func (c Cover) StandsIn(term uint64) bool {
	return c.hold != nil && c.hold.until <= c.limit && c.term == term
}
