package node

import (
	"bytes"
	"fmt"
	"sync/atomic"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
)

// reserving is the store's part in the change of a cluster with transactions to one with keyspaces
// (scheduler/machine/reserve.go has the steps). The store continues to serve transactions.
type reserving struct {
	// rejects is set while clients of API version 1 may not write keys that belong to keyspaces: during the
	// change, and as long as the cluster has keyspaces.
	rejects atomic.Bool
	// reserves is the number of the last attempt for which rejects was set. The answer to it has the store's
	// reports, which it shares with emptying.
	reserves atomic.Uint64
	// logs has, for each replica that could contain such keys, the last index of its log when all stores had
	// begun to reject them. Only checkReserved uses it.
	logs map[uint64]uint64
	// looks counts the checks since the attempt seen began. Only checkReserved uses both.
	looks int
	seen  uint64
}

// hearReserving handles the scheduler's state of the change. A store that starts rejects the keys at once,
// because the other stores may already rely on that.
func (n *Node) hearReserving(c *registration.Cluster) {
	switch r := &n.reserving; {
	case c.Data == registration.KeyspaceData:
		r.rejects.Store(true)
	case c.Reserving == 0:
		r.rejects.Store(false)
	case n.store == nil:
		r.rejects.Store(true)
		r.reserves.Store(c.Reserving)
	}
}

// checkReserved performs the next step of the change. It is called at the interval of the store's heartbeats.
func (n *Node) checkReserved() {
	r, e, c := &n.reserving, &n.emptying, n.scheduler.cluster.Load()
	if c == nil || c.Reserving == 0 {
		r.logs = nil
		return
	}
	number := c.Reserving
	if r.seen != number {
		r.seen, r.looks, r.logs = number, 0, nil
	}
	if e.emptied.Load() == number || e.full.Load() == number {
		return
	}
	checks := r.logs != nil
	if checks && !n.logsReached(r.logs) {
		return
	}
	r.looks++
	found, leads := n.keyOfKeyspace()
	switch {
	case found != "" && !leads && r.looks <= fullLooks: // the followers may only lack the deletion
	case found != "":
		e.fullIn.Store(found)
		e.full.Store(number)
	case r.reserves.Load() != number:
		r.rejects.Store(true)
		n.server.AwaitSubmitted()
		r.reserves.Store(number)
	case checks:
		e.emptied.Store(number)
	case c.Reserved:
		r.logs = n.lastIndexes()
	}
}

// modes are the ranges of the keys that belong to keyspaces.
func modes() (list []engine.Range) {
	for _, m := range []keyspace.Mode{keyspace.Raw, keyspace.Txn} {
		start, end := keyspace.ModeRange(m)
		list = append(list, engine.Range{Start: start, End: end})
	}
	return list
}

// keyOfKeyspace describes a key on this store that would belong to a keyspace, or returns an empty string. An
// old version of a key, a lock or a record counts too. leads is set if this store leads the key's region.
func (n *Node) keyOfKeyspace() (found string, leads bool) {
	for _, in := range modes() {
		left, err := n.replicasWithin(in)
		for _, v := range left {
			if err == nil && (found == "" || v.IsLeader) {
				leads = v.IsLeader
				found, err = n.firstKey(v.Region.Id, *overlap(v.Region, in))
			}
		}
		if err != nil {
			return "a part that cannot be read: " + err.Error(), false
		}
		if found != "" {
			break
		}
	}
	return found, leads
}

// firstKey describes the first key of a region in a range.
func (n *Node) firstKey(id uint64, in engine.Range) (string, error) {
	snap := n.engines.dataEngine.NewSnapshot()
	defer func() { _ = snap.Close() }()
	cf, _, err := holdsAny(snap, in)
	if err != nil {
		return "", err
	}
	it, err := snap.NewIterator(cf, engine.IterOptions{Lower: in.Start, Upper: in.End, KeyOnly: true})
	if err != nil {
		return "", err
	}
	var key []byte
	if it.SeekGE(nil) {
		key = bytes.Clone(it.Key())
	}
	if err := it.Close(); err != nil || key == nil { // it was deleted meanwhile
		return "", err
	}
	if encoded, _, err := keys.SplitVersion(key); err == nil && cf != engine.Lock {
		key = encoded
	}
	if user, err := keys.DecodeKey(key); err == nil {
		key = user
	}
	return fmt.Sprintf("the key %q in region %d", key, id), nil
}

// lastIndexes returns the last index in the log of each replica that could contain keys of keyspaces.
func (n *Node) lastIndexes() map[uint64]uint64 {
	logs := make(map[uint64]uint64)
	complete := true
	n.store.Views(func(id uint64, v *machine.RegionView) bool {
		for _, in := range modes() {
			if !v.Initialized || overlap(v.Region, in) == nil {
				continue
			}
			if report := n.inspect(id); report != nil {
				logs[id] = report.Log.Last
			} else if !v.Gone {
				complete = false
			}
		}
		return complete
	})
	if !complete { // a region is too busy to answer: try again
		return nil
	}
	return logs
}

// logsReached reports whether the replicas have applied their logs up to the given indexes. A replica that no
// longer exists was merged, after it had applied its log, or is elsewhere.
func (n *Node) logsReached(logs map[uint64]uint64) bool {
	for id, last := range logs { // order-free: all must have reached theirs
		if v := n.store.View(id); v == nil || v.Gone {
			continue
		}
		if report := n.inspect(id); report == nil || report.Log.Applied < last {
			return false
		}
	}
	return true
}
