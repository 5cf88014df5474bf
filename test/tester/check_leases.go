package tester

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/shoal-kv/shoal/internal/timestamp"
)

// lifetimes has the earliest timestamps at which the cluster may delete keys.
type lifetimes struct {
	// leases are by ID, unlocks by token, and values by a value with a TTL or a lease.
	leases  map[string]uint64
	unlocks map[uint64]uint64
	values  map[Value]func(start uint64) uint64
	// contenders has the leases that may have taken their lock.
	contenders map[string]Key
	// tidy has the leases of the clients in sdk/. Such a client releases a lock that it has taken after its
	// caller has given up. tokens has the tokens that callers have received.
	tidy   map[string]bool
	tokens map[Change]bool
}

func lifetimesOf(records []*Record) lifetimes {
	l := lifetimes{
		leases: map[string]uint64{}, unlocks: map[uint64]uint64{}, values: map[Value]func(uint64) uint64{},
		contenders: map[string]Key{}, tidy: map[string]bool{}, tokens: map[Change]bool{},
	}
	for _, r := range records {
		switch r.Op {
		case "lease":
			l.leases[r.Lease] = after(r.After, r.TTL)
		case "revoke":
			l.leases[r.Lease] = min(l.leases[r.Lease], r.After)
		case "unlock":
			l.unlocks[r.Commit] = cmp.Or(l.unlocks[r.Commit], r.After)
		case "lock": // the end of the lease may be reported instead of an unknown outcome
			l.tidy[r.Lease], l.tokens[Change{r.Key, Value(r.Lease), r.Commit}] = isSDK(r.Client), true
			if r.Kind == succeeded || r.isOpen() || r.Kind == leaseEnded || l.tidy[r.Lease] {
				l.contenders[r.Lease] = r.Key
			}
		}
		for _, w := range r.Writes {
			if w.Lease != "" {
				l.values[w.Value] = func(uint64) uint64 { return l.leases[w.Lease] }
			} else if w.TTL != 0 {
				l.values[w.Value] = func(start uint64) uint64 { return after(cmp.Or(r.Snapshot, start), w.TTL) }
			}
		}
	}
	return l
}

// after returns the first timestamp of the millisecond at which a TTL ends.
func after(ts uint64, ttl Micros) uint64 {
	return timestamp.Compose(timestamp.Physical(ts)+ttl.Duration().Milliseconds(), 0)
}

// checkLeases marks the commits that take a free lock, release a lock, or delete expired keys as optional.
// Any other commit needs a call, so a second holder and an early expiry are found there. It also checks that
// each token is the timestamp of its commit.
func checkLeases(records []*Record, commits []*commit) error {
	l := lifetimesOf(records)
	starts, holders := map[Change]uint64{}, map[uint64][]Value{}
	for _, c := range commits {
		c.optional = true
		for i, change := range c.Changes {
			if change.Key.isLock() {
				holders[c.At] = append(holders[c.At], change.Value)
			} else if l.values[change.Value] != nil {
				starts[change] = c.Start
			}
			c.optional = c.optional && l.allows(change, c.before[i], starts[c.before[i]])
		}
	}
	for _, r := range records {
		if r.Op == "lock" && r.Kind == succeeded && !slices.Contains(holders[r.Commit], Value(r.Lease)) {
			return fmt.Errorf("%s has the token %d, at which lease %s has not written the lock", r, r.Commit, r.Lease)
		}
	}
	return nil
}

// allows reports whether leases explain a change. start is the start of the transaction that has written old.
func (l lifetimes) allows(change, old Change, start uint64) bool {
	switch {
	case !change.Key.isLock():
		earliest := l.values[old.Value]
		return change.Value == "" && earliest != nil && change.Commit >= earliest(start)
	case change.Value != "":
		return l.contenders[string(change.Value)] == change.Key && (old.Value == "" || old.Value == change.Value)
	case l.tidy[string(old.Value)] && !l.tokens[old]:
		return true
	}
	unlocked, ok := l.unlocks[old.Commit]
	return old.Value != "" && (ok && change.Commit > unlocked || change.Commit >= l.leases[string(old.Value)])
}
