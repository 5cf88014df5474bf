package newest

import (
	"bytes"
	"slices"
	"sync/atomic"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/proto/memcomparable"
)

// Write reports to the cache how one write of the engine changes the column family of commit records.
type Write struct {
	c      *Cache
	number uint64
}

// Begin announces a write before the engine performs it. describe reports the changes, and is not called if
// the cache is empty. The caller calls End once each new snapshot has the write.
func (c *Cache) Begin(describe func(Write)) Write {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.began++
	c.pending = append(c.pending, c.began)
	w := Write{c, c.began}
	if len(c.list()) > 0 || c.planned != nil {
		describe(w)
		c.evict()
	}
	return w
}

// End ends a write.
func (w Write) End() {
	c := w.c
	c.mu.Lock()
	defer c.mu.Unlock()
	at := slices.Index(c.pending, w.number)
	c.pending = slices.Delete(c.pending, at, at+1)
	if len(c.pending) > 0 {
		c.committed.Store(c.pending[0] - 1)
	} else {
		c.committed.Store(c.began)
	}
}

// Put reports a new pair.
func (w Write) Put(stored, value []byte) {
	w.change(stored, func(p *page) bool {
		c, ok := decode(stored, value)
		if c == nil {
			return ok && !p.shows(stored)
		}
		c.write = w.number
		return w.c.add(p, c)
	})
}

// Delete reports the deletion of a pair. If that is a key's newest change, its page is removed, because the
// page does not know the change before it.
func (w Write) Delete(stored []byte) {
	w.change(stored, func(p *page) bool { return !p.shows(stored) })
}

// Replace reports that any pair of a range may change. Its bounds may lie among the records of a key.
func (w Write) Replace(r keyrange.Range) {
	r.Start = keyOf(r.Start)
	if plan := w.c.planned; plan != nil && plan.Overlaps(r) {
		w.c.planned = nil
	}
	pages := w.c.list()
	from, _ := pageAt(pages, r.Start)
	to := from
	for to < len(pages) && pages[to].Overlaps(r) {
		to++
	}
	if from < to {
		w.c.remove(from, to)
	}
}

// change calls update with the page that contains a pair, if there is one. It removes the page if update
// returns false.
func (w Write) change(stored []byte, update func(*page) bool) {
	c, key := w.c, keyOf(stored)
	if plan := c.planned; plan != nil && plan.Contains(key) {
		plan.End = bytes.Clone(key)
		if bytes.Equal(key, plan.Start) {
			c.planned = nil
		}
	}
	pages := c.list()
	at, contains := pageAt(pages, key)
	if !contains {
		return
	}
	credit := pages[at].credit.Add(-1)
	if credit < 0 {
		c.remove(at, at+1)
		c.pause.Store(pauseAfterLoss)
		return
	}
	updated := update(pages[at])
	if !updated {
		c.remove(at, at+1)
	}
}

// keyOf returns a stored key without its timestamp, if it has one.
func keyOf(stored []byte) []byte {
	if n := memcomparable.PrefixLen(stored); n > 0 {
		return stored[:n]
	}
	return stored
}

// shows reports whether a pair is the newest change of its key.
func (p *page) shows(stored []byte) bool {
	key, commitTS, ok := split(stored)
	_, c := rowAt(*p.rows.Load(), key)
	return ok && c != nil && c.CommitTS == commitTS
}

// add adds a change to a page, unless its key has a newer one. It returns false if the page is too long.
func (c *Cache) add(p *page, change *Change) bool {
	rows := *p.rows.Load()
	at, old := rowAt(rows, change.Key)
	switch {
	case old == nil && len(rows) == maxPageRows:
		return false
	case old == nil:
		longer := make([]atomic.Pointer[Change], len(rows)+1)
		copy(longer, rows[:at])
		longer[at].Store(change)
		copy(longer[at+1:], rows[at:])
		p.rows.Store(&longer)
		c.grow(p, change.size())
	case old.CommitTS <= change.CommitTS:
		rows[at].Store(change)
		c.grow(p, change.size()-old.size())
	}
	return true
}
