package sim

import (
	"bytes"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/internal/watchprogress"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/feed"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/sim/world"
)

// watcher is a client that follows all changes, as package watch does. At each resolved timestamp it must
// have exactly the versions that were committed up to then. So the state that it rebuilds is that of the
// cluster.
type watcher struct {
	*thread
	ranges  *watchprogress.Ranges
	streams map[uint64]*watchedStore
	// received has the commit timestamps of the received versions, by key.
	received map[string]map[uint64]*feed.Row
	// since are the timestamps at which the watcher began with ranges, also again because gc had passed it. It
	// may lack older versions.
	since []beginning
	// pairs is the copy of a watcher of raw keys, by stored key. It is nil for one of transactions.
	pairs map[string]string
}

// beginning is a range with the timestamp from which on the watcher has its changes.
type beginning struct {
	start, end []byte
	ts         uint64
}

// watchedStore is the stream to a store, and its feeds by region. The machine may have another store later,
// when its disk was lost.
type watchedStore struct {
	s     *store
	store uint64
	life  int
	id    uint64
	feeds map[watchedKey]*watchedRegion
}

// watchedKey identifies a feed. A region has two if it has absorbed another one, whose feed has ended later.
type watchedKey struct{ region, request uint64 }

type watchedRegion struct {
	watchprogress.Feed
	sent        uint64
	initialized bool
	// reset is set once the copy of raw keys has forgotten the feed's range, whose pairs are sent again.
	reset bool
	// last has the newest version of each key that the feed has sent.
	last map[string]uint64
}

// watcherID is the ID of the process that follows all changes of transactions, and rawWatcherID that of the
// one that follows the raw keys of all keyspaces.
const watcherID, rawWatcherID = 232, 233

// follow starts the watchers of a run.
func (x *transactions) follow() {
	x.startWatcher(watcherID, "watcher", func(w *watcher) {
		from := w.timestamp()
		w.ranges, w.since = watchprogress.New(nil, nil, from), []beginning{{ts: from}}
		x.watcher = w
	})
	if x.c.cfg.Keyspaces {
		x.startWatcher(rawWatcherID, "raw watcher", func(w *watcher) {
			start, end := keyspace.ModeRange(keyspace.Raw)
			w.ranges, w.pairs = watchprogress.New(start, end, 0), make(map[string]string)
			x.rawWatcher = w
		})
	}
}

func (x *transactions) startWatcher(id int, name string, begin func(*watcher)) {
	c := x.c
	cl := &client{c: c, id: id, p: c.w.NewProcess(id, name), rng: c.w.Rand(name)}
	cl.p.Start()
	cl.spawn(1<<62, func(t *thread) {
		w := &watcher{
			thread: t, streams: make(map[uint64]*watchedStore), received: make(map[string]map[uint64]*feed.Row),
		}
		begin(w)
		for {
			w.register()
			for _, id := range slices.Sorted(maps.Keys(w.streams)) {
				w.receive(w.streams[id])
			}
			w.check()
			w.demand()
			t.sleep(world.Between(cl.rng, 10*time.Millisecond, 200*time.Millisecond))
		}
	})
}

func (w *watcher) now() time.Time { return time.Unix(0, int64(w.cl.c.w.Now())) }

// register requests a feed for the first range without one.
func (w *watcher) register() {
	s, _ := w.ranges.Due(w.now())
	if s == nil {
		return
	}
	var r *metapb.Region
	var leader *metapb.Peer
	w.Await(func(end func()) {
		w.cl.c.sched.locate(w.cl.p, s.Start, func(found *metapb.Region, at *metapb.Peer) { r, leader = found, at; end() })
	})
	if r == nil || leader == nil {
		return
	}
	to := w.streamTo(w.cl.c.storeWith(leader.StoreId))
	if to == nil {
		return
	}
	key := watchedKey{r.Id, 1}
	for to.feeds[key] != nil {
		key.request++
	}
	f := &watchedRegion{last: make(map[string]uint64)}
	checkpoint, ok := w.ranges.Assign(&f.Feed, r.StartKey, r.EndKey)
	if !ok {
		return
	}
	f.sent, to.feeds[key] = checkpoint, f
	start, end := f.Range()
	q := &feed.Request{
		Stream: to.id, RegionID: r.Id, RequestID: key.request, Version: r.RegionEpoch.Version, Start: start, End: end,
		Checkpoint: checkpoint, Old: true,
	}
	if w.pairs != nil {
		f.sent = 0
		q.Checkpoint, q.Old, q.Raw, q.Layout = 0, false, true, keyspace.V2
	}
	if w.ask(to, func() any {
		to.s.feeds.call(func(now time.Duration) {
			to.s.feeds.m.Register(now, q, to.s.st.View(q.RegionID), to.s.safePoint)
		})
		return true
	}) == nil {
		w.drop(to)
	}
}

