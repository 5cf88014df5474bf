package closed

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
)

// T39: the region has the keys from b to d.
func TestWhichRegionsAreResolved(t *testing.T) {
	const safePoint, fence = 100, 200
	old := &keys.Lock{Kind: keys.KindPessimistic, StartTS: safePoint - 1}
	for name, c := range map[string]struct {
		locks    map[string]*keys.Lock
		inMemory [][]byte
		// behind is how far the closed timestamp stays below the fence.
		behind uint64
		// change happens before the last step.
		change   func(*machine.RegionView)
		resolved bool
	}{
		"no lock":               {resolved: true},
		"a young lock":          {locks: map[string]*keys.Lock{"c": {Kind: keys.KindLock, StartTS: safePoint}}, resolved: true},
		"locks of neighbours":   {locks: map[string]*keys.Lock{"a": old, "d": old}, resolved: true},
		"neighbours in memory":  {inMemory: [][]byte{stored("a"), stored("d")}, resolved: true},
		"an old lock":           {locks: map[string]*keys.Lock{"b": {Kind: keys.KindLock, StartTS: fence}, "c": old}},
		"an old lock in memory": {inMemory: [][]byte{stored("a"), stored("b")}},
		"a deposed leader":      {behind: 1},
		"a new term":            {change: func(v *machine.RegionView) { v.Term++ }},
		"a merge":               {change: func(v *machine.RegionView) { v.Region = regionOf(7, 6, "b", "") }},
	} {
		r, view := newRig(t), viewOn(1, regionOf(7, 5, "b", "d"), 6, 10)
		view.IsLeader, view.Ready = true, true
		for key, l := range c.locks {
			r.put(key, l)
		}
		replicas := NewReplicas(1, func(uint64) *machine.RegionView { return view })
		check := NewLockCheck(safePoint, []machine.Led{{RegionView: view}}, c.inMemory)
		check.Confirm(fence, replicas, nil)
		require.Empty(t, check.Confirmed, name)
		replicas.Publish([]Closed{{7, 6, Pair{10, fence - c.behind, 5}}})
		check.Confirm(fence, replicas, nil)
		check.Confirm(fence, replicas, []Held{{RegionID: 7}})
		require.Empty(t, check.Pending, "%s: the check does not wait for a lock", name)

		later := *view
		if c.change != nil {
			c.change(&later)
		}
		var led []machine.Led
		for range check.Confirmed {
			led = append(led, machine.Led{RegionView: &later})
		}
		var want []keyrange.Range
		if c.resolved {
			want = []keyrange.Range{{Start: stored("b"), End: stored("d")}}
		}
		require.Equal(t, want, check.Resolved(r.db.NewSnapshot(), led), name)
	}
}
