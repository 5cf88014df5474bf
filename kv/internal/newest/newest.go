// Package newest is an ordered cache of the newest change of each key, for scans.
//
// A scan of keys with many versions needs a search for each key in each level of the engine. But few keys can
// have many versions, because gc deletes all versions except those of the last minutes. So the engine keeps
// pages in memory. A page has the newest Put or Delete of every key in its range. Scans ask for pages
// (fill.go), and read them without a lock (view.go).
//
// The cache lies below raft. It sees every write, and needs no knowledge of leaders, locks or gc.
//
// T38: a View shows what the engine's snapshot has, or reports that it does not know. Three steps ensure
// that:
//
//   - A write changes the pages before the engine commits it, and removes the pages that it cannot update. So
//     a page never lacks a change that a snapshot has.
//   - Writes have numbers. A View trusts only the changes and the pages up to a number that was committed
//     before its snapshot.
//   - A new page ends before the first key that was written while the page was being read.
//
// Keys are in memcomparable form unless they are called users' keys.
package newest

import (
	"bytes"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/proto/memcomparable"
)

// Cache is safe for concurrent use. Concurrent writes must not change the same record.
type Cache struct {
	read Reader
	// pages are disjoint and in order. A change replaces the list.
	pages atomic.Pointer[[]*page]
	// committed is the number up to which all writes are committed.
	committed atomic.Uint64
	// pause is the number of misses that may not ask for a page.
	pause        atomic.Int64
	hits, misses atomic.Uint64

	mu sync.Mutex // guards the fields below, and orders all changes of pages
	// began is the number of the last write. pending has the numbers of those in progress, in order.
	began   uint64
	pending []uint64
	// planned is the next page, or nil.
	planned *plan
	// size and limit are in bytes. hand is the clock hand of evict: the index of the next page that it examines.
	size, limit, hand int
}

// page has the newest changes of the keys of a range.
type page struct {
	keyrange.Range
	// since is the number of the last write that began before the page was planned. A snapshot that may lack
	// this write cannot use the page.
	since uint64
	// rows are in the order of their keys. An insertion replaces the list.
	rows atomic.Pointer[[]atomic.Pointer[Change]]
	// credit is the number of further writes after which the page is removed. Scans raise it.
	credit atomic.Int64
	// used is set if a scan has read the page since evict last examined it.
	used atomic.Bool
	size int
}

// Change is a commit record of the kind Put or Delete. It is immutable.
type Change struct {
	// User is the user's form of Key. Value is nil unless the record contains the value.
	Key, User, Value  []byte
	StartTS, CommitTS uint64
	Deleted           bool
	// write is the number of the write that has added the change, or 0 if it is as old as its page.
	write uint64
}

const (
	// changeOverhead and pageOverhead are the memory besides keys and values.
	changeOverhead, pageOverhead = 128, 192
	// A page begins with at most pageRows keys. It is removed at maxPageRows, because insertions copy its list.
	pageRows, maxPageRows = 128, 512
	// A row that a scan finds in a page saves about as much time as writesPerRow writes spend on the page. So a
	// page without scans is removed after at most maxCredit writes.
	writesPerRow, maxCredit = 8, 1024
)

// New returns a cache of at most limit bytes.
func New(limit int, read Reader) *Cache {
	c := &Cache{read: read, limit: limit}
	c.pages.Store(new([]*page))
	return c
}

// Stats counts the scans that have found all their rows in the cache, and the other ones.
type Stats struct{ Hits, Misses, Bytes uint64 }

// Stats returns the counters and the present size.
func (c *Cache) Stats() Stats {
	c.mu.Lock()
	defer c.mu.Unlock()
	return Stats{Hits: c.hits.Load(), Misses: c.misses.Load(), Bytes: uint64(c.size)}
}

// decode returns a copy of a pair if it is a Put or a Delete. ok is false if the pair is no commit record.
func decode(stored, value []byte) (_ *Change, ok bool) {
	key, commitTS, ok := split(stored)
	w, err := keys.DecodeWrite(value)
	if !ok || err != nil {
		return nil, false
	}
	if w.Kind != keys.KindPut && w.Kind != keys.KindDelete {
		return nil, true
	}
	c := &Change{StartTS: w.StartTS, CommitTS: commitTS, Deleted: w.Kind == keys.KindDelete}
	all := append(make([]byte, 0, 2*len(key)+len(w.Value)), key...)
	c.Key = slices.Clip(all)
	all, _ = memcomparable.AppendKey(all, key) // split has checked it
	c.User = slices.Clip(all[len(key):])
	if w.Value != nil {
		c.Value = slices.Clip(append(all, w.Value...)[len(all):])
	}
	return c, true
}

// split returns the parts of a commit record's key.
func split(stored []byte) (key []byte, commitTS uint64, ok bool) {
	key, commitTS, err := keys.SplitVersion(stored)
	return key, commitTS, err == nil && len(key) > 0 && memcomparable.PrefixLen(key) == len(key)
}

func (c *Change) size() int { return changeOverhead + 2*len(c.Key) + len(c.Value) }

func (c *Cache) list() []*page { return *c.pages.Load() }

// pageAt returns the index of the first page that ends above a key, and whether it contains the key.
func pageAt(pages []*page, key []byte) (at int, contains bool) {
	at = sort.Search(len(pages), func(i int) bool {
		return len(pages[i].End) == 0 || bytes.Compare(pages[i].End, key) > 0
	})
	return at, at < len(pages) && bytes.Compare(pages[at].Start, key) <= 0
}

// rowAt returns the index of the first row at or above a key, and its change if it has this key.
func rowAt(rows []atomic.Pointer[Change], key []byte) (at int, found *Change) {
	at = sort.Search(len(rows), func(i int) bool { return bytes.Compare(rows[i].Load().Key, key) >= 0 })
	if at < len(rows) && bytes.Equal(rows[at].Load().Key, key) {
		found = rows[at].Load()
	}
	return at, found
}

func (c *Cache) grow(p *page, by int) { p.size, c.size = p.size+by, c.size+by }

// remove removes the pages from one index up to another.
func (c *Cache) remove(from, to int) {
	pages := c.list()
	for _, p := range pages[from:to] {
		c.size -= p.size
	}
	c.pages.Store(new(slices.Concat(pages[:from], pages[to:])))
}

// evict removes pages until the cache is within its limit, and prefers those that no scan has used lately.
func (c *Cache) evict() {
	for spared := 0; c.size > c.limit; {
		pages := c.list()
		c.hand = (c.hand + 1) % len(pages)
		if spared < len(pages) && pages[c.hand].used.Swap(false) {
			spared++
			continue
		}
		c.remove(c.hand, c.hand+1)
		c.pause.Store(pauseAfterLoss)
	}
}
