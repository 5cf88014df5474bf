package closed

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/storage"
)

func listOf(term, version uint64, users ...string) storage.LockList {
	list := storage.LockList{Term: term, Version: version}
	for _, user := range users {
		list.Keys = append(list.Keys, stored(user))
	}
	return list
}

// tickWith returns the timestamp that a tick with a list of locks closes, and the number of its iterators.
func (r *rig) tickWith(list storage.LockList, ts uint64) (closedAt uint64, iterators int) {
	r.l.Begin()
	r.l.Due(r.view, r.now)
	closed, _ := r.l.Tick(&Tick{
		Timestamp: ts, Locks: map[uint64]storage.LockList{7: list}, Snapshot: counted{r.db.NewSnapshot(), &iterators},
		Led: []machine.Led{{RegionView: r.view, Applied: r.applied, Leased: true}},
	})
	require.Len(r.t, closed, 1)
	return closed[0].Timestamp, iterators
}

func TestListedLocksNeedNoIterator(t *testing.T) {
	r := newRig(t)
	r.view = viewOn(1, regionOf(7, 5, "b", "y"), 6, 0)
	r.put("a", &keys.Lock{Kind: keys.KindPut, StartTS: 10}) // in another region
	r.put("b", &keys.Lock{Kind: keys.KindPessimistic, StartTS: 20})
	r.put("d", &keys.Lock{Kind: keys.KindPut, StartTS: 80})
	r.put("e", &keys.Lock{Kind: keys.KindDelete, StartTS: 80})
	r.put("f", &keys.Lock{Kind: keys.KindPut, StartTS: 90})
	r.put("y", &keys.Lock{Kind: keys.KindPut, StartTS: 10}) // in another region
	closedAt, iterators := r.tickWith(listOf(6, 5, "a", "b", "c", "d", "e", "f", "y"), 100)
	require.Equal(t, uint64(80), closedAt)
	require.Zero(t, iterators)
	require.Equal(t, stored("e"), r.l.Held()[0].Key)
}

// T20: the list of another term or range lacks the locks that another leader or region has written.
func TestAListOfAnotherLeadershipIsIgnored(t *testing.T) {
	for name, list := range map[string]storage.LockList{"term": listOf(5, 5), "version": listOf(6, 4)} {
		r := newRig(t)
		r.put("a", &keys.Lock{Kind: keys.KindPut, StartTS: 50})
		closedAt, _ := r.tickWith(list, 100)
		require.Equal(t, uint64(50), closedAt, name)
	}
}

// T20: a lock that is written between the list and the snapshot commits above that tick's timestamp, but
// perhaps below that of the next tick.
func TestAnUnlistedLockCountsAtTheNextTick(t *testing.T) {
	r := newRig(t)
	r.put("a", &keys.Lock{Kind: keys.KindPut, StartTS: 90, MinCommitTS: 105})
	closedAt, _ := r.tickWith(listOf(6, 5), 100)
	require.Equal(t, uint64(100), closedAt)
	r.closes(110, 104)
}

func TestOnlyWrittenRegionsAreBusy(t *testing.T) {
	r := newRig(t)
	r.closes(100, 100)
	r.closes(110, 110)
	require.Empty(t, r.l.Busy())
	r.put("a", nil)
	r.closes(120, 120)
	require.Equal(t, []uint64{7}, r.l.Busy())
	r.closes(130, 130)
	require.Empty(t, r.l.Busy())
}
