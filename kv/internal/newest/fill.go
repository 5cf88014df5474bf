package newest

import (
	"bytes"
	"slices"
	"sync/atomic"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/kv/keys"
)

// A scan that misses the cache fills a page itself, which costs as much as a dozen short scans. So scans fill
// pages only while pages turn out to be useful. After a page that was not worth keeping, or that was removed
// again, the next misses do not try to fill one.

const (
	pauseAfterProbe, pauseAfterLoss = 128, 512
	// probeRows is the number of keys that show whether a range has old versions.
	probeRows = 8
	// maxRecords limits the records that the search for a page visits.
	maxRecords = 32 * pageRows
)

// Reader calls use with an iterator over the commit records of a range, in a new snapshot of the engine. It
// returns the iterator's error.
type Reader func(r keyrange.Range, use func(Records)) error

// Records is a part of engine.Iterator.
type Records interface {
	SeekGE(key []byte) bool
	Next() bool
	Key() []byte
	Value() []byte
}

// plan is the range in which the next page may lie. A write within that range shortens it, so that it ends
// before the written key.
type plan struct {
	keyrange.Range
	// after is the number of the last write that began before the plan. The page is read only once the writes up
	// to this number are committed.
	after uint64
	taken bool
}

// Missed counts a scan that has needed the snapshot, and may add a page. r begins with the least key that the
// scan has read there, and ends with the scan's range. Beyond that
// range, the search might cross any number of deleted keys that no scan reads.
func (v *View) Missed(r keyrange.Range) {
	c := v.c
	if c == nil {
		return
	}
	c.misses.Add(1)
	remaining := c.pause.Add(-1)
	if remaining >= 0 {
		return
	}
	plan, span := c.takePlan(r)
	if plan == nil {
		return
	}
	found := search{Range: span}
	err := c.read(span, found.run)
	added := c.finish(plan, &found, err)
	if !added {
		c.pause.Store(pauseAfterProbe)
	}
}

// takePlan returns the plan and its present range if the caller may read that page now. Without a plan, it
// makes one for the first part of r that has no page.
func (c *Cache) takePlan(r keyrange.Range) (*plan, keyrange.Range) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.planned == nil {
		if gap, ok := firstGap(c.list(), r); ok {
			c.planned = &plan{Range: keyrange.Range{Start: bytes.Clone(gap.Start), End: bytes.Clone(gap.End)}, after: c.began}
		}
	}
	p := c.planned
	if p == nil || p.taken || c.committed.Load() < p.after {
		return nil, r
	}
	p.taken = true
	return p, p.Range
}

func firstGap(pages []*page, r keyrange.Range) (gap keyrange.Range, ok bool) {
	at, _ := pageAt(pages, r.Start)
	for ; at < len(pages) && pages[at].Contains(r.Start); at++ {
		r.Start = pages[at].End
		if len(r.Start) == 0 {
			return r, false
		}
	}
	if at < len(pages) {
		r = r.Intersect(keyrange.Range{End: pages[at].Start})
	}
	return r, !r.Empty()
}

// search reads the newest changes of a page. It shortens its range to the keys that it has read.
type search struct {
	keyrange.Range
	changes []*Change
	// versioned is the number of changes with older records.
	versioned int
	// cut is set if keys follow in the original range. failed is set if it has pairs that are no commit records.
	cut, failed bool
}

func (s *search) hasVersions() bool { return 2*s.versioned > len(s.changes) }

func (s *search) run(it Records) {
	for valid, visited := it.SeekGE(nil), 0; valid; visited++ {
		c, ok := decode(it.Key(), it.Value())
		if !ok {
			s.failed = true
			return
		}
		if len(s.changes) == pageRows || visited >= maxRecords || len(s.changes) == probeRows && !s.hasVersions() {
			s.cut, s.End = true, bytes.Clone(keyOf(it.Key()))
			return
		}
		valid = it.Next()
		if c == nil {
			continue
		}
		s.changes = append(s.changes, c)
		if valid && bytes.HasPrefix(it.Key(), c.Key) {
			s.versioned++
			valid = it.SeekGE(keyrange.After(keys.Version(c.Key, 0)))
		}
	}
}

// finish ends a plan, and adds the page if it is worth keeping. A page without old versions is kept only if
// it has few keys and adjoins another page, whose scans can then continue in the cache.
func (c *Cache) finish(plan *plan, found *search, err error) (added bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.planned != plan {
		return false
	}
	c.planned = nil
	p, pages := &page{Range: found.Intersect(plan.Range), since: plan.after}, c.list()
	at, _ := pageAt(pages, p.Start)
	joins := at > 0 && bytes.Equal(pages[at-1].End, p.Start) || at < len(pages) && bytes.Equal(pages[at].Start, p.End)
	if err != nil || found.failed || p.Empty() || !found.hasVersions() && (found.cut || !joins) {
		return false
	}
	changes := slices.DeleteFunc(found.changes, func(c *Change) bool { return !p.Contains(c.Key) })
	rows := make([]atomic.Pointer[Change], len(changes))
	for i, change := range changes {
		rows[i].Store(change)
		c.grow(p, change.size())
	}
	c.grow(p, pageOverhead+len(p.Start)+len(p.End))
	p.rows.Store(&rows)
	p.credit.Store(maxCredit / 2)
	p.used.Store(true)
	c.pages.Store(new(slices.Concat(pages[:at], []*page{p}, pages[at:])))
	c.evict()
	return true
}
