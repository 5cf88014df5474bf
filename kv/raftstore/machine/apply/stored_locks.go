package apply

// A follower applies many entries in one batch, so most locks are written and deleted in the same batch, and
// never reach the engine. Their tombstones would be a quarter of all that a transaction across regions
// inserts into the stores' memtables. So the machine keeps the keys of the locks that its engine has, and
// omits the deletion of any other key.
//
// S30: a deletion is omitted only if the engine certainly lacks the key. The log cannot show that: after a
// crash during the installation of a snapshot, entries are applied again to data that is ahead of them. So
// the keys come from the engine itself:
//
//	unknown    At first, and after a snapshot or tables have added data. All deletions are written.
//	searching  The machine notes the locks that it writes, and a FindLocks job lists those in the engine.
//	complete   The keys include every lock in the engine.

// storedLocks is a superset of the keys in the column family lock, if it is complete.
type storedLocks struct {
	// keys is nil while they are unknown. size is their memory in bytes.
	keys     map[string]struct{}
	size     int
	complete bool
	// search is the number of the last FindLocks.
	search uint64
	// deleted counts the deletions since the keys became unknown, or since their search began. Unknown keys
	// are searched when it exceeds patience.
	deleted, patience int
}

const (
	// maxStoredLocks limits storedLocks.size, in which each key has an overhead. Beyond it, as in a large
	// transaction, the keys are unknown again.
	maxStoredLocks, storedLockOverhead = 4 << 20, 48
	// A search crosses the tombstones of all regions. So each one waits for more deletions than the last one, up
	// to maxPatience. A store that keeps receiving snapshots would otherwise search all the time. Once a search
	// has served for so many deletions, the next one need not wait.
	maxPatience = 1 << 18
)

// FindLocks is a job that lists the engine's locks. The shell starts it after the batch, and returns the
// result in Work.Locks.
type FindLocks struct{ search uint64 }

// JobRegion returns 0, because the job concerns all regions.
func (*FindLocks) JobRegion() uint64 { return 0 }

// FoundLocks is the result of FindLocks.
type FoundLocks struct {
	Task *FindLocks
	// Whole is set if every lock was added.
	Whole bool
	keys  []string
	size  int
}

// Add adds a lock's key. It returns false if there are too many locks.
func (f *FoundLocks) Add(key []byte) bool {
	f.keys = append(f.keys, string(key))
	f.size += len(key) + storedLockOverhead
	return f.size <= maxStoredLocks
}

func (l *storedLocks) forget() { *l = storedLocks{search: l.search, patience: l.patience} }

// add notes a lock that the engine has, or is going to have.
func (l *storedLocks) add(key string) {
	before := len(l.keys)
	if l.keys != nil {
		l.keys[key] = struct{}{}
	}
	l.size += (len(l.keys) - before) * (len(key) + storedLockOverhead)
	if l.size > maxStoredLocks {
		l.forget()
	}
}

// remove notes the deletion of a lock, and reports whether the engine may have the lock.
func (l *storedLocks) remove(key []byte) (mayBeStored bool) {
	l.deleted++
	if _, ok := l.keys[string(key)]; !ok {
		return !l.complete
	}
	delete(l.keys, string(key))
	l.size -= len(key) + storedLockOverhead
	return true
}

// endBatch is called after the last write of a batch.
func (l *storedLocks) endBatch(round *Effects) {
	switch {
	case round.Install != nil || len(round.Ingest) > 0:
		l.forget()
	case l.keys == nil && l.deleted > l.patience:
		l.keys, l.deleted = make(map[string]struct{}), 0
		l.search++
		l.patience = min(4*l.patience+1, maxPatience)
		round.FindLocks = &FindLocks{search: l.search}
	case l.complete && l.deleted > maxPatience:
		l.patience = 0
	}
}

// take adds the result of a search, and reports whether there is one. Some of its locks may be deleted by
// now. They only cause a needless deletion.
func (l *storedLocks) take(found *FoundLocks) bool {
	switch {
	case found == nil:
		return false
	case l.keys == nil || found.Task.search != l.search: // data was added since the search began
	case !found.Whole:
		l.forget()
	default:
		for _, key := range found.keys {
			l.add(key)
		}
		l.complete = l.keys != nil
	}
	return true
}
