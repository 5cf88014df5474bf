package newest

import (
	"bytes"
	"sort"
	"sync/atomic"

	"github.com/shoal-kv/shoal/internal/keyrange"
)

// View is the cache for one snapshot of the engine. Its zero value has no pages.
type View struct {
	c         *Cache
	committed uint64
	// Count, unless nil, receives what a scan has read from the cache, so that busy regions can be split and
	// moved.
	Count func(read keyrange.Range, keys, size int)
}

// View returns the view for a snapshot that is taken after this call. The cache may be nil.
func (c *Cache) View() View {
	if c == nil {
		return View{}
	}
	return View{c: c, committed: c.committed.Load()}
}

// Snapshot is a snapshot of an engine with a cache, or wraps one.
type Snapshot interface{ NewestChanges() View }

// Of returns the view of any snapshot.
func Of(snap any) View {
	if s, ok := snap.(Snapshot); ok {
		return s.NewestChanges()
	}
	return View{}
}

// Run is the part of a scan that one page has. It lists each key of its range that has a Put or a Delete in
// the snapshot, and may list others.
type Run struct {
	keyrange.Range
	page      *page
	rows      []atomic.Pointer[Change]
	reverse   bool
	committed uint64
}

// First returns the run with which the scan of a range begins, or false if the cache lacks that part.
func (v *View) First(r keyrange.Range, reverse bool) (run Run, ok bool) {
	if v.c == nil {
		return run, false
	}
	pages := v.c.list()
	at, contains := pageAt(pages, r.Start)
	if reverse {
		at, contains = pageBelow(pages, r.End)
	}
	if !contains || pages[at].since > v.committed {
		return run, false
	}
	p := pages[at]
	run = Run{Range: p.Intersect(r), page: p, rows: *p.rows.Load(), reverse: reverse, committed: v.committed}
	if !bytes.Equal(run.End, p.End) {
		to, _ := rowAt(run.rows, run.End)
		run.rows = run.rows[:to]
	}
	if !bytes.Equal(run.Start, p.Start) {
		from, _ := rowAt(run.rows, run.Start)
		run.rows = run.rows[from:]
	}
	return run, true
}

// pageBelow returns the index of the last page that begins below the end of a range, and whether that page
// reaches the end.
func pageBelow(pages []*page, end []byte) (at int, reaches bool) {
	at = sort.Search(len(pages), func(i int) bool { return len(end) > 0 && bytes.Compare(pages[i].Start, end) >= 0 }) - 1
	return at, at >= 0 && (len(pages[at].End) == 0 || len(end) > 0 && bytes.Compare(pages[at].End, end) >= 0)
}

// Len returns the number of keys.
func (r *Run) Len() int { return len(r.rows) }

// At returns a change, in the order of the scan. If known is set, it is the newest one of its key in the
// snapshot. Otherwise the key has changed since, and the caller must read it from the snapshot.
func (r *Run) At(i int) (c *Change, known bool) {
	if r.reverse {
		i = len(r.rows) - 1 - i
	}
	c = r.rows[i].Load()
	return c, c.write <= r.committed
}

// Used records that the scan has read this number of keys from the run instead of the snapshot. That raises
// the page's credit.
func (r *Run) Used(keys int) {
	p := r.page
	if credit := p.credit.Load(); credit < maxCredit { // a lost race only forgets some writes
		p.credit.Store(min(credit+int64(keys)*writesPerRow, maxCredit))
	}
	if !p.used.Load() {
		p.used.Store(true)
	}
}

// Hit counts a scan that has found all its rows in the cache.
func (v *View) Hit() { v.c.hits.Add(1) }
