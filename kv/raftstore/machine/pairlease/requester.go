package pairlease

import (
	"slices"
	"sync/atomic"

	"github.com/shoal-kv/shoal/kv/raftstore/machine/boottime"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/storemsg"
)

// Requester is the side of a worker's leaders.
type Requester struct {
	cfg Config
	// sessions counts the sessions that have ended (Release).
	sessions uint64
	// stores are those to which leaders have lately sent heartbeats.
	stores []*askedStore
	// longest is the greatest duration that a follower may have granted.
	longest boottime.Instant
	// changed is true if a lease has begun or ended since the last tick.
	changed bool
}

// askedStore is a store from which leases are requested.
type askedStore struct {
	id uint64
	// usedAt is the tick of the last heartbeat for the store, and requestedAt that of the last request.
	usedAt, requestedAt uint64
	// leases has the last lease from each of the store's workers.
	leases []*Lease
}

// Lease is the lease of one generation. The Requester moves its end, and readers on other goroutines load it.
type Lease struct {
	worker, generation uint64
	duration           boottime.Instant
	end                atomic.Int64
	// newest is the time of the newest request that was granted. ended is true if no grant renews the lease
	// again. Readers use neither.
	newest boottime.Instant
	ended  bool
}

func (l *Lease) until() boottime.Instant { return boottime.Instant(l.end.Load()) }

// NewRequester returns a Requester without leases.
func NewRequester(cfg Config) *Requester { return &Requester{cfg: cfg, longest: cfg.Duration} }

func (r *Requester) session() uint64 { return r.cfg.uniqueID(r.sessions) }

func (r *Requester) find(storeID uint64) *askedStore {
	for _, s := range r.stores {
		if s.id == storeID {
			return s
		}
	}
	return nil
}

// HasLeaseFrom reports whether any worker of a store grants a lease at present.
func (r *Requester) HasLeaseFrom(storeID uint64) bool {
	s := r.find(storeID)
	return s != nil && slices.ContainsFunc(s.leases, func(l *Lease) bool { return !l.ended })
}

// Tick ends the leases that have expired or are no longer needed. It returns the stores whose requests are
// due, and whether a lease has begun or ended since the last tick.
func (r *Requester) Tick(now boottime.Instant, tick uint64) (due []uint64, changed bool) {
	kept := r.stores[:0]
	for _, s := range r.stores {
		needed := tick-s.usedAt < r.cfg.UnusedTicks
		for _, l := range s.leases {
			if !l.ended && (!needed || now >= l.until()) {
				l.ended, r.changed = true, true
			}
		}
		if !needed {
			continue
		}
		kept = append(kept, s)
		if tick-s.requestedAt >= r.cfg.RequestTicks {
			due = append(due, s.id)
		}
	}
	r.stores = kept
	changed, r.changed = r.changed, false
	return due, changed
}

// Request returns the request for a bundle that is sent to a store now.
func (r *Requester) Request(storeID uint64, hasHeartbeats bool, now boottime.Instant, tick uint64,
) storemsg.LeaseRequest {
	s := r.find(storeID)
	if s == nil {
		s = &askedStore{id: storeID}
		r.stores = append(r.stores, s)
	}
	if hasHeartbeats {
		s.usedAt = tick
	}
	s.requestedAt = tick
	return storemsg.LeaseRequest{Session: r.session(), SentAt: uint64(now)}
}

// Accept renews the lease from a party, for at most maxLease. It returns the lease that covers the responses
// in the grant's bundle, or nil. The lease counts from the request, because the grant may have been under way
// for any time. The session shows that this worker, with this clock, has sent the request.
func (r *Requester) Accept(from Party, grant storemsg.LeaseGrant, maxLease boottime.Instant) *Lease {
	s, sentAt := r.find(from.StoreID), boottime.Instant(grant.SentAt)
	if s == nil || grant.Session != r.session() {
		return nil
	}
	l := s.leaseOf(from.Worker)
	if l != nil && sentAt < l.newest {
		return nil
	}
	if l == nil || l.ended || l.generation != grant.Generation {
		l = &Lease{worker: from.Worker, generation: grant.Generation, duration: boottime.Instant(grant.Duration)}
		s.replace(l)
		r.longest, r.changed = max(r.longest, l.duration), true
	}
	l.newest = sentAt
	l.end.Store(int64(sentAt + min(boottime.Instant(grant.Hold), maxLease)))
	return l
}

func (s *askedStore) leaseOf(worker uint64) *Lease {
	for _, l := range s.leases {
		if l.worker == worker {
			return l
		}
	}
	return nil
}

// replace ends the lease from a worker, and adds its next one.
func (s *askedStore) replace(next *Lease) {
	if old := s.leaseOf(next.worker); old != nil {
		old.ended = true
		s.leases = slices.DeleteFunc(s.leases, func(l *Lease) bool { return l == old })
	}
	s.leases = append(s.leases, next)
}

// Release begins a new session. Call it when a leadership ends without a successor, because the requests for
// the worker's other regions would otherwise keep that region's followers from voting until their covers end.
// A new session makes the other stores begin new generations, which cover only the regions that still send
// heartbeats.
func (r *Requester) Release() { r.sessions++ }

// Followers are the followers of a leadership that has ended. The zero value has none.
type Followers struct {
	session uint64
	until   boottime.Instant
}

// FollowersAt returns the followers of a leadership that ends now.
func (r *Requester) FollowersAt(now boottime.Instant) Followers {
	return Followers{session: r.session(), until: now + r.longest}
}

// Binds reports whether the requests may still keep these followers from voting.
func (r *Requester) Binds(f Followers, now boottime.Instant) bool {
	return f.session == r.session() && now < f.until
}
