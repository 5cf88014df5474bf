package sim

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/sim/isolation"
	"github.com/shoal-kv/shoal/sim/world"
)

// In some runs the clients use transactions. They follow the public client's rules for locks, timestamps and
// unknown outcomes, because the stores' guarantees depend on them.
//
//	txn.go           what the transactions of a run have in common, and the threads that perform them
//	txn_client.go    what the clients do: transfers, appends, changes of any keys, and large transactions
//	txn_read.go      reads from a snapshot
//	txn_lock.go      locks before the commit (pessimistic transactions)
//	txn_careless.go  clients that give up, lose answers, and lock with old timestamps
//	txn_prewrite.go  the first phase of a commit, and commits without a second one
//	txn_commit.go    the second phase, and the end of transactions that fail
//	txn_resolve.go   locks of other transactions
//	txn_future.go    clients whose clocks are ahead
//	txn_load.go      bulk loads
//	txn_gc.go        the deletion of old versions
//	txn_sweep.go     gc by the schedulers
//	own_client.go    serializable transactions of Shoal's own client, which runs in own_env.go
//	own_rush.go      its concurrent transactions on one key, and own_queue.go their waits in the key's queues
//	txn_judge.go     the end of a run

// transactions is the common state of a run's transactions.
type transactions struct {
	c       *Cluster
	history *isolation.History
	// outcomes has the outcomes of transactions that clients have learned from stores: the commit timestamp, or
	// 0 for a rollback. Real clients rely on the fact that an outcome never changes.
	outcomes map[txnID]uint64
	// issued has all timestamps that clients have received.
	issued []uint64
	// ahead has the start timestamps that are from wrong clocks.
	ahead map[uint64]bool
	// sums has the additions to each key that gets them.
	sums map[string]*sum
	// numbers counts the numbers that were appended to lists.
	numbers int
	// taken has the transactions that have drawn a number from a counter, by number. They are identified by
	// their start timestamps.
	taken map[taking]uint64
	// committed has all versions that stores have written, and unchecked those that the watcher has not
	// resolved. overlapped are the versions whose records also have the rollback of another transaction.
	committed, overlapped map[version]bool
	unchecked             []version
	// watcher is nil in a run without change feeds.
	watcher *watcher
	// rawWatcher is nil unless the run also has keyspaces.
	rawWatcher *watcher
	// closed is a timestamp above those of all transactions, once they are over.
	closed uint64
	// resting is set once the safe points no longer move.
	resting bool
	// echoes is the probability that a write arrives twice.
	echoes float64
	// backup is the client that resolves locks like a backup, or nil before its first run.
	backup *client
	promises
}

// txnID identifies a transaction.
type txnID struct {
	space keyspace.Space
	start uint64
}

func newTransactions(c *Cluster) *transactions {
	return &transactions{
		c: c, history: isolation.New(), outcomes: make(map[txnID]uint64), taken: make(map[taking]uint64), echoes: 0.02,
		committed: make(map[version]bool), overlapped: make(map[version]bool), ahead: make(map[uint64]bool),
		sums: make(map[string]*sum), promises: promises{seen: make(map[string]struct{})},
	}
}

// version is a committed change of a key.
type version struct {
	key       string
	start, ts uint64
}

// wrote records a version for the watcher, if there is one.
func (x *transactions) wrote(v version, w *keys.Write) {
	if x.watcher == nil || w.Kind != keys.KindPut && w.Kind != keys.KindDelete {
		return
	}
	if !x.committed[v] {
		x.committed[v] = true
		x.unchecked = append(x.unchecked, v)
	}
	if w.OverlappedRollback {
		x.overlapped[v] = true
	}
}

// taking is a number from the counter of a key.
type taking struct {
	key    string
	number int
}

// took records the number that a committed transaction has drawn from a counter.
func (x *transactions) took(start uint64, key string, number int) {
	at := taking{key, number}
	if other, is := x.taken[at]; is {
		x.c.violate("two transactions have taken the number %d from %s, those that began at %s and at %s", number, key,
			stamp(other), stamp(start))
	}
	x.taken[at] = start
}

// appended returns a list with one more element, which no other list has.
func (x *transactions) appended(list string) string {
	x.numbers++
	if list == "" {
		return strconv.Itoa(x.numbers)
	}
	return fmt.Sprintf("%s,%d", list, x.numbers)
}

// recorder returns a function that receives the commit records which a store writes and deletes during one
// run of its process. Another store may still apply older ones, and so may this store after its next start.
func (x *transactions) recorder() func(key, value []byte) {
	refusals := make(map[string]bool)
	return func(key, value []byte) { x.record(refusals, key, value) }
}

