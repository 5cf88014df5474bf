// Package watchprogress tracks how far a watcher has received the changes of each key. Package watch and the
// simulator use it.
package watchprogress

import (
	"bytes"
	"maps"
	"slices"
	"time"
)

// Ranges is the progress of a Watcher: spans that cover the watched keys without gaps, in order. Regions
// split, merge and move, so progress belongs to keys and never to regions. All keys are in their stored form.
type Ranges struct {
	spans []*Span
	// Limit, unless 0, bounds the memory of the changes that all spans remember, and remembered is their size.
	// They are many while a lock holds the resolved timestamp back.
	Limit      int
	remembered int
	// newest is the timestamp of the newest change, and demanded that of the last demand, at demandedAt.
	newest, demanded uint64
	demandedAt       time.Time
	// repeat is set if that demand has a better chance now.
	repeat bool
}

// seenCost is the memory of a remembered change besides its key.
const seenCost = 64

// Span is a range of keys with the same progress.
type Span struct {
	Start, End []byte // an empty end means the end of the key space
	// resolved: all changes up to it were returned.
	resolved uint64
	// seen has the newest change above resolved that was returned, by key. A feed that begins again sends it
	// again.
	seen map[string]uint64
	// forgot is the newest change that was dropped from seen because of the limit.
	forgot uint64
	// partial is set while the values of raw keys are not complete after a Reset.
	partial bool
	// of is the feed that sends the changes, or nil. The next one may begin at retryAt.
	of       *Feed
	failures int
	retryAt  time.Time
}

// Feed is the feed of a region, or of a part of it, with the spans whose changes it sends. There may be
// several spans, because the region may have absorbed others.
type Feed struct {
	of    *Ranges
	spans []*Span
}

// New returns the progress of a range, all of whose changes up to a timestamp are known.
func New(start, end []byte, resolved uint64) *Ranges {
	return &Ranges{spans: []*Span{{Start: start, End: end, resolved: resolved, seen: make(map[string]uint64)}}}
}

// Range returns the range of the feed's spans.
func (f *Feed) Range() (start, end []byte) { return f.spans[0].Start, f.spans[len(f.spans)-1].End }

// Failures returns how often the first span's feeds have ended since its last progress.
func (f *Feed) Failures() int { return f.spans[0].failures }

// Reset means that the feed sends all present values again. Until the next Resolve, Least returns 0.
func (f *Feed) Reset() {
	for _, s := range f.spans {
		s.partial = true
	}
}

// Least returns the timestamp up to which all changes were returned, or 0 while a range is partial.
func (r *Ranges) Least() uint64 {
	least := r.spans[0].resolved
	for _, s := range r.spans {
		if s.partial {
			return 0
		}
		least = min(least, s.resolved)
	}
	return least
}

// Due returns the first span that needs a feed now, or nil with the time at which one will.
func (r *Ranges) Due(now time.Time) (s *Span, next time.Time) {
	for _, s := range r.spans {
		switch {
		case s.of != nil:
		case !s.retryAt.After(now):
			return s, now
		case next.IsZero() || s.retryAt.Before(next):
			next = s.retryAt
		}
	}
	return nil, next
}

// Assign gives the spans without a feed in [start, end) to f, from the first one up to the next one that has
// a feed. It returns the least progress of the spans, or false if there is none.
func (r *Ranges) Assign(f *Feed, start, end []byte) (checkpoint uint64, ok bool) {
	r.cut(start)
	if len(end) > 0 {
		r.cut(end)
	}
	for _, s := range r.spans {
		if bytes.Compare(s.Start, start) < 0 {
			continue
		}
		if len(end) > 0 && bytes.Compare(s.Start, end) >= 0 || s.of != nil && ok {
			break
		}
		if s.of != nil {
			continue
		}
		s.of, f.of = f, r
		f.spans = append(f.spans, s)
		if !ok || s.resolved < checkpoint {
			checkpoint = s.resolved
		}
		ok = true
	}
	return checkpoint, ok
}

// cut divides the span that contains key at this key. A span with a feed remains whole: the feed will end,
// because its region has changed.
func (r *Ranges) cut(key []byte) {
	for i, s := range r.spans {
		if s.of != nil || bytes.Compare(key, s.Start) <= 0 || len(s.End) > 0 && bytes.Compare(key, s.End) >= 0 {
			continue
		}
		right := *s
		right.Start, right.seen = bytes.Clone(key), make(map[string]uint64)
		for k, ts := range s.seen { // order-free: each by itself
			if k >= string(key) {
				right.seen[k] = ts
				delete(s.seen, k)
			}
		}
		s.End = right.Start
		r.spans = slices.Insert(r.spans, i+1, &right)
		return
	}
}

// IsNew records a change that a feed has sent, and reports whether it was not returned before.
func (f *Feed) IsNew(key []byte, ts uint64) bool {
	for _, s := range f.spans {
		if bytes.Compare(key, s.Start) < 0 || len(s.End) > 0 && bytes.Compare(key, s.End) >= 0 {
			continue
		}
		if ts == 0 { // raw keys have no timestamps
			return true
		}
		if ts <= s.resolved || ts <= s.seen[string(key)] {
			return false
		}
		f.of.remember(s, key, ts)
		f.of.changed(ts)
		return true
	}
	return false
}

// remember records a change. At the limit it forgets all others: a running feed does not repeat them.
func (r *Ranges) remember(s *Span, key []byte, ts uint64) {
	if r.Limit > 0 && r.remembered > r.Limit {
		for _, s := range r.spans {
			for _, at := range s.seen { // order-free: a maximum
				s.forgot = max(s.forgot, at)
			}
			s.seen = make(map[string]uint64)
		}
		r.remembered = 0
	}
	if s.seen[string(key)] == 0 {
		r.remembered += len(key) + seenCost
	}
	s.seen[string(key)] = ts
}

// MayRepeat reports whether a new feed may send changes again that IsNew does not recognize, because they
// were forgotten.
func (f *Feed) MayRepeat() bool {
	return slices.ContainsFunc(f.spans, func(s *Span) bool { return s.forgot > s.resolved })
}

// Resolve means that a feed has sent all changes up to ts.
func (r *Ranges) Resolve(f *Feed, ts uint64) {
	joins := len(f.spans) > 1
	for _, s := range f.spans {
		s.failures, s.partial = 0, false
		if ts <= s.resolved {
			joins = joins && ts == s.resolved
			continue
		}
		s.resolved = ts
		maps.DeleteFunc(s.seen, func(key string, at uint64) bool {
			if at <= ts {
				r.remembered -= len(key) + seenCost
			}
			return at <= ts
		})
	}
	if !joins {
		return
	}
	first := f.spans[0]
	for _, s := range f.spans[1:] {
		first.End, first.forgot = s.End, max(first.forgot, s.forgot)
		maps.Copy(first.seen, s.seen)
	}
	r.spans = slices.DeleteFunc(r.spans, func(s *Span) bool { return s.of == f && s != first })
	f.spans = f.spans[:1]
}

// The pauses before a range gets its next feed.
const (
	firstPause = 20 * time.Millisecond
	lastPause  = time.Second
)

// Release takes the spans of a feed that has ended. They get another one after a pause, which is longer after
// each failure.
func (r *Ranges) Release(f *Feed, now time.Time) {
	for _, s := range f.spans {
		s.of, s.retryAt = nil, now.Add(min(firstPause<<min(s.failures, 10), lastPause))
		s.failures++
	}
	f.spans = nil
}
