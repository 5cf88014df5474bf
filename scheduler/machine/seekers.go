package machine

import (
	"slices"
	"time"

	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
)

// A store that finds no leader asks all schedulers for one (registration.Seeker). These requests reveal two
// faults: the schedulers have founded a new cluster in place of the store's, or no store reaches the leader.

const (
	// maxRefused and maxAddress limit the records of refused stores, which any client can cause.
	maxRefused, maxAddress = 64, 300
	// refusedFor is how long a refused store is remembered. A cluster without stores remembers it for
	// refusedForWhileEmpty, because Kubernetes restarts a store that exits only every five minutes.
	refusedFor, refusedForWhileEmpty = time.Minute, 10 * time.Minute
)

// RefusedStore is a store of another cluster, with the time of its last request.
type RefusedStore struct {
	registration.Seeker
	at time.Time
}

// NoteRefused records the request of a store that belongs to another cluster.
func (t *Term) NoteRefused(store registration.Seeker, at Now) {
	if len(store.StatusAddress) > maxAddress {
		store.StatusAddress = ""
	}
	t.refused = t.RefusedStores(at)
	i := slices.IndexFunc(t.refused, func(r RefusedStore) bool {
		return r.ClusterID == store.ClusterID && r.StoreID == store.StoreID
	})
	switch {
	case i >= 0:
		t.refused[i] = RefusedStore{store, at.Now}
	case len(t.refused) < maxRefused:
		t.refused = append(t.refused, RefusedStore{store, at.Now})
	}
}

// RefusedStores returns the stores of other clusters that have asked lately.
func (t *Term) RefusedStores(at Now) []RefusedStore {
	keep := refusedFor
	if !t.Bootstrapped() {
		keep = refusedForWhileEmpty
	}
	return slices.DeleteFunc(slices.Clone(t.refused), func(r RefusedStore) bool { return at.Now.Sub(r.at) > keep })
}

const (
	// SoughtFor is how long a scheduler reports that a store has asked it for the leader. A store whose
	// requests to the leader time out asks more often than that.
	SoughtFor = 10 * time.Second
	// unreachedAfter is a little more than the longest interval of store heartbeats.
	unreachedAfter = 11 * time.Second
	// resignAfter is the time in which a store that has reached another scheduler would reach the leader too.
	resignAfter = 3 * time.Second
)

// Unreached reports whether all stores have missed a heartbeat.
func (t *Term) Unreached(at Now) bool {
	return t.Bootstrapped() && !slices.ContainsFunc(t.Cluster.Stores(), func(s *cluster.Store) bool {
		return s.Silence(at.Now) < unreachedAfter
	})
}

// Resignation decides when a leader that no store reaches resigns. If the stores reach no other scheduler
// either, it stays: an election would only interrupt the clients' timestamps.
type Resignation struct{ since time.Time }

// Successor returns the member that should lead instead, or 0. others are the other schedulers while the term
// is Unreached, and none otherwise. Call it at least once per second.
func (r *Resignation) Successor(others []api.MemberHealth, now time.Time) uint64 {
	i := slices.IndexFunc(others, func(m api.MemberHealth) bool { return m.Sought })
	switch {
	case i < 0:
		r.since = time.Time{}
	case r.since.IsZero():
		r.since = now
	case now.Sub(r.since) >= resignAfter:
		r.since = time.Time{}
		return others[i].ID
	}
	return 0
}