// record adds a commit record that a store writes to the history, and checks the records that it deletes.
// refusals are the stored keys of rollback records that must reject late requests until their transaction is
// below the safe point.
func (x *transactions) record(refusals map[string]bool, key, value []byte) {
	encoded, ts, err := keys.SplitVersion(key)
	x.c.must(err)
	user, err := keys.DecodeKey(encoded)
	x.c.must(err)
	if value == nil {
		if refusals[string(key)] && ts >= x.history.SafePoint() {
			x.c.violate("a store forgets that the transaction that began at %s is rolled back on %s", stamp(ts), user)
		}
		return
	}
	w, err := keys.DecodeWrite(value)
	x.c.must(err)
	if w.Protected {
		refusals[string(key)] = true
	}
	x.wrote(version{string(user), w.StartTS, ts}, &w)
	if w.Kind != keys.KindRollback {
		x.checkIssued(version{string(user), w.StartTS, ts})
	}
	if (w.Kind == keys.KindPut || w.Kind == keys.KindDelete) && !isLoaded(string(user)) {
		if closed := x.commit(key, encoded, ts); closed > 0 {
			x.c.violate("%s changes at %s, after %s was closed", user, stamp(ts), stamp(closed))
		}
	}
	commit := ts
	if w.Kind == keys.KindRollback {
		commit = 0
	}
	if what := x.history.Record(string(user), w.StartTS, commit); what != "" {
		x.c.violate("%s", what)
	}
}

// learned records what a client has learned about a transaction's outcome.
func (x *transactions) learned(l *kvrpcpb.LockInfo, commit uint64) {
	start := l.LockVersion
	id := txnID{keyspace.SpaceOf(l.PrimaryLock, x.c.cfg.Keyspaces), start}
	if was, known := x.outcomes[id]; known && was != commit && start >= x.history.SafePoint() {
		x.c.violate("the transaction that began at %s is said to be committed at %s, and was said to be at %s (0: rolled back)",
			stamp(start), stamp(commit), stamp(was))
	}
	x.outcomes[id] = commit
}

// stored returns a key in the form that the stores and the regions' boundaries contain.
func (c *Cluster) stored(key []byte) []byte {
	if !c.cfg.Txn && !c.cfg.Keyspaces || len(key) == 0 {
		return key
	}
	return keys.EncodeBytes(nil, key)
}

// storedKeys returns the clients' keys in a region in their stored form, in order.
func (c *Cluster) storedKeys(r *metapb.Region) [][]byte {
	var found [][]byte
	for _, k := range c.spaces {
		for _, key := range k.between(nil, nil) {
			if key = c.stored(key); region.Contains(r, key) {
				found = append(found, key)
			}
		}
	}
	slices.SortFunc(found, bytes.Compare)
	return found
}

// thread is a program in a client's process. It sends one request after the other until its deadline.
type thread struct {
	*world.Program
	cl       *client
	deadline world.Time
	// careless is set while the thread performs a careless transaction.
	careless bool
}

// spawn starts a thread. It runs at once until it first waits.
func (cl *client) spawn(timeout time.Duration, body func(*thread)) {
	deadline := cl.c.w.Now() + world.Time(timeout)
	cl.c.w.Run(func(p *world.Program) { body(&thread{Program: p, cl: cl, deadline: deadline}) })
}

// within returns the thread with an earlier deadline.
func (t *thread) within(d time.Duration) *thread {
	return &thread{Program: t.Program, cl: t.cl, deadline: min(t.deadline, t.cl.c.w.Now()+world.Time(d))}
}

// sleep returns false if the deadline would pass.
func (t *thread) sleep(d time.Duration) bool {
	if t.cl.c.w.Now()+world.Time(d) > t.deadline {
		return false
	}
	t.Await(func(end func()) { t.cl.p.After(d, end) })
	return true
}

// backoff is the delay before the n-th repetition.
func backoff(n int) time.Duration { return min(2*time.Millisecond<<min(n, 16), 500*time.Millisecond) }

// timestamp returns a new timestamp, or 0 if no scheduler answers in time.
func (t *thread) timestamp() (ts uint64) {
	for ts == 0 && t.cl.c.w.Now() < t.deadline {
		t.Await(func(end func()) {
			t.cl.c.sched.timestamps(t.cl.p, 1, func(_, last uint64) { ts = last; end() })
		})
	}
	if ts > 0 {
		t.cl.stamp, t.cl.stampAt = ts, t.cl.c.w.Now()
		if all := t.cl.c.txns; all != nil {
			all.issued = append(all.issued, ts)
		}
	}
	return ts
}

// oldStamp is the age of the timestamp that a client still takes for the present time.
const oldStamp = 500 * time.Millisecond

// now returns a timestamp that is not much older than the present time, or 0.
func (t *thread) now() uint64 {
	if t.cl.stamp > 0 && t.cl.c.w.Now()-t.cl.stampAt < world.Time(oldStamp) {
		return t.cl.stamp
	}
	return t.timestamp()
}

// unexpected reports an answer that real clients take for a fault of the store.
func (t *thread) unexpected(what string, answer fmt.Stringer) {
	t.cl.c.violate("client %d: unexpected answer to a %s: %s", t.cl.id, what, answer)
}
