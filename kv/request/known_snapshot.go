package request

import (
	"bytes"
	"slices"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/internal/newest"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/storage"
)

// recollection is what a task has taken from the leader's memory just before its snapshot. It is immutable
// data, so the task reads it without the executor.
type recollection struct {
	// unlocked is set if no key of the task was locked, in that leadership.
	unlocked *notedLocks
	// listed is set if only the users' keys in noted may have been locked in a scan's range, in that leadership.
	listed *notedLocks
	noted  []string
	// unchanged is set if no key of the task had a record at or above Needs.Since, in that leadership.
	unchanged *syncedLeadership
	// cached are the cache's entries for the task's keys. few is their memory, which saves an allocation.
	cached []*cached
	few    [4]*cached
	// keepsFound is set if the records that the task finds may enter the cache. writes and generation are the
	// cache's counters.
	keepsFound         bool
	writes, generation uint64
	// held are the locks in memory that the task may need.
	held []*memoryLock
}

// validIn returns a snapshot with the part of the task's recollection that is from the snapshot's leadership.
// Only locks in memory outlive their leadership, and the command checks those against the records (T25).
func (t *Task) validIn(snap storage.Snapshot) knownSnapshot {
	r, now := &t.recalled, t.origin()
	r.cached = slices.DeleteFunc(r.cached, func(e *cached) bool { return e.origin != now })
	return knownSnapshot{
		Snapshot: snap, origin: now, closed: t.Target.Closed > 0, latched: t.Latched() && !t.needs.Isolated,
		unlocked:  r.unlocked != nil && r.unlocked.leadership == now.leadership,
		unchanged: r.unchanged != nil && r.unchanged.leadership == now.leadership,
		listed:    r.listed != nil && r.listed.leadership == now.leadership, noted: r.noted,
		recalled: r.cached, held: t.heldLocks(), keepsFound: r.keepsFound,
	}
}

// knownSnapshot is a command's snapshot with what the leader knows of the command's keys, so that the command
// need not search for it. It implements mvcc.Memory.
type knownSnapshot struct {
	storage.Snapshot
	origin origin
	// unlocked is set if no key of the command has a stored lock that matters (lock_index.go).
	unlocked bool
	// listed is set if only the users' keys in noted may have such a lock in the range of a scan.
	listed bool
	noted  []string
	// unchanged is set if no key of the command has a record at or above Needs.Since (recent_records.go).
	unchanged bool
	// closed is set if the snapshot is read at or below a closed timestamp.
	closed bool
	// latched is set if the command's keys cannot change while it runs.
	latched bool
	// recalled are entries of the cache (record_cache.go), and held the locks in memory, in the order of their
	// keys (memory_locks.go).
	recalled []*cached
	held     []*memoryLock
	// found are the newest records that the command has read from the engine, if keepsFound is set.
	keepsFound bool
	found      []*cached
	// ended is nil outside of a batch. It is indexed by the encoded key (batch.go).
	ended map[string]*Ended
}

// find returns the cached lock or record of a key, or nil.
func (s *knownSnapshot) find(key []byte, record bool) *cached {
	for _, e := range s.recalled {
		if e.commitTS > 0 == record && bytes.Equal(e.key, key) {
			return e
		}
	}
	return nil
}

// Get returns a lock without a search if it is known. The caller must not change it.
func (s *knownSnapshot) Get(cf engine.CF, key []byte) ([]byte, error) {
	if cf == engine.Lock {
		if s.unlocked {
			return nil, nil
		}
		if e := s.find(key, false); e != nil {
			return e.value, nil
		}
	}
	return s.Snapshot.Get(cf, key)
}

// NewestChanges implements newest.Snapshot.
func (s *knownSnapshot) NewestChanges() newest.View { return newest.Of(s.Snapshot) }

// NewestRecord implements mvcc.Memory.
func (s *knownSnapshot) NewestRecord(key []byte) (record []byte, commitTS uint64) {
	e := s.find(key, true)
	if e == nil || !s.latched && !s.unlocked && s.find(key, false) == nil {
		return nil, 0
	}
	storage.CountRead(s.Snapshot, key, len(key)+len(e.value))
	return e.value, e.commitTS
}

// Wants implements mvcc.Memory.
func (s *knownSnapshot) Wants(key []byte) bool { return s.keepsFound && s.find(key, true) == nil }

// Found implements mvcc.Memory.
func (s *knownSnapshot) Found(key, record []byte, w *keys.Write, commitTS uint64) {
	if !isWholeChange(w) || len(key)+len(record) > maxCached {
		return
	}
	both := slices.Concat(key, record)
	key, record = both[:len(key):len(key)], both[len(key):]
	s.found = append(s.found, &cached{origin: s.origin, key: key, value: record, commitTS: commitTS})
}

// LockInMemory implements mvcc.Memory.
func (s *knownSnapshot) LockInMemory(key []byte) (lock *keys.Lock, inherited bool) {
	at, found := slices.BinarySearchFunc(s.held, key, func(l *memoryLock, key []byte) int {
		return bytes.Compare(l.key, key)
	})
	if !found {
		return nil, false
	}
	l := s.held[at].Lock
	return &l, s.held[at].origin != s.origin
}

// KeysLockedInMemory returns the encoded keys of a range that may have a lock in memory, in ascending order.
// The command must have asked for them (Needs.AllLocks).
func KeysLockedInMemory(snap storage.Snapshot, in engine.IterOptions) (found [][]byte) {
	if s, ok := snap.(*knownSnapshot); ok {
		for _, l := range s.held {
			if bytes.Compare(l.key, in.Lower) >= 0 && (len(in.Upper) == 0 || bytes.Compare(l.key, in.Upper) < 0) {
				found = append(found, l.key)
			}
		}
	}
	return found
}

// MayBeLocked returns the encoded keys in the range of a scan that may have a stored lock that matters, in
// ascending order. If these keys are not known, the scan must search its whole range for locks.
func MayBeLocked(snap storage.Snapshot) (encoded [][]byte, known bool) {
	s, ok := snap.(*knownSnapshot)
	if !ok || !s.listed {
		return nil, false
	}
	slices.Sort(s.noted)
	encoded = make([][]byte, len(s.noted))
	var all []byte
	for i, user := range s.noted {
		from := len(all)
		all = keys.EncodeBytes(all, []byte(user))
		encoded[i] = all[from:len(all):len(all)]
	}
	return encoded, true
}

// Closed reports whether a snapshot is read at or below a closed timestamp, so that no lock matters.
func Closed(snap storage.Snapshot) bool {
	s, ok := snap.(*knownSnapshot)
	return ok && s.closed
}

// Unchanged reports whether it is known that no key has a record at or above Needs.Since.
func Unchanged(snap storage.Snapshot) bool {
	s, ok := snap.(*knownSnapshot)
	return ok && s.unchanged
}
