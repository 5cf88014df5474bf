package tester

import (
	"fmt"
	"hash/crc32"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Kind is the kind of a call's result. All clients map their errors to these, so one set of rules judges
// them.
type Kind string

const (
	succeeded Kind = "ok"
	// unfinished is the kind of a call whose program was killed.
	unfinished Kind = ""
	// gaveUp is the function's own error or panic, and repeated a run that another run has replaced.
	gaveUp   Kind = "gave up"
	repeated Kind = "repeated"

	undetermined Kind = "undetermined"
	conflict     Kind = "conflict"
	unavailable  Kind = "unavailable"
	throttled    Kind = "throttled"
	full         Kind = "full"
	tooLarge     Kind = "too large"
	tooOld       Kind = "too old"
	notInteger   Kind = "not integer"
	invalid      Kind = "invalid"
	leaseEnded   Kind = "lease ended"
	locked       Kind = "locked"
	lockLost     Kind = "lock lost"
	// unnamed is an error of no kind that the manual names for the calls of a plan.
	unnamed Kind = "unnamed"
)

// Record is what a program has seen of one call, or of one run of a function. A program reports it before it
// may write anything, and again at its end.
type Record struct {
	ID     string `json:"id"`
	Client string `json:"client"`
	Op     string `json:"op"`
	// Began and Ended are nanoseconds of the machine's monotonic clock, which all processes share. All runs of
	// a function have the beginning of their call.
	Began int64 `json:"began"`
	Ended int64 `json:"ended,omitempty"`

	Kind Kind   `json:"kind"`
	Text string `json:"text,omitempty"`
	// The call must fail if Must has a kind, and may fail with the kinds in Must and May.
	Must []Kind `json:"must,omitempty"`
	May  []Kind `json:"may,omitempty"`
	// Wrong describes a result that contradicts the manual, whatever other calls have done.
	Wrong string `json:"wrong,omitempty"`
	// ignored is the first error that the function has ignored.
	ignored error

	// Snapshot is the timestamp of the reads, or 0 if they have read the newest values. Past is set if it may
	// be older than the call.
	Snapshot uint64 `json:"snapshot,omitempty,string"`
	Past     bool   `json:"past,omitempty"`
	Reads    []Read `json:"reads,omitempty"`
	// Scanned are the ranges that scans have passed. Each key in them that is not in Reads was absent.
	Scanned []Scanned `json:"scanned,omitempty"`
	Writes  []Write   `json:"writes,omitempty"`
	Promise Promise   `json:"promise,omitzero"`
	// Commit is the timestamp of the commit or the token of the lock, if the client has returned it.
	Commit uint64 `json:"commit,omitempty,string"`
	// After and Before are timestamps that were issued before and after the call; 0 if they are not needed.
	After  uint64 `json:"after,omitempty,string"`
	Before uint64 `json:"before,omitempty,string"`

	// Lease is the lease that the call makes or uses, and Key is its lock.
	Lease string `json:"lease,omitempty"`
	TTL   Micros `json:"ttl,omitempty"`
	Key   Key    `json:"key,omitempty"`

	// Span and Batches are those of a watch, which has begun after Snapshot. A delete-range has a Span too.
	Span    Span    `json:"span,omitzero"`
	Batches []Batch `json:"batches,omitempty"`
	// KeepsLater is that of a delete-range's Step.
	KeepsLater bool `json:"keeps_later,omitempty"`
}

// Promise is what a client promises for a way to commit. The zero value is a serializable transaction.
type Promise struct {
	// Exact means that the snapshot's timestamp identifies the transaction in the stores.
	Exact bool `json:"exact,omitempty"`
	// Checked means that the values that were read hold again at the commit, but may have changed meanwhile.
	Checked bool `json:"checked,omitempty"`
	// Weak means that only the written keys are unchanged since the snapshot, and with Locking not even those.
	Weak    bool `json:"weak,omitempty"`
	Locking bool `json:"locking,omitempty"`
}

// Read is a value in a snapshot.
type Read struct {
	Key   Key   `json:"key"`
	Value Value `json:"value"`
	// OrAbsent is set if the reader could not distinguish 0 from an absent key, because it had added to it.
	OrAbsent bool `json:"or_absent,omitempty"`
	// Through is the reader's own max or min of the key, and Value is then its result. Exists is set if the
	// reader has learned only that the key exists, and not its value.
	Through *Write `json:"through,omitempty"`
	Exists  bool   `json:"exists,omitempty"`
	// Version is 0 unless the reader has asked for it. With Peek, the value may change before the commit.
	Version uint64 `json:"version,omitempty,string"`
	Peek    bool   `json:"peek,omitempty"`
}

// Scanned is the part of its range that a scan has passed.
type Scanned struct {
	Span
	// Rows are the keys that the scan has returned, and Hidden those that its transaction had overwritten.
	Rows   []Key `json:"rows,omitempty"`
	Hidden []Key `json:"hidden,omitempty"`
	Peek   bool  `json:"peek,omitempty"`
}

// Write is a put, a deletion, which has no value, or an addition.
type Write struct {
	Key   Key    `json:"key"`
	Value Value  `json:"value,omitempty"`
	Adds  bool   `json:"adds,omitempty"`
	By    int64  `json:"by,omitempty,string"`
	TTL   Micros `json:"ttl,omitempty"`
	Lease string `json:"lease,omitempty"`
	// Keeps is "max" or "min" if a write with Adds keeps the greater or the smaller of the value and By, instead
	// of their sum.
	Keeps string `json:"keeps,omitempty"`
}

// over returns the value after a write with Adds, if the manual allows that.
func (w Write) over(v Value) (Value, bool) {
	n, err := strconv.ParseInt(string(v), 10, 64)
	if w.Keeps == "" || err != nil {
		return v.plus(w.By)
	}
	return Value(strconv.FormatInt(either(w.Keeps == "max", max(n, w.By), min(n, w.By)), 10)), true
}

// Batch is a batch of a watch.
type Batch struct {
	Changes []Change `json:"changes,omitempty"`
	Until   uint64   `json:"until,string"`
}

// Change is the change of a key. Commit is 0 if the client does not return it.
type Change struct {
	Key    Key    `json:"key"`
	Value  Value  `json:"value,omitempty"`
	Commit uint64 `json:"commit,omitempty,string"`
}

// Value identifies a value: a short one by its bytes, and a long one by its beginning, size and checksum.
// It is empty for an absent key.
type Value string

func valueOf(data []byte) Value {
	const short = 32
	if data != nil && len(data) == 0 {
		return "(empty)"
	}
	if len(data) <= short {
		return Value(data)
	}
	return Value(fmt.Sprintf("%s %d %08x", data[:short], len(data), crc32.ChecksumIEEE(data)))
}

// These are the first bytes of the values that only one call writes. The cluster soon deletes a fleeting one.
const (
	lasting  = "v"
	fleeting = "e"
)

// isUnique reports whether the value has the whole name of its call.
func (v Value) isUnique() bool { return strings.Contains(string(v), ";") }

// plus returns the value after an addition, if the manual allows that.
func (v Value) plus(by int64) (Value, bool) {
	n, err := strconv.ParseInt(string(v), 10, 64)
	if v != "" && err != nil || (n+by > n) != (by > 0) {
		return "", false
	}
	return Value(strconv.FormatInt(n+by, 10)), true
}

// isOpen reports whether the program does not know the outcome.
func (r *Record) isOpen() bool { return r.Kind == undetermined || r.Kind == unfinished }

func (r *Record) must(k Kind) { r.Must = include(r.Must, k) }

func (r *Record) may(kinds ...Kind) { r.May = include(r.May, kinds...) }

func include(all []Kind, kinds ...Kind) []Kind {
	for _, k := range kinds {
		if !slices.Contains(all, k) {
			all = append(all, k)
		}
	}
	return all
}

// wrong keeps the first contradiction.
func (r *Record) wrong(format string, args ...any) {
	if r.Wrong == "" {
		r.Wrong = fmt.Sprintf(format, args...)
	}
}

func (r *Record) String() string {
	return fmt.Sprintf("%s %s of client %s (%s %.300s)", r.Op, r.ID, r.Client, r.Kind, r.Text)
}

func now() int64 {
	var ts unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &ts) // fails only for an unknown clock
	return ts.Nano()
}
