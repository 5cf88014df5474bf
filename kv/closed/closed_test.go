package closed

import (
	"fmt"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
)

const second = machine.Instant(time.Second)

// stored returns the form in which regions and locks have a user's key.
func stored(user string) []byte {
	if user == "" {
		return nil
	}
	return keys.EncodeBytes(nil, []byte(user))
}

// regionOf returns a region with peers 1 to 3 on the stores 1 to 3, and a learner on store 4.
func regionOf(id, version uint64, start, end string) *metapb.Region {
	r := &metapb.Region{
		Id: id, StartKey: stored(start), EndKey: stored(end), RegionEpoch: &metapb.RegionEpoch{Version: version, ConfVer: 1},
	}
	for store := uint64(1); store <= 4; store++ {
		r.Peers = append(r.Peers, &metapb.Peer{Id: id*10 + store, StoreId: store})
	}
	r.Peers[3].Role = metapb.PeerRole_Learner
	return r
}

// viewOn returns the view of a region's peer on a store.
func viewOn(store uint64, r *metapb.Region, term, applied uint64) *machine.RegionView {
	return &machine.RegionView{
		Region: r, PeerID: r.Peers[store-1].Id, Term: term, Initialized: true, Log: machine.LogStatus{Applied: applied},
	}
}

// rig is a store that leads one region.
type rig struct {
	t    *testing.T
	db   *memdb.DB
	l    *Leader
	view *machine.RegionView
	// applied is the index of the last entry.
	applied uint64
	now     machine.Instant
	leased  bool
	writers map[uint64]uint64
}

func newRig(t *testing.T) *rig {
	view := viewOn(1, regionOf(7, 5, "", ""), 6, 0)
	return &rig{t: t, db: memdb.New(), l: NewLeader(1), view: view, applied: 10, leased: true}
}

// put applies an entry that writes a lock, or deletes it if l is nil.
func (r *rig) put(key string, l *keys.Lock) {
	batch := r.db.NewBatch()
	if l == nil {
		batch.Delete(engine.Lock, stored(key))
	} else {
		batch.Put(engine.Lock, stored(key), l.AppendTo(nil))
	}
	require.NoError(r.t, batch.Commit(false))
	r.applied++
}

func (r *rig) tick(ts uint64) ([]Closed, []*Search, engine.Snapshot) {
	r.now += second
	r.l.Begin()
	r.l.Due(r.view, r.now)
	snap := r.db.NewSnapshot()
	closed, long := r.l.Tick(&Tick{
		Timestamp: ts, Writers: r.writers, Snapshot: snap, Now: r.now,
		Led: []machine.Led{{RegionView: r.view, Applied: r.applied, Leased: r.leased}},
	})
	return closed, long, snap
}

// closes requires that a tick closes a timestamp at the applied index.
func (r *rig) closes(ts, want uint64) {
	r.t.Helper()
	closed, _, _ := r.tick(ts)
	require.Equal(r.t, []Closed{{7, 6, Pair{r.applied, want, 5}}}, closed)
}

// T20: locks of transactions that write hold the timestamp back, until they commit or are rolled back.
func TestLocksHoldTheTimestamp(t *testing.T) {
	r := newRig(t)
	r.closes(100, 100)
	r.put("a", &keys.Lock{Kind: keys.KindPessimistic, StartTS: 50})
	r.put("b", &keys.Lock{Kind: keys.KindLock, StartTS: 50})
	r.closes(110, 110)
	r.put("c", &keys.Lock{Kind: keys.KindPut, StartTS: 105})
	r.put("d", &keys.Lock{Kind: keys.KindDelete, StartTS: 103, MinCommitTS: 109})
	r.closes(120, 105)
	r.put("c", nil)
	r.closes(130, 108)
	r.put("d", &keys.Lock{Kind: keys.KindDelete, StartTS: 103, MinCommitTS: 126}) // a reader has pushed it
	r.closes(140, 125)
	require.Equal(t, uint64(103), r.l.Held()[0].StartTS)
	r.put("d", nil)
	r.closes(150, 150)
	require.Empty(t, r.l.Held())
}

// T20: a write in progress whose commit timestamp this store has chosen is in no snapshot yet.
func TestWritersHoldTheTimestamp(t *testing.T) {
	r := newRig(t)
	r.writers = map[uint64]uint64{7: 90, 8: 10}
	r.closes(100, 90)
	r.writers = nil
	r.closes(110, 110)
}

