package closed

import (
	"bytes"
	"slices"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/proto/region"
)

// Gc must resolve the old locks, which are those below the txn safe point. A store rules them out for the
// regions that it leads, without waking these regions. To look into its engine is not enough: a hibernating
// leader may be deposed, and lack a lock that its successor has written. A closed timestamp above the safe
// point is not enough either, because an old transaction may lock a key long after its start.
//
// T39: after all stores have begun to reject such locks, the shell performs these steps in order.
//
//  1. Load the views of the regions that the store leads.
//  2. List the old locks that are only in memory. A prewrite may still turn them into stored locks.
//  3. Get a timestamp from the scheduler, the fence.
//  4. Wait until the regions have closed the fence. That proves that their leaders were not deposed before
//     step 3, and have applied all that was acknowledged until then.
//  5. Take a snapshot, and search the regions that the store has led since step 1.

// LockCheck finds the regions without old locks. It is not safe for concurrent use.
type LockCheck struct {
	safePoint uint64
	// views are those of step 1, by region.
	views map[uint64]*machine.RegionView
	// Pending are the regions that have not closed the fence yet, and Confirmed those that have.
	Pending, Confirmed []uint64
}

// NewLockCheck receives the results of steps 1 and 2. inMemory has stored keys in ascending order.
func NewLockCheck(safePoint uint64, led []machine.Led, inMemory [][]byte) *LockCheck {
	c := &LockCheck{safePoint: safePoint, views: make(map[uint64]*machine.RegionView, len(led))}
	for _, l := range led {
		first, _ := slices.BinarySearchFunc(inMemory, l.Region.StartKey, bytes.Compare)
		if first == len(inMemory) || !region.Contains(l.Region, inMemory[first]) {
			c.views[l.Region.Id] = l.RegionView
			c.Pending = append(c.Pending, l.Region.Id)
		}
	}
	return c
}

// Confirm is step 4, which the shell repeats for as long as it wants to wait. Confirm gives up the regions
// that have a new leader or range, and those whose timestamps a lock holds back.
func (c *LockCheck) Confirm(fence uint64, replicas *Replicas, held []Held) {
	isHeld := make(map[uint64]bool, len(held))
	for _, h := range held {
		isHeld[h.RegionID] = true
	}
	var pending []uint64
	for _, id := range c.Pending {
		closed, _ := replicas.At(c.views[id])
		switch {
		case closed >= fence:
			c.Confirmed = append(c.Confirmed, id)
		case !isHeld[id] && replicas.view(id).StillLeads(c.views[id]):
			pending = append(pending, id)
		}
	}
	c.Pending = pending
}

// Resolved is step 5, with the result of raftkv.Storage.LedOf for the confirmed regions. It returns the
// ranges of the regions without old locks.
func (c *LockCheck) Resolved(snap engine.Snapshot, led []machine.Led) (resolved []keyrange.Range) {
	for _, l := range led {
		if l.StillLeads(c.views[l.Region.Id]) && c.isResolved(snap, l.Region) {
			resolved = append(resolved, keyrange.Range{Start: l.Region.StartKey, End: l.Region.EndKey})
		}
	}
	return resolved
}

// isResolved reports whether a region certainly has no old lock. It leaves regions with very many locks to
// the sweep, and also those that it cannot read. The sweep then reports the error.
func (c *LockCheck) isResolved(snap engine.Snapshot, r *metapb.Region) bool {
	it, err := snap.NewIterator(engine.Lock, engine.IterOptions{Lower: r.StartKey, Upper: r.EndKey})
	if err != nil {
		return false
	}
	more := it.SeekGE(nil)
	for visited := 0; more && visited < maxLocks; visited++ {
		l, err := keys.DecodeLock(it.Value())
		if err != nil || l.StartTS < c.safePoint {
			break
		}
		more = it.Next()
	}
	err = it.Close() // a failed iterator looks like an exhausted one
	return err == nil && !more
}