// demand asks the stores to resolve the newest change, if that is due. With an odd seed, the watcher
// demands nothing, so its feeds stay on followers.
func (w *watcher) demand() {
	ts, _ := w.ranges.Demand(w.now())
	if ts == 0 || w.cl.c.cfg.Seed%2 == 1 {
		return
	}
	for _, id := range slices.Sorted(maps.Keys(w.streams)) {
		to := w.streams[id]
		w.cl.c.net.Send(w.cl.p, to.s.p, func() {
			if to.s.p.Life() == to.life && to.s.feeds != nil {
				to.s.feeds.demand(to.id, ts)
			}
		})
	}
}

// streamTo returns the stream to a store, and opens it if there is none.
func (w *watcher) streamTo(s *store) *watchedStore {
	if s == nil {
		return nil
	}
	if to := w.streams[s.id]; to != nil {
		return to
	}
	to := &watchedStore{s: s, store: s.id, life: s.p.Life(), feeds: make(map[watchedKey]*watchedRegion)}
	id, _ := w.ask(to, func() any { return s.feeds.open(to.id) }).(uint64)
	if to.id = id; id == 0 {
		return nil
	}
	w.streams[to.store] = to
	return to
}

// ask performs a call on a store. It returns nil if the connection breaks.
func (w *watcher) ask(to *watchedStore, do func() any) (resp any) {
	w.Await(func(end func()) {
		w.cl.c.call(w.cl.p, to.s.p, answerTimeout, func(answer func(any)) {
			if to.s.p.Life() != to.life || to.s.feeds == nil {
				answer(nil)
				return
			}
			answer(do())
			to.s.pump()
		}, func(got any) { resp = got; end() })
	})
	return resp
}

// drop ends a stream. Its ranges get others.
func (w *watcher) drop(to *watchedStore) {
	delete(w.streams, to.store)
	for _, f := range to.feeds { // order-free: each by itself
		w.ranges.Release(&f.Feed, w.now())
	}
}

func (w *watcher) receive(to *watchedStore) {
	got, ok := w.ask(to, func() any { return to.s.feeds.take(to.id) }).([]*feed.Message)
	if !ok {
		w.drop(to)
		return
	}
	for _, msg := range got {
		for i := range msg.Events {
			w.event(to, &msg.Events[i])
		}
		for _, id := range msg.Regions {
			f := to.feeds[watchedKey{id, msg.RequestID}]
			if f == nil || !f.initialized || msg.Resolved < f.sent {
				w.cl.c.violate("store %d resolves %s in region %d too early", to.store, stamp(msg.Resolved), id)
				return
			}
			f.sent = msg.Resolved
			w.ranges.Resolve(&f.Feed, msg.Resolved)
		}
	}
}

func (w *watcher) event(to *watchedStore, e *feed.FeedEvent) {
	key := watchedKey{e.RegionID, e.RequestID}
	f := to.feeds[key]
	if f == nil {
		w.cl.c.violate("store %d sends changes of region %d after their end", to.store, e.RegionID)
		return
	}
	f.initialized = f.initialized || e.Initialized
	if w.pairs != nil {
		w.copyRaw(f, e)
	}
	for _, row := range e.Rows {
		if w.pairs == nil {
			w.row(to, f, row)
		}
	}
	if e.Err == nil {
		return
	}
	delete(to.feeds, key)
	var old *feed.CheckpointError
	if errors.As(e.Err, &old) {
		w.beginAgain(f)
	}
	w.ranges.Release(&f.Feed, w.now())
}

// copyRaw applies the changes of raw keys. The first ones of a feed are all present pairs of its range. The
// copy lacks the pairs that expire, because stores delete them without a change.
func (w *watcher) copyRaw(f *watchedRegion, e *feed.FeedEvent) {
	if !f.reset && e.Err == nil {
		f.reset = true
		f.Reset()
		start, end := f.Range()
		maps.DeleteFunc(w.pairs, func(key, _ string) bool {
			return key >= string(start) && (len(end) == 0 || key < string(end))
		})
	}
	for _, row := range e.Rows {
		if w.pairs[string(row.Key)] = string(row.Value); row.Deleted || row.Expires > 0 {
			delete(w.pairs, string(row.Key))
		}
	}
}