// counted counts the searches for locks.
type counted struct {
	engine.Snapshot
	searches *int
}

func (c counted) NewIterator(cf engine.CF, opts engine.IterOptions) (engine.Iterator, error) {
	*c.searches++
	return c.Snapshot.NewIterator(cf, opts)
}

// A large transaction is committed key by key. Its locks are searched only a few times.
func TestALargeTransactionIsSearchedRarely(t *testing.T) {
	const locks = 500
	r, searches := newRig(t), 0
	for i := range locks {
		r.put(fmt.Sprintf("%03d", i), &keys.Lock{Kind: keys.KindPut, StartTS: 50})
	}
	for i := range locks {
		r.l.Begin()
		r.l.Due(r.view, 0)
		closed, _ := r.l.Tick(&Tick{
			Timestamp: uint64(100 + i), Snapshot: counted{r.db.NewSnapshot(), &searches},
			Led: []machine.Led{{RegionView: r.view, Applied: r.applied, Leased: true}},
		})
		require.Equal(t, uint64(50), closed[0].Timestamp)
		r.put(fmt.Sprintf("%03d", i), nil)
	}
	r.closes(1000, 1000)
	require.Equal(t, 1, searches)
}

// A search through many locks continues in the background, on the snapshot of its tick.
func TestALongSearch(t *testing.T) {
	r := newRig(t)
	for i := range maxLocks + 10 {
		r.put(fmt.Sprintf("%05d", i), &keys.Lock{Kind: keys.KindPut, StartTS: uint64(90_000 - i)})
	}
	at := r.applied
	closed, long, snap := r.tick(100_000)
	require.Empty(t, closed)
	require.Len(t, long, 1)
	r.put("00000", nil)
	closed, again, _ := r.tick(100_001)
	require.Empty(t, closed, "the first search still runs")
	require.Empty(t, again)
	closed = r.l.Searched(long[0], long[0].Continue(snap), r.now)
	require.Equal(t, []Closed{{7, 6, Pair{at, 90_000 - maxLocks - 9, 5}}}, closed)
	r.closes(100_002, 90_000-maxLocks-9)
}

// T20: without a lease, a majority of the voters must know the term, and must have been asked after the
// timestamp was issued.
func TestConfirmation(t *testing.T) {
	r := newRig(t)
	r.leased = false
	nothing := func(uint64) (Pair, bool) { return Pair{}, false }
	closed, _, _ := r.tick(100)
	require.Empty(t, closed)
	first := r.l.Messages(100, nothing)
	require.Len(t, first, 3)
	require.Equal(t, uint64(6), first[0].Request.Regions[0].Term)
	require.False(t, r.l.Due(r.view, r.now+second), "idle regions have their turn every two seconds")

	closed, _, _ = r.tick(200)
	require.Empty(t, closed)
	yes := func(ts uint64) *kvrpcpb.CheckLeaderResponse {
		return &kvrpcpb.CheckLeaderResponse{Ts: ts, Regions: []uint64{7}}
	}
	require.Empty(t, r.l.Answered(2, yes(100)), "an answer to an earlier question")
	require.Empty(t, r.l.Answered(4, yes(200)), "a learner")
	require.Equal(t, []Closed{{7, 6, Pair{r.applied, 200, 5}}}, r.l.Answered(3, yes(200)))
	require.Empty(t, r.l.Answered(2, yes(200)), "it is already published")
	closed, _, _ = r.tick(250)
	require.Empty(t, closed, "the votes for the last pair do not count")

	r.view.Region = regionOf(7, 5, "", "")
	r.view.Region.Peers = r.view.Region.Peers[:1]
	r.closes(300, 300)
}

// Only a voter that knows exactly this term proves that there is no later leader.
func TestWhoConfirms(t *testing.T) {
	r := regionOf(7, 5, "", "")
	require.True(t, Confirms(viewOn(2, r, 6, 0), 6))
	require.False(t, Confirms(viewOn(2, r, 7, 0), 6), "it may have voted for a later leader")
	require.False(t, Confirms(viewOn(2, r, 5, 0), 6), "it is new")
	require.False(t, Confirms(viewOn(4, r, 6, 0), 6), "a learner does not vote")
	require.False(t, Confirms(&machine.RegionView{Region: r, PeerID: 72, Term: 6}, 6), "it has no data")
	require.False(t, Confirms(nil, 6))
}
