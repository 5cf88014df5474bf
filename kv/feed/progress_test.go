package feed

import (
	"fmt"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/proto/gap"
)

// request registers a feed of region 1 with further options.
func (r *rig) request(q Request) {
	q.Stream, q.RegionID, q.Version, q.Checkpoint = 1, 1, 1, 5
	r.m.Register(r.now, &q, r.view(1), 0)
	r.settle()
}

// stored returns a snapshot of region 1 with the writes of fill.
func stored(t *testing.T, fill func(engine.Batch)) view {
	db := memdb.New()
	state, err := (&raft_serverpb.RegionLocalState{Region: regionOf(1)}).Marshal()
	require.NoError(t, err)
	b := db.NewBatch()
	b.Put(engine.Local, keys.RegionState(1), state)
	fill(b)
	require.NoError(t, b.Commit(false))
	require.NoError(t, b.Close())
	snap := view{db.NewSnapshot(), regionOf(1)}
	t.Cleanup(func() {
		require.NoError(t, snap.Close())
		require.NoError(t, db.Close())
	})
	return snap
}

func TestFirstPageHasTheGapsAfterTheCheckpoint(t *testing.T) {
	gaps := gap.List{
		{End: []byte("c"), Timestamp: 5},
		{Start: []byte("d"), End: []byte("z"), Timestamp: 6},
		{Start: []byte("x"), Timestamp: 9},
		{Start: []byte("a"), End: []byte("b"), Index: 3},
	}
	snap := stored(t, func(b engine.Batch) { b.Put(engine.Local, keys.Gaps(1), gaps.Encode()) })
	r := newRig(t)
	r.holds = true
	r.request(Request{End: []byte("e"), Gaps: true})
	q := r.pages[0]
	page, err := ReadPage(snap, q, noSafePoint)
	require.NoError(t, err)
	page.Last, r.pages = false, nil
	r.m.PageRead(r.now, q, page, nil)
	r.settle()
	require.Equal(t, gap.List{{Start: []byte("d"), End: []byte("e"), Timestamp: 6}, gaps[3]}, r.only().Gaps)
	require.False(t, r.pages[0].Gaps)
}

// Only a feed that reports gaps ends when its keys are deleted as a range.
func TestDeletedRangeEndsTheFeed(t *testing.T) {
	r := newRig(t)
	r.request(Request{RequestID: 1, Gaps: true, End: []byte("c")})
	r.request(Request{RequestID: 2, Gaps: true, Start: []byte("c")})
	r.request(Request{RequestID: 3})
	r.take()
	r.apply(1, entry.AppendOp(nil, entry.DeleteRange, engine.Write, []byte("a"), []byte("b")))
	e := r.only()
	require.EqualValues(t, 1, e.RequestID)
	require.IsType(t, &CongestedError{}, e.Err)

	// The value of this commit is gone, because a deletion that is not reported yet has destroyed it.
	w := keys.Write{Kind: keys.KindPut, StartTS: 19}
	r.apply(1, entry.AppendOp(nil, entry.Put, engine.Write, keys.Version(encoded("d"), 20), w.AppendTo(nil)))
	e = r.only()
	require.EqualValues(t, 2, e.RequestID)
	require.IsType(t, &CongestedError{}, e.Err)
}

func TestScanEndsBeforeTheNextBegins(t *testing.T) {
	r := newRig(t, func(l *Limits) { l.Pages = 1 })
	r.holds = true
	for id := range uint64(3) {
		r.register(id+1, 1)
	}
	var order []uint64
	for len(r.pages) > 0 {
		q := r.pages[0]
		order, r.pages = append(order, q.RegionID), nil
		r.m.PageRead(r.now, q, &Page{Index: r.index, Last: len(q.From.Key) > 0, Next: Cursor{Key: []byte("k")}}, nil)
		r.settle()
	}
	require.Equal(t, []uint64{1, 1, 2, 2, 3, 3}, order)
}

func TestWaitingFeedShowsLife(t *testing.T) {
	r := newRig(t)
	r.holds = true
	r.request(Request{RequestID: 1, Alive: true})
	r.request(Request{RequestID: 2})
	for range 2 {
		for range 3 { // a client that receives nothing gets only one
			r.tick(aliveEvery, 0)
		}
		require.Equal(t, FeedEvent{RegionID: 1, RequestID: 1, Encoded: true}, r.only())
	}
	require.EqualValues(t, 5, r.m.Stats().Resolved, "a feed that does not begin is behind")
}