func (w *watcher) row(to *watchedStore, f *watchedRegion, row *feed.Row) {
	user, err := keys.DecodeKey(row.Key)
	w.cl.c.must(err)
	key := string(user)
	if row.CommitTS <= f.sent {
		w.cl.c.violate("store %d sends %s at %s after it has resolved %s", to.store, key, stamp(row.CommitTS), stamp(f.sent))
	}
	// A record may be written again at its timestamp, with the rollback of another transaction.
	again := w.cl.c.txns.overlapped[version{key, row.StartTS, row.CommitTS}]
	if last := f.last[key]; row.CommitTS <= last && !again {
		w.cl.c.violate("store %d sends %s at %s after %s", to.store, key, stamp(row.CommitTS), stamp(last))
	}
	f.last[key] = max(f.last[key], row.CommitTS)
	if !f.IsNew(row.Key, row.CommitTS) {
		return
	}
	if w.received[key] == nil {
		w.received[key] = make(map[uint64]*feed.Row)
	}
	w.received[key][row.CommitTS] = row
}

// beginAgain continues at the present time with the ranges of a feed, because gc has deleted versions that it
// needs.
func (w *watcher) beginAgain(f *watchedRegion) {
	if ts := w.timestamp(); ts > 0 {
		start, end := f.Range()
		w.since = append(w.since, beginning{start, end, ts})
		w.ranges.Resolve(&f.Feed, ts)
	}
}

// knows reports whether the watcher must have a version.
func (w *watcher) knows(key string, ts uint64) bool {
	stored := keys.EncodeBytes(nil, []byte(key))
	for _, b := range w.since {
		if ts <= b.ts && bytes.Compare(stored, b.start) >= 0 && (len(b.end) == 0 || bytes.Compare(stored, b.end) < 0) {
			return false
		}
	}
	return !isLoaded(key)
}

// check compares the versions up to the resolved timestamp with those that the stores have committed.
func (w *watcher) check() {
	if w.pairs != nil {
		return // raw keys have no versions: checkRaw compares the copy at the end of the run
	}
	resolved, x := w.ranges.Least(), w.cl.c.txns
	x.unchecked = slices.DeleteFunc(x.unchecked, func(v version) bool {
		if v.ts > resolved {
			return false
		}
		row := w.received[v.key][v.ts]
		if row == nil && w.knows(v.key, v.ts) {
			w.cl.c.violate("the watcher has resolved %s, and lacks the version of %s at %s", stamp(resolved), v.key, stamp(v.ts))
		}
		if row != nil && row.StartTS != v.start {
			w.cl.c.violate("the watcher has another version of %s at %s", v.key, stamp(v.ts))
		}
		return true
	})
}

// caughtUp waits until the watcher has all changes of the run.
func (x *transactions) caughtUp(deadline world.Time) {
	if !x.c.cfg.Watched || x.c.w.Halted() {
		return
	}
	x.c.clients[0].spawn(recovery, func(t *thread) { x.closed = t.timestamp() })
	late := func(w *watcher) bool { return w == nil || w.ranges.Least() < x.closed }
	behind := func() bool { return x.closed == 0 || late(x.watcher) || x.c.cfg.Keyspaces && late(x.rawWatcher) }
	x.c.w.RunWhile(deadline, behind)
	if behind() && !x.c.w.Halted() {
		x.c.violate("the watcher has not caught up %s after healing", rereading)
	}
}

// checkRaw compares the copy of raw keys with the data of the regions' leaders. The cluster must be at rest:
// no client writes any more, and no region is between two leaders.
func (w *watcher) checkRaw() {
	c, stored := w.cl.c, make(map[string]string)
	for _, r := range c.regions() {
		snap := r.leader.disk.State.NewSnapshot()
		within := engine.IterOptions{Lower: r.region.StartKey}
		if len(r.region.EndKey) > 0 {
			within.Upper = r.region.EndKey
		}
		it, err := snap.NewIterator(engine.Default, within)
		c.must(err)
		for ok := it.SeekGE(nil); ok; ok = it.Next() {
			if mode, v2 := keyspace.ModeOf(it.Key()); v2 && mode == keyspace.Raw {
				value, expiry, err := keyspace.SplitValue(keyspace.V2, it.Value())
				c.must(err)
				if expiry == 0 {
					stored[string(it.Key())] = string(value)
				}
			}
		}
		c.must(it.Close())
		c.must(snap.Close())
	}
	if !maps.Equal(stored, w.pairs) {
		c.violate("the copy of raw keys has %d pairs, and differs from the %d pairs of the stores", len(w.pairs), len(stored))
	}
}
