package request

import (
	"slices"
	"time"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request/lockwait"
)

// Only clients remove a dead client's lock, and only after an answer has named the lock. A client whose
// deadline is shorter than lockwait.MaxWait never receives that answer. The store does not even notice that
// such a client has left, because its request shares a stream with others. If expired locks were treated like
// all others, they would stay, or would pass to a waiter that has left, which blocks the key for another TTL.
//
// T28: a request that meets an expired lock is answered at once, and the end of an expired lock gives no
// waiter a turn. The store takes the time from the newest timestamp that it knows. A wrong time only changes
// who waits: the primary key still decides whether the transaction is alive (T5).
//
// Clients that have left one lock behind will soon leave the next. So for some time afterwards, the store
// takes that key's lock for no waiter: the waiter whose turn it is must ask again, which shows that its
// client is still there. That costs a round trip, in which a new request may pass the waiter.

const (
	// forgetExpiredAfter is how long the store remembers an expired lock that no request meets.
	forgetExpiredAfter = 5 * time.Second
	// reportExpiredAfter is how long requests must meet an expired lock before the store reports it.
	reportExpiredAfter = 10 * time.Second
	// defaultAskAgainFor is thirty times the usual TTL, so abandoned locks block a key for a thirtieth of the
	// time.
	defaultAskAgainFor = 10 * time.Minute
)

// expiredLocks are the expired locks that requests have met recently. Executor.locks.Max limits their number,
// and also the number of answers, which is the size of all maps expiredLock.answered.
type expiredLocks struct {
	byID    map[lockID]*expiredLock
	answers int
	// abandoned has the stored keys whose waiters must ask again. It has the same limit.
	abandoned map[string]bool
}

// lockID is a lock's stored key and the start timestamp of its transaction.
type lockID struct {
	key   string
	owner uint64
}

type expiredLock struct {
	// answered are the transactions that were answered at once in the present period of lockwait.MaxWait.
	answered map[uint64]bool
	// age is the time since the first request met the lock, and lastMet was the age at the latest request.
	age, lastMet time.Duration
}

// hasExpired reports whether the scheduler's clock has passed a time in milliseconds.
func (x *Executor) hasExpired(expires uint64) bool { return expires < keys.Physical(x.memory.maxTS) }

// meetExpired records that a request has met an expired lock, and reports whether to answer it at once.
//
// Heartbeats extend only the primary lock, so the other locks of a long transaction look expired although it
// is alive. A client that is always answered at once would repeat its request without a pause. So each
// transaction gets this answer only once in a period, and otherwise waits.
func (x *Executor) meetExpired(b *Blocked) (answer bool) {
	id := lockID{string(b.Lock), b.Owner}
	l := x.expired.byID[id]
	if l == nil {
		if len(x.expired.byID) >= x.locks.Max {
			return false
		}
		l = &expiredLock{answered: make(map[uint64]bool)}
		x.expired.byID[id] = l
		x.ageExpired(id, l)
	}
	l.lastMet = l.age
	if l.answered[b.Txn] || x.expired.answers >= x.locks.Max {
		return false
	}
	l.answered[b.Txn] = true
	x.expired.answers++
	return true
}

// ageExpired begins a new period after each lockwait.MaxWait, until requests no longer meet the lock.
func (x *Executor) ageExpired(id lockID, l *expiredLock) {
	x.After(lockwait.MaxWait, func() {
		x.expired.answers -= len(l.answered)
		clear(l.answered)
		l.age += lockwait.MaxWait
		if x.stopped || l.age-l.lastMet >= forgetExpiredAfter {
			delete(x.expired.byID, id)
			return
		}
		x.ageExpired(id, l)
	})
}

// dropWaiters empties the queue of an expired lock that has ended. The waiters are answered at their time
// limit, and the clients that are still there repeat their requests. After an earlier answer, clients would
// repeat their requests just before their deadlines. One of them would get the lock, time out, and abandon
// the lock again.
func (x *Executor) dropWaiters(lock []byte) {
	for _, w := range slices.Clone(x.locks.At(lock)) {
		x.report(w, false)
		x.locks.Remove(w)
		w.Freed = nil
	}
}

// noteAbandoned records that the lock on a key has expired, and has ended without a commit.
func (x *Executor) noteAbandoned(lock []byte) {
	all, key := x.expired.abandoned, string(lock)
	if !all[key] && len(all) < x.locks.Max {
		all[key] = true
		x.After(x.AskAgainFor, func() { delete(all, key) })
	}
}

// ExpiredLockOwner returns the oldest transaction with an expired lock that keeps blocking others, or 0.
func (x *Executor) ExpiredLockOwner() (oldest uint64) {
	for id, l := range x.expired.byID { // order-free: a minimum
		if l.lastMet >= reportExpiredAfter && (oldest == 0 || id.owner < oldest) {
			oldest = id.owner
		}
	}
	return oldest
}
