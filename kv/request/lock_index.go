package request

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/storage"
)

// The search for a key's lock costs as much as the search for its value, and nearly always finds nothing. So
// a store notes the keys that may be locked in the regions that it leads. T16: a command ignores
// locks if none of its keys is noted just before it takes its snapshot. This is correct:
//
//   - A command with latches is the only one that changes its keys. So nobody can lock them before its own
//     write.
//   - A reader may miss a lock that is written later, even if its snapshot contains it. The scheduler issued
//     the reader's version before that, and the transaction commits at a higher timestamp: either the
//     scheduler issues it after the lock was written, or the store chooses it above the versions of all
//     readers (async_commit.go). A read of several keys of the newest data is an exception, because the
//     values must be consistent with each other.
//
// For the same reason, a scan looks only for the locks of those keys of its range that are noted just before
// its snapshot. An iterator over the locks would cross the tombstone of every earlier lock in the range.
//
// A key is noted before its lock is proposed, and until the deletion of the lock is applied. If that deletion
// has any other outcome, the key stays noted. In a new term or range, a command first searches its snapshot
// for all earlier locks.
type lockIndex struct {
	// noted has the keys of each region. It is nil while the index is off, because it had too many keys.
	noted map[uint64]*notedLocks
	size  int
	// commandsUntilRestart is the number of commands after which the index starts again.
	commandsUntilRestart int
	// began counts the starts of the index. unknown is the number of tasks that held latches at the last start
	// and still run: the index does not know what they lock, and is not used until they have ended.
	began   uint64
	unknown int
}

// notedLocks are the users' keys of one region that may be locked under one leadership. The leadership of a
// notedLocks never changes.
type notedLocks struct {
	leadership
	keys map[string]struct{}
	// most is the greatest size that the map has had.
	most int
	// complete is set if the locks of earlier leaderships are among the keys. missed counts the commands that
	// could not use the index because it was not complete.
	complete bool
	missed   int
}

// indexing is a task's part in keeping the lockIndex complete.
type indexing struct {
	// counted is set while the task counts in leaderMemory.latched.
	counted bool
	// findsLocks is set if the task searches for all locks of its region, and foundLocks are their stored keys.
	findsLocks bool
	foundLocks [][]byte
	// notedSince is the start of the index (began) since which the task's locks are noted. The result of its
	// search for all locks is only valid for that start.
	notedSince uint64
}

const (
	// maxNoted limits the noted keys and regions.
	maxNoted = 1 << 17
	// While a region's index is not complete, one command in searchEvery searches for all locks of the region.
	// The search is repeated because an earlier one may have failed.
	searchEvery = 64
	// maxListed is the number of a region's noted keys up to which they are listed, for a scan or for a closed
	// timestamp. The executor does nothing else meanwhile.
	maxListed = 256
)

// searchLocks decides whether a task, before it takes its snapshot, must look for locks, and whether it
// searches for all locks of its region.
func (k *leaderMemory) searchLocks(t *Task, users [][]byte) {
	r := k.completeIndex(t)
	if r == nil {
		return
	}
	for _, key := range users {
		if _, noted := r.keys[string(key)]; noted {
			return
		}
	}
	t.recalled.unlocked = r
}

// listLocks is searchLocks for a scan. It gives the scan the noted keys of its range, unless the region has
// many. Other tasks get nothing.
func (k *leaderMemory) listLocks(t *Task) {
	if !t.scansAtLeader() {
		return
	}
	r := k.completeIndex(t)
	if r == nil || !r.prepareListing() {
		return
	}
	in := &t.needs.Ranges[0]
	for key := range r.keys { // order-free: MayBeLocked sorts them
		if key >= string(in.Start) && (len(in.End) == 0 || key < string(in.End)) {
			t.recalled.noted = append(t.recalled.noted, key)
		}
	}
	t.recalled.listed = r
}

// prepareListing reports whether the keys are few enough for a loop over all of them.
func (r *notedLocks) prepareListing() bool {
	if len(r.keys) > maxListed {
		return false
	}
	if r.most > 4*maxListed { // a map never shrinks, and a loop over it visits its empty places too
		r.keys, r.most = maps.Collect(maps.All(r.keys)), len(r.keys) // order-free: a copy
	}
	return true
}

// LockLists returns the lists of regions, by ID. It omits a region if the index may lack one of its locks, or
// has many of them.
func (x *Executor) LockLists(regions []uint64) map[uint64]storage.LockList {
	k, lists := &x.memory, make(map[uint64]storage.LockList)
	for _, id := range regions {
		r := k.noted[id]
		if r == nil || !r.complete || !r.prepareListing() {
			continue
		}
		list := storage.LockList{Term: r.term, Version: r.version}
		for key := range r.keys { // order-free: sorted below
			list.Keys = append(list.Keys, keys.EncodeBytes(nil, []byte(key)))
		}
		slices.SortFunc(list.Keys, bytes.Compare)
		lists[id] = list
	}
	return lists
}

// scansAtLeader reports whether the task is a scan that may use the index, under the rules of knownUsers.
func (t *Task) scansAtLeader() bool {
	n := &t.needs
	// A scan of the present gives up if a key among its rows is locked later (optimistic_scans.go).
	consistent := n.Version > 0 && n.Version < keys.MaxTimestamp || n.Present
	return n.Rows > 0 && n.Isolated && consistent && !t.Target.Replica
}

