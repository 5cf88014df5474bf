package feed

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/region"
)

// rig has a machine with empty regions: every page is empty, and all values are short.
type rig struct {
	t         *testing.T
	m         *Machine
	now       time.Duration
	observers map[uint64]uint64
	index     uint64
	pairs     map[uint64]Pair
	follower  bool
	// merging regions refuse observers.
	merging bool
	// holds keeps the pages waiting.
	holds bool
	pages []*PageRequest
}

func newRig(t *testing.T, change ...func(*Limits)) *rig {
	limits := DefaultLimits()
	for _, c := range change {
		c(&limits)
	}
	r := &rig{t: t, m: New(limits), observers: make(map[uint64]uint64), pairs: make(map[uint64]Pair), index: 10}
	r.m.Open(0, 1)
	return r
}

func regionOf(id uint64) *metapb.Region {
	return &metapb.Region{Id: id, RegionEpoch: &metapb.RegionEpoch{Version: 1}}
}

func (r *rig) view(id uint64) *machine.RegionView {
	if id > 100 {
		return nil
	}
	leader := &metapb.Peer{Id: 2, StoreId: 2}
	return &machine.RegionView{Region: regionOf(id), PeerID: 1, IsLeader: !r.follower, Leader: leader, Initialized: true}
}

func (r *rig) register(regionID, request uint64) {
	q := &Request{Stream: 1, RegionID: regionID, RequestID: request, Version: 1, Checkpoint: 5}
	r.m.Register(r.now, q, r.view(regionID), 0)
	r.settle()
}

// settle performs the machine's orders until there are none.
func (r *rig) settle() {
	for again := true; again; again = r.m.Pending() {
		e := r.m.Effects()
		r.m.Deliver(r.now)
		for _, o := range e.Observe {
			first := apply.Observed{RegionID: o.RegionID, Observer: o.Observer, Index: r.index, Begun: regionOf(o.RegionID)}
			switch {
			case o.End:
				delete(r.observers, o.RegionID)
				continue
			case r.merging:
				first.Begun, first.Ended = nil, &region.MergingError{RegionID: o.RegionID}
			default:
				r.observers[o.RegionID] = o.Observer
			}
			require.NoError(r.t, r.m.Observed(r.now, []apply.Observed{first}))
		}
		r.pages = append(r.pages, e.Pages...)
		if !r.holds {
			r.readPages()
		}
	}
}

func (r *rig) readPages() {
	for _, q := range r.pages {
		r.m.PageRead(r.now, q, &Page{Index: r.index, Last: true}, nil)
	}
	r.pages = nil
}

// write applies a change of a key.
func (r *rig) write(regionID uint64, key, value string, ts uint64) {
	w := keys.Write{Kind: keys.KindPut, StartTS: ts - 1, Value: []byte(value)}
	r.apply(regionID, entry.AppendOp(nil, entry.Put, engine.Write, keys.Version(encoded(key), ts), w.AppendTo(nil)))
}

// apply applies the body of a write.
func (r *rig) apply(regionID uint64, body []byte) {
	r.index++
	o := apply.Observed{RegionID: regionID, Observer: r.observers[regionID], Index: r.index}
	write := o
	write.Write = body
	require.NoError(r.t, r.m.Observed(r.now, []apply.Observed{write, o}))
	r.settle()
}

// tick lets time pass, and confirms the pair of each region unless the store is cut off.
func (r *rig) tick(d time.Duration, ts uint64) {
	r.now += d
	for id := range r.observers {
		if p := r.pairs[id]; ts > 0 {
			r.pairs[id] = Pair{Index: r.index, Timestamp: ts, Version: 1, Heard: p.Heard + 1}
		}
	}
	r.m.Tick(r.now, ts > 0, func(id uint64) (Pair, bool) { p, ok := r.pairs[id]; return p, ok }, r.view, 0)
	r.settle()
}

// take returns all messages of the stream.
func (r *rig) take() (got []*Message) {
	for r.m.Waits(1) {
		msg, err := r.m.Take(1)
		require.NoError(r.t, err)
		if msg != nil {
			got = append(got, msg)
		}
	}
	r.settle()
	return got
}

// only returns the only event of the stream.
func (r *rig) only() FeedEvent {
	r.t.Helper()
	got := r.take()
	require.Len(r.t, got, 1)
	require.Len(r.t, got[0].Events, 1)
	return got[0].Events[0]
}

