// Package history (internal) records the requests and results of clients, and checks that a store that
// performs one operation after the other could have produced them (linearizability).
//
// An Op is one attempt: one request, sent once. When a client repeats a request, this is another Op with
// another value. So every value is written by exactly one Op, and a read identifies it. An attempt can be
// answered, or rejected: then it has not happened and never will. Otherwise it is open: it may have happened
// at any time since its beginning, or may still happen.
//
// Keys are checked in groups of a few neighbours. An Op that concerns several keys of a group (a batch in one
// region, a scan of one snapshot) must have taken effect on them at a single point in time. The groups are
// checked independently, which reports no false violations: a history with an invalid part is invalid.
//
// Open Ops make the search for an order expensive, but most of them need no search (see settle). A write
// whose value was read has happened before the first answer that shows the value. A write whose value was
// never read has no visible effect. Only deletes remain, and the search uses them only if they are the only
// explanation for a missing value.
package history

import (
	"fmt"
	"strings"
	"time"
)

// Cell is a key with the value that was read or written. An empty value means that the key did not exist, or
// was deleted.
type Cell struct{ Key, Value string }

// Op is one attempt.
type Op struct {
	h      *History
	client int
	// begin and end are stamps of one counter, so they are in the order of the events. end is 0 while the Op is
	// open.
	begin, end       int64
	beganAt, endedAt time.Duration
	// reads must have been the state before the Op, and writes are the state after it. Those of a swap apply
	// only if it happened.
	reads, writes []Cell
	swap          bool
	rejected      bool
	// settled is, for an open Op that is known to have happened, a stamp before which it happened.
	settled int64
	// wrong describes an answer that is invalid in itself.
	wrong string
}

// History contains a run's Ops, in the order of their beginnings.
type History struct {
	now   func() time.Duration
	stamp int64
	ops   []*Op
}

// New returns an empty history. now provides the times in violations.
func New(now func() time.Duration) *History { return &History{now: now} }

// Len returns the number of Ops.
func (h *History) Len() int { return len(h.ops) }

func (h *History) begin(op *Op) *Op {
	h.stamp++
	op.h, op.begin, op.beganAt = h, h.stamp, h.now()
	h.ops = append(h.ops, op)
	return op
}

// Read begins an Op that only reads. Saw sets its result.
func (h *History) Read(client int) *Op { return h.begin(&Op{client: client}) }

// Write begins an Op that writes all cells atomically. A value must never be written again.
func (h *History) Write(client int, cells ...Cell) *Op {
	return h.begin(&Op{client: client, writes: cells})
}

// Swap begins an Op that writes value if the key's value is expect (empty: if the key does not exist).
// Swapped sets its result.
func (h *History) Swap(client int, key, expect, value string) *Op {
	return h.begin(&Op{client: client, swap: true, reads: []Cell{{key, expect}}, writes: []Cell{{key, value}}})
}

func (o *Op) answer() {
	o.h.stamp++
	o.end, o.endedAt = o.h.stamp, o.h.now()
}

// Wrote ends a Write that was acknowledged.
func (o *Op) Wrote() { o.answer() }

// Saw ends a Read. All cells were read at the same time.
func (o *Op) Saw(cells []Cell) {
	o.reads = cells
	o.answer()
}

// Swapped ends a Swap: it has happened, or it has found previous.
func (o *Op) Swapped(happened bool, previous string) {
	if !happened {
		if previous == o.reads[0].Value {
			o.wrong = "the swap found what it expected, and did not happen"
		}
		o.reads, o.writes = []Cell{{o.reads[0].Key, previous}}, nil
	}
	o.swap = false
	o.answer()
}

// Reject ends an Op that has not happened and never will.
func (o *Op) Reject() { o.rejected = true }

func (o *Op) open() bool { return o.end == 0 }

func (o *Op) String() string {
	end := "never answered"
	if !o.open() {
		end = o.endedAt.String()
	}
	return fmt.Sprintf("client %d, %s to %s: %s", o.client, o.beganAt, end, describe(o.reads, o.writes))
}

func describe(reads, writes []Cell) string {
	var parts []string
	add := func(cells []Cell, verb string) {
		for i, c := range cells {
			if i == maxGroup {
				parts = append(parts, fmt.Sprintf("and %d more", len(cells)-i))
				return
			}
			parts = append(parts, c.Key+verb+shown(c.Value))
		}
	}
	add(reads, " was ")
	add(writes, " = ")
	return strings.Join(parts, ", ")
}

func shown(v string) string {
	if v == "" {
		return "(none)"
	}
	return v
}
