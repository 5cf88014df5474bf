// Package isolation (internal) records the transactions of clients, and checks that each of them was isolated
// from all others.
//
// A transaction reads what was committed at its start, and its own changes appear atomically, or never. The
// times of both are timestamps of the scheduler. The client reports what it requested and what it saw. The
// stores' records show which transactions were committed, and when: a client may never learn that. From
// these, Check (check.go) computes what every read must have returned, and compares.
//
// Another check needs no timestamps, so that one mistake does not affect both (lists.go): some keys contain
// lists to which transactions append, and each list that a transaction reads shows what was appended before.
package isolation

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/shoal-kv/shoal/internal/timestamp"
)

// Newest is the timestamp of a read that requests the newest value.
const Newest = math.MaxUint64

// Txn is one transaction, as its client saw it.
type Txn struct {
	h      *History
	client int
	// start and commit are 0 while they are unknown.
	start, commit uint64
	// until is 0 unless the transaction has read without a timestamp, between start and until.
	until uint64
	// begin and end are stamps from one counter, so they have the order of the events. end is 0 if the client
	// never learned the outcome.
	begin, end int64
	outcome    outcome
	// locks is set if the transaction locks keys before it changes them.
	locks bool
	// past is set if the transaction reads as of a time before its beginning.
	past bool
	// serializable is set if the transaction claims more than snapshot isolation (serial.go).
	serializable bool
	// ahead is set if the transaction takes its timestamps from a clock that is ahead.
	ahead  bool
	reads  []read
	writes []Write
	// byKey has the first write of each key. It saves a search, because a transaction may have very many writes.
	byKey map[string]*Write
}

type outcome uint8

const (
	// open: the client does not know the outcome.
	open outcome = iota
	committed
	aborted
)

// read is a value that a transaction saw, as of a timestamp. An empty value means that the key did not exist.
type read struct {
	key, value string
	at         uint64
	// unlocked is set if the transaction has released the lock with which it read the key.
	unlocked bool
}

// Write is a change of one key.
type Write struct {
	Key string
	// Value is empty if the key is deleted, or only locked.
	Value string
	// Earlier are the values that the transaction itself has replaced. No other transaction may see them.
	Earlier []string
	// Lock is set if the key is locked and not changed, and Insert if it must have had no value before.
	Lock, Insert bool
	// Since is the timestamp since which no other transaction may have committed a change of the key.
	Since uint64
}

// History has the transactions of a run, in the order of their beginnings, and the commit records of its
// stores.
type History struct {
	stamp int64
	txns  []*Txn
	// byStart has the transactions with each start. Those of different keyspaces may have the same.
	byStart map[uint64][]*Txn
	records map[string]*records
	// collected is the safe point below which records may have been deleted.
	collected uint64
}

// New returns an empty history.
func New() *History {
	return &History{byStart: make(map[uint64][]*Txn), records: make(map[string]*records)}
}

// Len returns the number of transactions.
func (h *History) Len() int { return len(h.txns) }

func (h *History) next() int64 {
	h.stamp++
	return h.stamp
}

// Begin begins a transaction, before its client requests a timestamp.
func (h *History) Begin(client int) *Txn {
	t := &Txn{h: h, client: client, begin: h.next()}
	h.txns = append(h.txns, t)
	return t
}

// Started sets the timestamp at which the transaction reads.
func (t *Txn) Started(ts uint64) {
	t.start = ts
	t.h.byStart[ts] = append(t.h.byStart[ts], t)
}

// Saw records a value that was read as of a timestamp.
func (t *Txn) Saw(key, value string, at uint64) {
	t.reads = append(t.reads, read{key: key, value: value, at: at})
}

// Locks records that the transaction locks keys before it changes them. What it reads of them is newer than
// its start.
func (t *Txn) Locks() { t.locks = true }

// Past records that the transaction reads as of a time before its beginning.
func (t *Txn) Past() { t.past = true }

// Until records that the transaction has read without a timestamp. Its reads must show one snapshot, from its
// start up to ts.
func (t *Txn) Until(ts uint64) { t.until = ts }

// Ahead records that the transaction has a wrong clock, so that later transactions may miss its changes.
func (t *Txn) Ahead() { t.ahead = true }

// Unlocked records that the transaction has released its locks, so others may change what it has read.
func (t *Txn) Unlocked() {
	for i := range t.reads {
		t.reads[i].unlocked = true
	}
}