func TestRefusalsAreLate(t *testing.T) {
	r := newRig(t, func(l *Limits) { l.Waiting = 2 })
	refused := func(regionID, request uint64, after time.Duration) error {
		r.register(regionID, request)
		r.tick(after-1, 0)
		require.Empty(t, r.take(), "some clients repeat a request at once")
		r.tick(1, 0)
		return r.only().Err
	}
	r.register(1, 1)
	require.True(t, r.only().Initialized)
	require.IsType(t, &DuplicateError{}, refused(1, 1, refusalDelay))
	require.IsType(t, &region.NotFoundError{}, refused(101, 1, refusalDelay))
	r.holds = true
	r.register(1, 2)
	r.register(1, 3)
	require.IsType(t, &BusyError{}, refused(1, 4, BusyBackoff))
	r.follower = true
	require.IsType(t, &region.NotLeaderError{}, refused(1, 4, refusalDelay))
}

func TestFeedIsGoneBeforeItsErrorArrives(t *testing.T) {
	r := newRig(t)
	r.register(1, 1)
	r.take()
	r.write(1, "a", "1", 20)
	r.tick(time.Second, 30)
	r.write(1, "b", "2", 40)
	require.NoError(t, r.m.Observed(r.now, []apply.Observed{
		{RegionID: 1, Observer: r.observers[1], Ended: region.EpochNotMatch(regionOf(1), nil)},
	}))
	r.register(1, 1) // before the client can have the error
	got := r.take()
	require.Len(t, got, 1, "neither rows nor their resolved timestamp")
	require.Len(t, got[0].Events, 2)
	require.IsType(t, &region.EpochNotMatchError{}, got[0].Events[0].Err)
	require.True(t, got[0].Events[1].Initialized)
	require.Zero(t, r.m.Stats().Bytes)
}

func TestDeregister(t *testing.T) {
	r := newRig(t)
	for id := range uint64(3) {
		r.register(id+1, 1)
		r.register(id+1, 2)
	}
	r.take()
	r.m.Deregister(r.now, 1, 2, 0)
	r.settle()
	require.Len(t, r.take()[0].Events, 3)
	require.Len(t, r.observers, 3)
	r.m.Deregister(r.now, 1, 1, 2)
	r.settle()
	require.IsType(t, &region.NotFoundError{}, r.only().Err)
	require.Len(t, r.observers, 2)
	r.m.Close(r.now, 1)
	r.settle()
	require.Empty(t, r.observers)
	require.Equal(t, Stats{}, r.m.Stats())
}

// A region of raw keys has a feed of its keyspace, and one of a client that follows all transactions. Only
// the first one gets the raw keys, and ends when they are deleted as a range or may not be read any more.
func TestRawKeysBesideTransactions(t *testing.T) {
	r := newRig(t)
	r.register(1, 1)
	start, end := keyspace.Range(keyspace.Raw, 1)
	register := func() {
		q := &Request{
			Stream: 1, RegionID: 1, RequestID: 2, Version: 1, Start: start, End: end,
			Raw: true, Layout: keyspace.V2, Keyspace: true,
		}
		r.m.Register(r.now, q, r.view(1), 100) // no safe point matters to raw keys
		r.settle()
		r.take()
	}
	register()
	key := encoded(string(keyspace.Prefix(keyspace.Raw, 1)) + "a")
	value := keyspace.AppendValue(nil, keyspace.V2, []byte("v"), 7)
	body := entry.AppendOp(nil, entry.Put, engine.Default, key, value)
	body = entry.AppendOp(body, entry.Put, engine.Default, keys.Version(encoded("x"), 5), []byte("long value of a transaction"))
	r.apply(1, body)
	e := r.only()
	require.Equal(t, uint64(2), e.RequestID)
	require.True(t, e.Encoded)
	require.Len(t, e.Rows, 1)
	require.Equal(t, &Row{Key: key, Value: []byte("v"), Expires: 7, Index: r.index}, e.Rows[0])
	r.write(1, "b", "1", 20)
	require.Equal(t, uint64(1), r.only().RequestID)

	r.apply(1, entry.AppendOp(nil, entry.DeleteRange, engine.Default, start, key))
	require.IsType(t, &CongestedError{}, r.only().Err)
	register()
	disabled := errors.New("disabled")
	r.m.Review(r.now, func(q *Request) error {
		if q.Keyspace {
			return disabled
		}
		return nil
	})
	r.settle()
	e = r.only()
	require.Equal(t, uint64(2), e.RequestID)
	require.Equal(t, disabled, e.Err)
}

