package audit

import (
	"crypto/rand"
	"slices"
	"sync"
	"time"

	"github.com/shoal-kv/shoal/rpc"
)

// A client can cause refusals as fast as it sends requests, so a refusal only raises a count. A goroutine
// writes the first refusal of each kind at once, and the counts every minute.

const (
	countEvery = time.Minute
	// maxKinds limits the kinds that are counted apart, and maxKindsOfOne those of one certificate.
	maxKinds, maxKindsOfOne = 1000, 50
	// others stands for the callers and actions beyond these limits.
	others = "(others)"
)

// kind identifies the refusals that are counted together.
type kind struct {
	caller, key, action string
	outcome             Outcome
}

// refusalCounts has the refusals that are not written yet.
type refusalCounts struct {
	mu sync.Mutex
	// kinds has the latest refusal of each recent kind. Its Count is that of the unwritten ones.
	kinds    map[kind]*Record
	ofCaller map[string]int // the number of kinds
	// first are the kinds that have no line yet, and added announces them.
	first []kind
	added chan struct{}
}

func newRefusalCounts() refusalCounts {
	return refusalCounts{kinds: make(map[kind]*Record), ofCaller: make(map[string]int), added: make(chan struct{}, 1)}
}

// Refuse records that a caller may not do something. may must not be a client's text. outcome is Refused or
// Served. Refuse never waits for the disk.
func (t *Trail) Refuse(from rpc.Origin, may string, outcome Outcome) {
	if t == nil {
		return
	}
	t.refused.WithLabelValues(string(outcome)).Inc()
	r := recordOf(from, may)
	r.Time, r.Outcome = time.Now().UTC(), outcome
	t.counted.add(r)
}

// OutcomeOf returns the outcome of a request that no grant allows.
func OutcomeOf(enforced bool) Outcome {
	if enforced {
		return Refused
	}
	return Served
}

func kindOf(r *Record) kind { return kind{r.Caller, r.Key, r.Action, r.Outcome} }

func (c *refusalCounts) add(r Record) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.kinds[kindOf(&r)] == nil && c.ofCaller[r.Caller] >= maxKindsOfOne {
		r.Key, r.Action = "", others
	}
	if c.kinds[kindOf(&r)] == nil && len(c.kinds) >= maxKinds {
		r.Caller, r.Key, r.Action = others, "", others
	}
	k := kindOf(&r)
	if known := c.kinds[k]; known != nil {
		r.Count = known.Count + 1
		*known = r
		return
	}
	r.Count = 1
	c.kinds[k], c.first = &r, append(c.first, k)
	c.ofCaller[k.caller]++
	select {
	case c.added <- struct{}{}:
	default: // the writer will find this one, too
	}
}

// take returns the records of the new kinds, or of all kinds. The latter forgets the kinds without refusals.
func (c *refusalCounts) take(all bool) (records []Record) {
	c.mu.Lock()
	defer c.mu.Unlock()
	due := c.first
	if c.first = nil; all {
		due = nil
		for k, r := range c.kinds { // order-free: sorted below
			if r.Count > 0 {
				due = append(due, k)
				continue
			}
			delete(c.kinds, k)
			if c.ofCaller[k.caller]--; c.ofCaller[k.caller] == 0 {
				delete(c.ofCaller, k.caller)
			}
		}
	}
	for _, k := range due {
		r := *c.kinds[k]
		r.ID, c.kinds[k].Count = rand.Text(), 0
		records = append(records, r)
	}
	slices.SortFunc(records, func(a, b Record) int { return a.Time.Compare(b.Time) })
	return records
}

// writeRefusals runs until the trail is closed.
func (t *Trail) writeRefusals() {
	tick := time.NewTicker(countEvery)
	defer tick.Stop()
	for stopped := false; !stopped; {
		all := true
		select {
		case <-t.counted.added:
			all = false
		case <-tick.C:
		case <-t.stop:
			stopped = true
		}
		if records := t.counted.take(all); len(records) > 0 {
			_ = t.write(&t.refusals, false, records...) // write has reported the failure
		}
	}
}
