package request

import (
	"bytes"
	"math"
	"slices"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/storage"
)

// A commit searches for the lock that this store has just written, and most reads search for the newest
// version of a key. So for each latch, a leader keeps the lock that it applied last, and the newest commit
// records of the last two keys that were written or read. Keys with the same latch slot replace each other's
// entries, so the cache needs no LRU list. A command that misses the cache searches the engine.
//
// T24: an entry is dropped before a write of its key and column family is proposed under its latch, and is
// added only when the write is applied. So it equals the engine's data for as long as it is in the cache. A
// task takes its entries before its snapshot, and uses them only if the snapshot shows the leadership that
// wrote them.
//
// A command with latches keeps its keys from changing. A reader does not, and sees the keys as they were when
// it took the entries, which is correct for the reason given in lock_index.go. But it must take lock and
// record from the same moment. Consider a commit that is applied between the entries and the snapshot: the
// cached record is the previous one, and the snapshot has no lock that would warn the reader.
//
// A reader adds the records that it has found in the engine (keepFound). Its snapshot may lack a write that
// was in progress, or began later. That write has dropped the key's entry already, so the reader's record
// would stay in the cache although it is no longer the newest one. So each slot notes when its last write
// ended, and a reader adds nothing to a slot that was written since it took its entries.
//
// Bulk loads and deleted ranges change keys without their latches, and empty the cache (Executor.Bypass).
type recordCache struct {
	// slots is indexed by latch slot. It is nil without a limit.
	slots []cacheSlot
	// size is the memory of the entries in bytes, and limit its maximum. hand is the next slot to evict.
	size, limit, hand int
	// bypasses is the number of changes without latches that are in progress, and generation the number of those
	// that have ended.
	bypasses   int
	generation uint64
	// writes counts the ended writes of records.
	writes uint64
}

type cacheSlot struct {
	lock *cached
	// records are of different keys, the later one first. With only one, two busy keys of a slot would always
	// evict each other.
	records [2]*cached
	// written is recordCache.writes after the last write of records under this latch, or beingWritten.
	written uint64
}

const beingWritten = math.MaxUint64

// cached is a stored lock, or the newest record of a key. It is immutable, so tasks read it without the
// executor.
type cached struct {
	origin
	generation uint64
	// key is in memcomparable form. commitTS is 0 for a lock.
	key, value []byte
	commitTS   uint64
}

// origin is the leadership under which a lock or a record was written or read.
type origin struct {
	regionID uint64
	leadership
}

const (
	// cachedOverhead is the memory of an entry besides its key and value, and maxCached limits these two.
	cachedOverhead, maxCached = 128, 1024
	// maxRecalled is the number of keys up to which a command uses the cache.
	maxRecalled = FewKeys
)

func (e *cached) size() int {
	if e == nil {
		return 0
	}
	return cachedOverhead + len(e.key) + len(e.value)
}

// SetCacheSize limits the memory for locks and newest versions, in bytes. Without it nothing is cached. Call
// it before the first task.
func (x *Executor) SetCacheSize(bytes int) {
	if bytes > 0 {
		x.memory.cache = recordCache{limit: bytes, slots: make([]cacheSlot, x.latches.Len())}
	}
}

// Bypass reports that keys are about to change without their latches. The shell calls EndBypass when the
// outcome of the change is known, before it answers the client.
func (x *Executor) Bypass() { x.memory.cache.bypasses++ }

// EndBypass ends a Bypass.
func (x *Executor) EndBypass() { x.memory.cache.endBypass() }

func (c *recordCache) endBypass() {
	c.bypasses--
	c.generation++
}

// recall gives a task the entries of some of its keys, just before it takes its snapshot.
func (k *leaderMemory) recall(t *Task, users [][]byte) {
	c := &k.cache
	if c.slots == nil || c.bypasses > 0 || len(users) > maxRecalled {
		return
	}
	t.recalled.cached = t.recalled.few[:0]
	t.recalled.keepsFound = !t.Latched() && len(t.needs.Ranges) == 0
	t.recalled.writes, t.recalled.generation = c.writes, c.generation
	for _, key := range users {
		slot := &c.slots[k.latches.Slot(key)]
		for _, e := range [...]*cached{slot.lock, slot.records[0], slot.records[1]} {
			if e != nil && e.generation == c.generation {
				t.recalled.cached = append(t.recalled.cached, e)
			}
		}
	}
}