// A page has all raw keys of its range, whatever the txn safe point is, and none that is deleted or expired.
func TestPageOfRawKeys(t *testing.T) {
	db := memdb.New()
	defer func() { require.NoError(t, db.Close()) }()
	state, err := (&raft_serverpb.RegionLocalState{Region: regionOf(1)}).Marshal()
	require.NoError(t, err)
	b := db.NewBatch()
	b.Put(engine.Local, keys.RegionState(1), state)
	start, end := keyspace.Range(keyspace.Raw, 1)
	stored := func(key string) []byte { return encoded(string(keyspace.Prefix(keyspace.Raw, 1)) + key) }
	b.Put(engine.Default, stored("a"), []byte("v\x00"))
	b.Put(engine.Default, stored("b"), []byte{2})
	b.Put(engine.Default, stored("c"), []byte{0})
	b.Put(engine.Default, stored("d"), keyspace.AppendValue(nil, keyspace.V2, []byte("v"), 7))
	b.Put(engine.Default, stored("e"), keyspace.AppendValue(nil, keyspace.V2, []byte("v"), 8))
	b.Put(engine.Default, end, []byte("neighbour"))
	require.NoError(t, b.Commit(false))
	require.NoError(t, b.Close())
	snap := view{db.NewSnapshot(), regionOf(1)}
	defer func() { require.NoError(t, snap.Close()) }()
	q := &PageRequest{
		RegionID: 1, Version: 1, From: Cursor{Key: start}, End: end, Raw: true, Layout: keyspace.V2, Limit: 1000, Now: 7,
	}
	p, err := ReadPage(snap, q, func() uint64 { return 100 })
	require.NoError(t, err)
	require.Equal(t, []*Row{
		{Key: stored("a"), Value: []byte("v")},
		{Key: stored("c"), Value: []byte{}},
		{Key: stored("e"), Value: []byte("v"), Expires: 8},
	}, p.Rows)
	require.True(t, p.Last)
}

func TestSlowClientLosesItsFeeds(t *testing.T) {
	r := newRig(t, func(l *Limits) { l.Stream, l.Page = 3000, 1000 })
	r.register(1, 1)
	r.take()
	value := strings.Repeat("v", 200)
	ts := uint64(10)
	for ; r.observers[1] > 0; ts++ {
		require.LessOrEqual(t, r.m.Stats().Bytes, 3000)
		r.write(1, "a", value, ts)
	}
	require.Greater(t, ts, uint64(15))
	require.Zero(t, r.m.Stats().Bytes)
	require.IsType(t, &CongestedError{}, r.only().Err)

	r.register(1, 1)
	r.take()
	r.holds = true
	for range 2 {
		r.write(1, "a", value, ts)
	}
	r.register(2, 1)
	require.Len(t, r.pages, 1)
	r.register(3, 1)
	require.Len(t, r.pages, 1, "a page was requested for a stream without room")
	r.take()
	require.Len(t, r.pages, 2)
}

// A scan whose client is slow leaves room for changes from the log.
func TestScanDoesNotCongestItsStream(t *testing.T) {
	r := newRig(t, func(l *Limits) { l.Stream, l.Page = 8000, 1000 })
	r.register(1, 1)
	r.holds = true
	r.register(2, 1)
	for n := byte(1); len(r.pages) > 0; n++ {
		q := r.pages[0]
		r.pages = r.pages[1:]
		row := &Row{Key: []byte{n}, Value: make([]byte, 871), CommitTS: 7}
		r.m.PageRead(r.now, q, &Page{Index: r.index, Rows: []*Row{row}, Next: Cursor{Key: []byte{n + 1}}}, nil)
		r.settle()
	}
	require.Positive(t, r.m.Stats().Bytes)
	r.write(1, "a", "1", 20)
	require.Len(t, r.observers, 2, "both feeds continue")
}

func TestResolvedTimestampsDoNotFillTheQueue(t *testing.T) {
	r := newRig(t)
	r.register(1, 1)
	r.take()
	for ts := range uint64(3 * maxAnnounced) {
		r.tick(time.Second, 20+ts)
	}
	require.Len(t, r.take(), maxAnnounced)
	r.tick(time.Second, 1000)
	require.Equal(t, uint64(1000), r.take()[0].Resolved)
}

func TestLargestRegionEndsWithoutMemory(t *testing.T) {
	r := newRig(t, func(l *Limits) { l.Memory = 5000 })
	r.register(1, 1)
	r.register(2, 1)
	r.take()
	value := strings.Repeat("v", 200)
	r.write(2, "a", value, 10)
	for ts := uint64(10); r.observers[1] > 0; ts++ {
		r.write(1, "a", value, ts)
	}
	events := r.take()[0].Events
	require.Len(t, events, 2)
	require.Len(t, events[0].Rows, 1)
	require.Equal(t, uint64(2), events[0].RegionID)
	require.IsType(t, &CongestedError{}, events[1].Err)
}

func TestStalledStreamEnds(t *testing.T) {
	r := newRig(t)
	r.register(1, 1)
	r.take()
	r.tick(time.Hour, 20) // nothing had to be sent before
	_, err := r.m.Take(1)
	require.NoError(t, err)
	r.write(1, "a", "1", 30)
	require.False(t, r.m.Stalled(1))
	r.tick(6*time.Minute, 40)
	require.True(t, r.m.Stalled(1))
	_, err = r.m.Take(1)
	require.ErrorIs(t, err, ErrStalled)
}