// completeIndex returns the noted keys of a task's region, or nil if they may lack a lock. Then it decides
// whether the task searches for all locks of the region.
func (k *leaderMemory) completeIndex(t *Task) *notedLocks {
	if k.noted == nil {
		k.restartIndex(t)
	}
	if k.noted == nil || k.unknown > 0 {
		return nil
	}
	r := k.noted[t.Target.RegionID]
	if r == nil {
		if k.size >= maxNoted { // for instance requests with many wrong region IDs
			k.turnOff()
			return nil
		}
		r = k.notedIn(t.Target.RegionID, leadership{})
	}
	if !r.complete {
		t.index.findsLocks, t.index.notedSince = r.missed%searchEvery == 0, k.began
		r.missed++
		return nil
	}
	return r
}

// isNoted reports whether a key is noted. Then the end of its lock has not been applied yet.
func (x *lockIndex) isNoted(regionID uint64, user []byte) (noted bool) {
	if r := x.noted[regionID]; r != nil {
		_, noted = r.keys[string(user)]
	}
	return noted
}

// restartIndex counts a command while the index is off, and starts the index again after enough of them.
func (k *leaderMemory) restartIndex(t *Task) {
	k.commandsUntilRestart--
	if k.commandsUntilRestart > 0 {
		return
	}
	k.noted = make(map[uint64]*notedLocks)
	k.began++
	k.unknown = k.latched
	if t.Latched() { // this task locks nothing before it is noted
		t.index.notedSince = k.began
		k.unknown--
	}
}

// turnOff turns the index off for the next maxNoted commands.
func (x *lockIndex) turnOff() { *x = lockIndex{commandsUntilRestart: maxNoted, began: x.began} }

// left is called when a task with latches leaves.
func (x *lockIndex) left(t *Task) {
	if x.noted != nil && t.index.notedSince < x.began {
		x.unknown--
	}
}

// notedIn returns the noted keys of a region for a leadership, or for a later one if the index has it.
func (x *lockIndex) notedIn(regionID uint64, now leadership) *notedLocks {
	r := x.noted[regionID]
	if r == nil || r.term < now.term || r.version < now.version {
		if r == nil {
			x.size++
		} else {
			x.size -= len(r.keys)
		}
		r = &notedLocks{leadership: now, keys: make(map[string]struct{})}
		x.noted[regionID] = r
	}
	return r
}

// noteLocks records the keys that a write is going to lock.
func (k *leaderMemory) noteLocks(t *Task) {
	for i := range t.Result.Writes {
		if m := &t.Result.Writes[i]; m.CF == engine.Lock && m.Op == storage.Put && k.noted != nil {
			k.add(k.notedIn(t.Target.RegionID, t.read.shown), m.Key)
		}
	}
}

func (k *leaderMemory) add(r *notedLocks, encoded []byte) {
	user, ok := k.userKey(encoded)
	if !ok {
		return // no command searches for such a lock
	}
	before := len(r.keys)
	r.keys[string(user)] = struct{}{}
	r.most = max(r.most, len(r.keys))
	k.size += len(r.keys) - before
	if k.size > maxNoted {
		k.turnOff()
	}
}

// forgetLocks removes the keys whose locks an applied write has deleted.
func (k *leaderMemory) forgetLocks(t *Task) {
	r := k.noted[t.Target.RegionID]
	for i := range t.Result.Writes {
		if m := &t.Result.Writes[i]; r != nil && m.CF == engine.Lock && m.Op == storage.Delete {
			if user, ok := k.userKey(m.Key); ok {
				before := len(r.keys)
				delete(r.keys, string(user))
				k.size += len(r.keys) - before
			}
		}
	}
}

// learn records what a task has found in its snapshot: a new leadership, or all locks.
func (k *leaderMemory) learn(t *Task) {
	found := t.index.foundLocks
	t.index.foundLocks = nil
	if t.index.notedSince < k.began {
		found = nil // it lacks the locks that were written while the index was off
	}
	used := cmp.Or(t.recalled.unlocked, t.recalled.listed)
	changed := used != nil && used.leadership != t.read.shown
	if k.noted == nil || found == nil && !changed {
		return
	}
	r := k.notedIn(t.Target.RegionID, t.read.shown)
	for _, key := range found {
		k.add(r, key)
		if k.noted == nil {
			return
		}
	}
	r.complete = r.complete || found != nil && r.leadership == t.read.shown
}

// allLocks returns the stored keys of all locks of a region, or nil after an error.
func allLocks(snap storage.Snapshot) [][]byte {
	r := snap.Region()
	all := engine.IterOptions{Lower: r.GetStartKey(), Upper: r.GetEndKey(), KeyOnly: true}
	it, err := snap.NewIterator(engine.Lock, all)
	if err != nil {
		return nil
	}
	found := [][]byte{}
	for ok := it.SeekGE(nil); ok && len(found) <= maxNoted; ok = it.Next() {
		found = append(found, append([]byte(nil), it.Key()...))
	}
	if it.Close() != nil {
		return nil
	}
	return found
}