// Writes sets the transaction's changes, before its client sends the first of them.
func (t *Txn) Writes(changes []Write) {
	t.writes, t.byKey = changes, make(map[string]*Write, len(changes))
	for i := range slices.Backward(changes) {
		t.byKey[changes[i].Key] = &changes[i]
	}
}

// Committed ends the transaction: its client was told that it is committed. commit is 0 if it has only read.
func (t *Txn) Committed(commit uint64) { t.outcome, t.commit, t.end = committed, commit, t.h.next() }

// Aborted ends the transaction: none of its changes may ever appear.
func (t *Txn) Aborted() { t.outcome, t.end = aborted, t.h.next() }

// Open reports whether the client does not know the outcome.
func (t *Txn) Open() bool { return t.outcome == open }

// String describes the transaction.
func (t *Txn) String() string {
	var b strings.Builder
	state := [...]string{"open", "committed", "aborted"}[t.outcome]
	fmt.Fprintf(&b, "%s transaction of client %d, from %s to %s", state, t.client, stamp(t.start), stamp(t.commit))
	for _, r := range t.reads {
		fmt.Fprintf(&b, ", %s was %.60q", r.key, r.value)
		if r.at != t.start {
			fmt.Fprintf(&b, " at %s", stamp(r.at))
		}
	}
	for _, w := range t.writes {
		switch {
		case w.Lock:
			fmt.Fprintf(&b, ", locks %s", w.Key)
		case w.Insert:
			fmt.Fprintf(&b, ", inserts %s %.60q", w.Key, w.Value)
		default:
			fmt.Fprintf(&b, ", makes %s %.60q", w.Key, w.Value)
		}
	}
	return b.String()
}

func stamp(ts uint64) string {
	switch ts {
	case 0:
		return "?"
	case Newest:
		return "the newest"
	}
	return fmt.Sprintf("%d.%d", timestamp.Physical(ts), timestamp.Logical(ts))
}

// records are the commit records of one key.
type records struct {
	// versions are in the order in which they were first seen. sorted is set when they are ordered by time.
	versions []version
	sorted   bool
	// at has the transaction that was committed at a timestamp. ends has the outcome of each transaction.
	at, ends map[uint64]uint64
}

// version is a commit record: a transaction, and its commit timestamp.
type version struct{ start, commit uint64 }

func (h *History) of(key string) *records {
	r := h.records[key]
	if r == nil {
		r = &records{at: make(map[uint64]uint64), ends: make(map[uint64]uint64)}
		h.records[key] = r
	}
	return r
}

// Collected records that records of transactions that began below a safe point may have been deleted. What
// stores write later about these transactions may contradict what they wrote before.
func (h *History) Collected(safePoint uint64) { h.collected = max(h.collected, safePoint) }

// SafePoint returns the highest safe point so far.
func (h *History) SafePoint() uint64 { return h.collected }

// Record records that a store has a record of a transaction on a key: a commit, or, with commit 0, a
// rollback. It returns a contradiction to the records so far, or an empty string. Every replica may report
// each record.
func (h *History) Record(key string, start, commit uint64) string {
	r := h.of(key)
	if was, known := r.ends[start]; known && was != commit && start >= h.collected {
		return fmt.Sprintf("the stores have two records of one transaction on %s, %s and %s: %s", key, ending(was),
			ending(commit),
			h.describe(key, start))
	}
	if commit == 0 {
		r.ends[start] += 0 // a commit stays known: only its record may have been deleted
		return ""
	}
	r.ends[start] = commit
	if other, taken := r.at[commit]; taken && other != start {
		return fmt.Sprintf("two transactions are committed on %s at %s: %s; and %s", key, stamp(commit), h.describe(key, other),
			h.describe(key, start))
	} else if !taken {
		r.at[commit] = start
		r.versions, r.sorted = append(r.versions, version{start, commit}), false
	}
	return ""
}

func ending(commit uint64) string {
	if commit == 0 {
		return "a rollback"
	}
	return "a commit at " + stamp(commit)
}

// writer returns the transaction with a start that changes a key. Without one it returns another with that
// start, or nil.
func (h *History) writer(key string, start uint64) (t *Txn) {
	for _, t = range h.byStart[start] {
		if t.write(key) != nil {
			break
		}
	}
	return t
}

func (h *History) describe(key string, start uint64) string {
	if t := h.writer(key, start); t != nil {
		return t.String()
	}
	return "a transaction of nobody that began at " + stamp(start)
}
