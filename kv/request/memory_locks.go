package request

import (
	"bytes"
	"maps"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/storage"
)

// With pessimistic-txn.in-memory, a lock request proposes nothing: the leader keeps the lock in memory until
// a write of the key replaces or deletes it. A leader that fails loses these locks. No update is lost with
// them, because a prewrite that misses its lock checks the key's records (T11).
//
// The obvious design keeps the locks with their region, and must then divide them at each split, drop them
// with the leadership, and be right each time: a lock that outlives its leadership hides the commits of
// another leader from its prewrite. Here the locks are kept by key, and no event has to remove them.
//
// T25: a stored lock always hides the one in memory. A lock in memory from another leadership is inherited,
// and counts only if the key has not changed since it was taken (mvcc.Reader.Lock). Such a lock is what a
// late duplicate of the request would leave, and clients must cope with duplicates anyway. So a split or a
// bulk load loses no lock as long as this store leads the key.
type memoryLocks struct {
	// byKey is indexed by the user's key.
	byKey map[string]*memoryLock
	// size is the memory of the locks in bytes. Above limit, new locks go through raft.
	size, limit int
	// saving counts, by region, the recent requests to write its locks through raft. New locks of these regions
	// go through raft too.
	saving map[uint64]int
	// swept is the time of the last search for forgotten locks, in the milliseconds of timestamps.
	swept uint64
}

// memoryLock is immutable, so tasks read it without the executor.
type memoryLock struct {
	keys.Lock
	origin
	// key is in memcomparable form.
	key []byte
}

const (
	// memoryLockOverhead is the memory of a lock besides its keys.
	memoryLockOverhead = 320
	// savingFor is how long a region's new locks go through raft after Needs.SavesLocks. The transfer or merge
	// that follows has ended by then.
	savingFor = 10 * time.Second
	// A full table drops the locks that are older than forgottenAfter, at most once in sweepEvery. Nothing else
	// removes those of regions that this store no longer leads.
	forgottenAfter, sweepEvery = 10 * time.Minute, time.Minute
)

func (l *memoryLock) size() int { return memoryLockOverhead + 2*len(l.key) + len(l.Primary) }

// KeepLocksInMemory lets the executor keep pessimistic locks in memory only, up to a size in bytes. Call it
// before the first task.
func (x *Executor) KeepLocksInMemory(bytes int) {
	x.memory.locks = memoryLocks{byKey: make(map[string]*memoryLock), saving: make(map[uint64]int), limit: bytes}
}

// StopLocksInMemory sends all later locks through raft. It returns the encoded keys of the locks that are in
// memory, in ascending order.
func (x *Executor) StopLocksInMemory() (locked [][]byte) {
	x.memory.locks.limit = 0
	return x.LockedInMemory(keys.MaxTimestamp)
}

// LockedInMemory returns the encoded keys of the locks in memory whose transactions began before a timestamp,
// in ascending order.
func (x *Executor) LockedInMemory(before uint64) (locked [][]byte) {
	for _, l := range x.memory.locks.byKey { // order-free: they are sorted below
		if l.StartTS < before {
			locked = append(locked, l.key)
		}
	}
	slices.SortFunc(locked, bytes.Compare)
	return locked
}

// startSaving sends a region's new locks through raft for some time.
func (x *Executor) startSaving(regionID uint64) {
	saving := x.memory.locks.saving
	if saving == nil || x.After == nil {
		return
	}
	saving[regionID]++
	x.After(savingFor, func() {
		if saving[regionID]--; saving[regionID] == 0 {
			delete(saving, regionID)
		}
	})
}

// show gives a task the locks that it may need, just before it takes its snapshot.
func (m *memoryLocks) show(t *Task) {
	t.recalled.held = nil
	switch {
	case len(m.byKey) == 0:
	case t.Latched():
		for _, key := range t.needs.Latches {
			if l := m.byKey[string(key)]; l != nil {
				t.recalled.held = append(t.recalled.held, l)
			}
		}
	case t.needs.AllLocks:
		for _, l := range m.byKey { // order-free: heldLocks sorts them
			t.recalled.held = append(t.recalled.held, l)
		}
	}
}

// heldLocks returns the task's locks in memory, in the order of their keys. It leaves out inherited locks
// below the txn safe point: gc may have deleted the records that show whether they count.
func (t *Task) heldLocks() []*memoryLock {
	if len(t.recalled.held) == 0 {
		return nil
	}
	t.recalled.held = slices.DeleteFunc(t.recalled.held, func(l *memoryLock) bool {
		return l.origin != t.origin() && checkVersion(l.StartTS, t.safePoint) != nil
	})
	slices.SortFunc(t.recalled.held, func(a, b *memoryLock) int { return bytes.Compare(a.key, b.key) })
	return t.recalled.held
}

// keepInMemory adds the locks of a task's writes to the table. It returns false if they must go through raft.
func (k *leaderMemory) keepInMemory(t *Task) bool {
	m := &k.locks
	if !t.Result.OnlyNewLocks || m.limit == 0 || m.saving[t.Target.RegionID] > 0 {
		return false
	}
	locks, size := make([]memoryLock, len(t.Result.Writes)), 0
	for i, w := range t.Result.Writes {
		l, err := keys.DecodeLock(w.Value)
		if err != nil {
			return false
		}
		locks[i] = memoryLock{l, t.origin(), w.Key}
		size += locks[i].size()
	}
	if m.size+size > m.limit {
		m.sweep(keys.Physical(k.maxTS))
		return false
	}
	for _, l := range locks {
		user, _ := k.userKey(l.key) // the command has encoded it
		m.remove(user)
		m.byKey[string(user)] = &l
		m.size += l.size()
	}
	return true
}

func (m *memoryLocks) remove(user []byte) {
	if l := m.byKey[string(user)]; l != nil {
		m.size -= l.size()
		delete(m.byKey, string(user))
	}
}

func (m *memoryLocks) removeIf(gone func(*memoryLock) bool) {
	maps.DeleteFunc(m.byKey, func(_ string, l *memoryLock) bool { // order-free: each lock is judged by itself
		if !gone(l) {
			return false
		}
		m.size -= l.size()
		return true
	})
}

// sweep drops forgotten locks.
func (m *memoryLocks) sweep(now uint64) {
	if now < m.swept+uint64(sweepEvery.Milliseconds()) {
		return
	}
	m.swept = now
	m.removeIf(func(l *memoryLock) bool {
		return keys.Physical(max(l.StartTS, l.ForUpdateTS))+uint64(forgottenAfter.Milliseconds()) < now
	})
}

// replaceInMemory removes the locks that an applied write has replaced or deleted.
func (k *leaderMemory) replaceInMemory(t *Task) {
	m := &k.locks
	for i := range t.Result.Writes {
		switch w := &t.Result.Writes[i]; {
		case len(m.byKey) == 0 || w.CF != engine.Lock:
		case w.Op == storage.DeleteRange:
			m.removeIf(func(l *memoryLock) bool {
				if len(w.Value) == 0 { // up to the end of the region
					return l.regionID == t.Target.RegionID && bytes.Compare(l.key, w.Key) >= 0
				}
				return bytes.Compare(l.key, w.Key) >= 0 && bytes.Compare(l.key, w.Value) < 0
			})
		default:
			if user, ok := k.userKey(w.Key); ok {
				m.remove(user)
			}
		}
	}
}
