package node

import (
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/proto/registration"
)

// emptying is the store's part in a change of the cluster's kind of data. The scheduler sends a number that
// identifies the change. From then on the store rejects all requests, and checks whether it is empty. It
// serves requests again when the scheduler sends no number.
type emptying struct {
	number atomic.Uint64
	// emptied and full are the numbers for which the store was found to be empty, or to have data.
	emptied, full atomic.Uint64
	fullIn        atomic.Value // a string: where the data is
	// looks counts the checks since the number was seen. Only lookWhetherEmpty uses looks and seen.
	looks int
	seen  uint64
}

const (
	// restingLooks is the number of checks after which the requests that were in progress have ended. Only then
	// can the store be empty.
	restingLooks = 3
	// fullLooks is the number of checks after which a store counts as full even if only its followers have data.
	// Before that, the followers may only lack the deletions.
	fullLooks = 6
)

// errEmptying makes clients try again, because the change is over soon.
var errEmptying = &region.ServerIsBusyError{
	Reason: "this cluster is about to change its kind of data, and serves none for about a minute",
}

// hearEmptying stores the scheduler's number, or 0.
func (n *Node) hearEmptying(number uint64) {
	if n.emptying.number.Swap(number) != number && n.server != nil {
		n.server.ForgetData()
	}
}

// lookWhetherEmpty checks whether the store is empty. It is called at the interval of the store's heartbeats.
func (n *Node) lookWhetherEmpty() error {
	e := &n.emptying
	number := e.number.Load()
	if number != e.seen {
		e.seen, e.looks = number, 0
	}
	if e.looks++; number == 0 || e.emptied.Load() == number || e.full.Load() == number {
		return nil
	}
	applied := n.logsApplied() // first: the data that is read next then includes all entries
	left, err := n.replicasWithin(engine.Range{})
	empty, full := judge(e.looks, applied, left, err)
	switch {
	case e.number.Load() != number: // the attempt has ended meanwhile
	case full:
		e.fullIn.Store(n.whereData(left, err))
		e.full.Store(number)
	case empty:
		if err := n.engines.directory().SetData(""); err != nil {
			return err
		}
		n.claims.held.Store(registration.Data(""))
		e.emptied.Store(number)
	}
	return nil
}

// judge reports whether a store is empty or full, after a number of checks. If a leader still has data
// although all logs are applied, the store is full at once: the leader will not delete that data any more.
func judge(looks int, applied bool, left []*machine.RegionView, err error) (empty, full bool) {
	if err != nil || len(left) > 0 { // a part that cannot be read may contain data
		leads := slices.ContainsFunc(left, func(v *machine.RegionView) bool { return v.IsLeader })
		return false, applied && leads || looks > fullLooks
	}
	return applied && looks > restingLooks, false
}

// whereData names the column family of the first replica with data.
func (n *Node) whereData(left []*machine.RegionView, err error) string {
	if len(left) > 0 {
		snap := n.engines.dataEngine.NewSnapshot()
		defer func() { _ = snap.Close() }()
		r := left[0].Region
		var cf engine.CF
		if cf, _, err = holdsAny(snap, engine.Range{Start: r.StartKey, End: r.EndKey}); err == nil {
			return fmt.Sprintf("column family %s of region %d", cf, r.Id)
		}
	}
	return "a part that cannot be read: " + err.Error()
}

// logsApplied reports whether no replica's log has an entry that could still add data.
func (n *Node) logsApplied() bool {
	all := true
	n.store.Views(func(id uint64, v *machine.RegionView) bool {
		if v.Initialized {
			r := n.inspect(id)
			all = r != nil && r.Log.Applied == r.Log.Last
		}
		return all
	})
	return all
}