// A follower's feed continues while its leader sends pairs, and ends soon after the last one.
func TestFeedOfAnIsolatedStoreEnds(t *testing.T) {
	r := newRig(t)
	r.register(1, 1)
	r.follower = true
	for ts := uint64(20); ts < 40; ts++ {
		r.tick(time.Second, ts)
	}
	got := r.take()
	require.Equal(t, uint64(39), got[len(got)-1].Resolved)
	for range 10 {
		r.tick(time.Second, 0)
	}
	for _, msg := range r.take() {
		require.Equal(t, uint64(39), msg.Resolved, "a sign of life")
	}
	r.tick(time.Second, 0)
	require.Equal(t, uint64(2), r.only().Err.(*region.NotLeaderError).Leader.StoreId)
}

func TestNewFeedWaitsForTheEndOfAMerge(t *testing.T) {
	r := newRig(t)
	r.merging = true
	r.register(1, 1)
	r.tick(time.Second, 0)
	require.Empty(t, r.take())
	r.merging = false
	r.tick(time.Second, 0)
	require.True(t, r.only().Initialized)

	r.merging = true
	r.register(2, 1)
	for range 5 {
		r.tick(time.Second, 0)
	}
	r.tick(time.Second, 0)
	require.IsType(t, &region.MergingError{}, r.only().Err)
}

func TestDeregisterDuringAMerge(t *testing.T) {
	r := newRig(t)
	r.merging = true
	r.register(1, 1)
	r.m.Deregister(r.now, 1, 1, 1)
	require.IsType(t, &region.NotFoundError{}, r.only().Err)
	r.merging = false
	r.tick(time.Second, 0)
	require.Empty(t, r.take())
}

func TestMessagesHaveLimits(t *testing.T) {
	r := newRig(t)
	r.register(1, 1)
	r.take()
	for i := range uint64(200) {
		r.write(1, "a", strings.Repeat("v", 200), 10+i)
	}
	rows := 0
	for _, msg := range r.take() {
		for _, e := range msg.Events {
			size := 0
			for _, row := range e.Rows {
				size += row.size()
				require.EqualValues(t, 10+rows, row.CommitTS)
				rows++
			}
			require.LessOrEqual(t, size, maxEvent)
		}
	}
	require.Equal(t, 200, rows)
}

// A demand names the regions of its stream that are behind. Their new pairs are resolved without a tick, also
// if a pair arrives before the report of its index.
func TestDemandedTimestampsAreResolvedAtOnce(t *testing.T) {
	r := newRig(t)
	r.register(1, 1)
	r.register(2, 1)
	r.tick(time.Second, 20)
	r.take()
	r.m.Open(r.now, 2)
	require.Empty(t, r.m.Demand(r.now, 2, 30, r.view), "another stream")
	require.Empty(t, r.m.Demand(r.now, 1, 20, r.view))
	require.Equal(t, []uint64{1, 2}, r.m.Demand(r.now, 1, 30, r.view))

	r.pairs[1], r.pairs[2] = Pair{r.index, 40, 1, 9}, Pair{r.index + 1, 40, 1, 1}
	r.m.Moved(r.now, []uint64{1, 2, 3}, func(id uint64) (Pair, bool) { return r.pairs[id], true }, r.view)
	r.settle()
	require.Equal(t, []*Message{{Resolved: 40, RequestID: 1, Regions: []uint64{1}}}, r.take())
	require.Equal(t, []uint64{2}, r.m.Demand(r.now, 1, 30, r.view))
	r.write(2, "k", "v", 30)
	got := r.take()
	require.Len(t, got, 2)
	require.Len(t, got[0].Events[0].Rows, 1)
	require.Equal(t, &Message{Resolved: 40, RequestID: 1, Regions: []uint64{2}}, got[1])
}

// A client that keeps demanding timestamps from a follower is sent to the leader.
func TestADemandingClientFollowsTheLeader(t *testing.T) {
	r := newRig(t)
	r.register(1, 1)
	r.take()
	require.Len(t, r.m.Demand(0, 1, 30, r.view), 1)
	r.follower = true
	require.Len(t, r.m.Demand(time.Minute, 1, 30, r.view), 1)
	require.Len(t, r.m.Demand(time.Minute+followLeader, 1, 30, r.view), 1)
	require.Empty(t, r.m.Demand(time.Minute+followLeader+1, 1, 30, r.view))
	require.Equal(t, notLeader(1, r.view(1)), r.only().Err)
}
