package raftstore

import (
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
)

// findLocks lists the locks of all regions for the apply machine (stored_locks.go in package apply). After an
// error the list is not whole, which only makes the machine write all deletions. The engine itself reports
// its damage or failure.
func (d *Disk) findLocks(t *apply.FindLocks) *apply.FoundLocks {
	found := &apply.FoundLocks{Task: t}
	snap := d.Data.NewSnapshot()
	defer func() { _ = snap.Close() }()
	it, err := snap.NewIterator(engine.Lock, engine.IterOptions{KeyOnly: true})
	if err != nil {
		return found
	}
	more := it.SeekGE(nil)
	for more && found.Add(it.Key()) {
		more = it.Next()
	}
	found.Whole = it.Close() == nil && !more
	return found
}