// drop removes the entries that a task's writes may change, before they are proposed.
func (c *recordCache) drop(t *Task) {
	t.write.generation = c.generation
	var locks, records bool
	for i := range t.Result.Writes {
		m := &t.Result.Writes[i]
		locks, records = locks || m.CF == engine.Lock, records || m.CF == engine.Write
		if m.Op == storage.DeleteRange && t.latches != nil && !t.write.bypasses {
			t.write.bypasses = true
			c.bypasses++
		}
	}
	if c.slots == nil || t.latches == nil {
		return
	}
	t.write.records = t.write.records || records
	for _, slot := range t.latches.Slots() {
		if records {
			c.slots[slot].written = beingWritten
		}
		if locks {
			c.set(&c.slots[slot].lock, nil)
		}
		for i, e := range c.slots[slot].records {
			if records && e != nil && t.mayChangeRecordsOf(e.key) {
				c.set(&c.slots[slot].records[i], nil)
			}
		}
	}
}

// endWrite is called before a task releases its latches, whatever the outcome of its write.
func (c *recordCache) endWrite(t *Task) {
	if t.write.bypasses {
		c.endBypass()
	}
	if t.write.records {
		c.writes++
		for _, slot := range t.latches.Slots() {
			c.slots[slot].written = c.writes
		}
	}
	t.write.bypasses, t.write.records = false, false
}

// mayChangeRecordsOf reports whether a task may write a record of an encoded key. For a task with many
// writes it is always true, because the comparisons would take too long.
func (t *Task) mayChangeRecordsOf(key []byte) bool {
	const fewWrites = 2 * FewKeys
	return len(t.Result.Writes) > fewWrites || slices.ContainsFunc(t.Result.Writes, func(m storage.Modify) bool {
		return m.CF == engine.Write && (m.Op == storage.DeleteRange || bytes.HasPrefix(m.Key, key))
	})
}

// fill adds the locks and the newest records of an applied write.
func (k *leaderMemory) fill(t *Task) {
	c := &k.cache
	if c.limit == 0 || t.latches == nil || t.needs.Version == 0 { // raw keys may be in any column family
		return
	}
	for i := range t.Result.Writes {
		m := &t.Result.Writes[i]
		key, commitTS := t.cacheable(m)
		if key == nil && t.batch != nil { // this may hide an earlier record of the same entry
			c.drop(t)
			return
		}
		if key == nil {
			continue
		}
		user, ok := k.userKey(key)
		if !ok {
			continue
		}
		slot := &c.slots[k.latches.Slot(user)]
		at := &slot.lock
		if commitTS > 0 {
			at = slot.placeOfRecord(key)
		}
		c.set(at, &cached{t.origin(), t.write.generation, key, m.Value, commitTS})
	}
	c.evict()
}

// keepFound adds the newest records that a reader has found in its snapshot.
func (k *leaderMemory) keepFound(t *Task) {
	c, found := &k.cache, t.read.snapshot.found
	t.read.snapshot.found = nil
	if t.read.err != nil || len(found) == 0 {
		return
	}
	for _, e := range found {
		user, ok := k.userKey(e.key)
		if slot := &c.slots[k.latches.Slot(user)]; ok && slot.written <= t.recalled.writes {
			e.generation = t.recalled.generation
			c.set(slot.placeOfRecord(e.key), e)
		}
	}
	c.evict()
}

// evict empties slots until the cache is within its limit.
func (c *recordCache) evict() {
	for ; c.size > c.limit; c.hand = (c.hand + 1) % len(c.slots) {
		c.set(&c.slots[c.hand].lock, nil)
		c.set(&c.slots[c.hand].records[0], nil)
		c.set(&c.slots[c.hand].records[1], nil)
	}
}

// placeOfRecord returns the place for a key's new record. It holds the entry that must go, if any: the key's
// previous record, or else the earlier one of two.
func (s *cacheSlot) placeOfRecord(key []byte) **cached {
	r := &s.records
	isOfKey := func(e *cached) bool { return e != nil && bytes.Equal(e.key, key) }
	if isOfKey(r[1]) || r[0] != nil && !isOfKey(r[0]) {
		r[0], r[1] = r[1], r[0]
	}
	return &r[0]
}

// cacheable returns the key and the commit timestamp of a write that the cache keeps, or nil.
func (t *Task) cacheable(m *storage.Modify) (key []byte, commitTS uint64) {
	switch {
	case m.Op != storage.Put || len(m.Key)+len(m.Value) > maxCached:
	case m.CF == engine.Lock && len(t.needs.Latches) <= maxRecalled:
		return m.Key, 0
	case m.CF == engine.Write && t.write.newest:
		w, err := keys.DecodeWrite(m.Value)
		if err == nil && isWholeChange(&w) {
			key, commitTS, _ = keys.SplitVersion(m.Key) // the key is nil after an error
		}
	}
	return key, commitTS
}

// isWholeChange reports whether a record is a deletion, or a put that contains its value. The cache keeps no
// record whose value is stored separately: a later snapshot may lack that value.
func isWholeChange(w *keys.Write) bool {
	return w.Kind == keys.KindDelete || w.Kind == keys.KindPut && w.Value != nil
}

func (c *recordCache) set(at **cached, e *cached) {
	c.size += e.size() - (*at).size()
	*at = e
}