// The store of a feed applies each entry long after it has heard the pair with its index.
func TestResolvedMovesOnALateFollower(t *testing.T) {
	for _, lag := range []uint64{2, 10 * maxAhead} {
		r := newRig(t)
		r.register(1, 1)
		r.follower = true
		var resolved uint64
		for n := uint64(1); n <= 5*lag; n++ {
			r.apply(1, nil)
			r.now += 250 * time.Millisecond
			pair := Pair{Index: r.index + lag, Timestamp: 1000 + r.index + lag, Version: 1, Heard: n}
			r.m.Tick(r.now, true, func(uint64) (Pair, bool) { return pair, true }, r.view, 0)
			r.settle()
			for _, msg := range r.take() {
				resolved = max(resolved, msg.Resolved)
			}
			require.LessOrEqual(t, resolved, 1000+r.index, "the pair's index is not reached")
		}
		require.GreaterOrEqual(t, resolved, 1000+r.index-lag)
	}
}

// counting counts the moves of a snapshot's iterators.
type counting struct {
	view
	moves *int
}

type countingIterator struct {
	engine.Iterator
	moves *int
}

func (c counting) NewIterator(cf engine.CF, o engine.IterOptions) (engine.Iterator, error) {
	it, err := c.view.NewIterator(cf, o)
	return countingIterator{it, c.moves}, err
}

func (c countingIterator) Next() bool { *c.moves++; return c.Iterator.Next() }
func (c countingIterator) Prev() bool { *c.moves++; return c.Iterator.Prev() }

func TestBacklogOfAHotKeyTakesLinearTime(t *testing.T) {
	const versions = 2000
	snap := counting{moves: new(int), view: stored(t, func(b engine.Batch) {
		for ts := uint64(1); ts <= versions; ts++ {
			w := keys.Write{Kind: keys.KindPut, StartTS: ts, Value: fmt.Append(nil, ts)}
			b.Put(engine.Write, keys.Version(encoded("hot"), ts), w.AppendTo(nil))
		}
	})}
	q, next := &PageRequest{RegionID: 1, Version: 1, Checkpoint: 5, Old: true, Limit: 5000}, uint64(6)
	for last := false; !last; {
		page, err := ReadPage(snap, q, noSafePoint)
		require.NoError(t, err)
		for _, row := range page.Rows {
			require.Equal(t, fmt.Sprintln(next, next, next-1), fmt.Sprintln(row.CommitTS, string(row.Value), string(row.Old)))
			next++
		}
		q.From, last = page.Next, page.Last
	}
	require.EqualValues(t, versions+1, next)
	require.Less(t, *snap.moves, 2*versions)
}

// One small commit deletes large values. The store reads no more of them than it may queue.
func TestOldValuesStayWithinTheLimits(t *testing.T) {
	const rows, value = 100, 10_000
	var body []byte
	snap := stored(t, func(b engine.Batch) {
		for i := range rows {
			key := encoded(fmt.Sprint(i))
			put, del := keys.Write{Kind: keys.KindPut, StartTS: 2}, keys.Write{Kind: keys.KindDelete, StartTS: 19}
			b.Put(engine.Default, keys.Version(key, 2), make([]byte, value))
			b.Put(engine.Write, keys.Version(key, 3), put.AppendTo(nil))
			body = entry.AppendOp(body, entry.Put, engine.Write, keys.Version(key, 20), del.AppendTo(nil))
		}
	})
	for _, limit := range []func(*Limits){
		func(l *Limits) { l.Stream, l.Page = 10*value, value }, func(l *Limits) { l.Memory = 10 * value },
	} {
		r := newRig(t, limit)
		r.request(Request{Old: true})
		r.take()
		require.NoError(t, r.m.Observed(r.now, []apply.Observed{
			{RegionID: 1, Observer: r.observers[1], Index: 11, Write: body}, {RegionID: 1, Observer: r.observers[1], Index: 11},
		}))
		in := r.m.Effects().Incomplete[0]
		require.IsType(t, &CongestedError{}, Complete(snap, in, noSafePoint))
		read := 0
		for _, row := range in.Rows {
			read += len(row.Old)
		}
		require.Equal(t, 11*value, read)
	}
}
