package watch

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/cdcpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"google.golang.org/grpc/metadata"

	"github.com/shoal-kv/shoal/client"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/userdata"
	"github.com/shoal-kv/shoal/internal/watchprogress"
	"github.com/shoal-kv/shoal/proto/errtext"
	"github.com/shoal-kv/shoal/proto/gap"
	"github.com/shoal-kv/shoal/proto/memcomparable"
	wire "github.com/shoal-kv/shoal/proto/registration"
)

// storeStream is the stream to a store with the feeds of all regions that it leads.
type storeStream struct {
	id     uint64
	stream cdcpb.ChangeData_EventFeedV2Client
	cancel context.CancelFunc
	feeds  map[feedKey]*registration
	// doubtedAt is when the feeds were last searched for a silent one (deposed.go).
	doubtedAt time.Time
}

type feedKey struct{ region, request uint64 }

// registration is the feed of a region in a store's stream.
type registration struct {
	watchprogress.Feed
	// of is the region as it was known at the registration.
	of *metapb.Region
	// initialized is set once the feed has begun to send new changes.
	initialized bool
	// named is set if a store, and not the scheduler, has named the leader.
	named bool
	// raw is true for raw keys, and reset once the program knows that their range begins again.
	raw, reset bool
	// sent is the checkpoint, or the last resolved timestamp. No change at or below it may follow.
	sent    uint64
	heardAt time.Time
}

const (
	// scanned is the number of regions that are looked up at a time.
	scanned = 128
	// silence is the time after which a stream is opened again if one of its feeds sends nothing. Stores send
	// something each second, and every few seconds while a feed reads the existing changes.
	silence = 30 * time.Second
)

// lookUp registers feeds for the ranges that have none, and sends the demands.
func (w *Watcher) lookUp() {
	for w.ctx.Err() == nil {
		w.endDeposed(time.Now(), w.pd.GetRegionByID)
		w.mu.Lock()
		now := time.Now()
		w.endSilent(now)
		s, next := w.ranges.Due(now)
		var start, end []byte
		if s != nil {
			start, end = s.Start, s.End
		}
		w.mu.Unlock()
		if s != nil {
			w.register(start, end)
			continue
		}
		pause := doubtEvery
		for _, at := range []time.Time{next, w.demand()} {
			if !at.IsZero() {
				pause = min(pause, time.Until(at))
			}
		}
		select {
		case <-w.look:
		case <-time.After(pause):
		case <-w.ctx.Done():
		}
	}
}

// endSilent ends the streams with a feed that sends nothing. The caller holds mu.
func (w *Watcher) endSilent(now time.Time) {
	if w.waiting >= maxWaiting || now.Sub(w.resumed) < silence {
		return
	}
	for _, to := range w.stores {
		for _, f := range to.feeds {
			if now.Sub(f.heardAt) > silence {
				to.cancel()
				break
			}
		}
	}
}

// register looks up the regions of a range, and requests a feed of each.
func (w *Watcher) register(start, end []byte) {
	regions, err := w.pd.ScanRegions(w.ctx, start, end, scanned)
	if err == nil && len(regions) == 0 {
		err = errors.New("the scheduler knows no region there")
	}
	if err != nil {
		w.postpone(start, end, err)
		return
	}
	for _, r := range regions {
		known := r.Leader.GetStoreId()
		r.Leader = w.leaderOf(r)
		if r.Leader == nil {
			w.postpone(r.Meta.StartKey, r.Meta.EndKey, errors.Errorf("region %d has no leader", r.Meta.Id))
			continue
		}
		to, err := w.streamTo(r.Leader.StoreId)
		if err == nil {
			err = w.request(to, r, to.id != known)
		}
		if err != nil {
			w.postpone(r.Meta.StartKey, r.Meta.EndKey, err)
		}
	}
}

// leaderOf returns the peer at which to register. The scheduler never hears of a leader that is cut off from
// it, so a leader that a store has named comes first. It gets one attempt, because it may have died since.
func (w *Watcher) leaderOf(r client.Region) *metapb.Peer {
	w.mu.Lock()
	defer w.mu.Unlock()
	defer delete(w.named, r.Meta.Id)
	return cmp.Or(w.named[r.Meta.Id], r.Leader)
}

// postpone makes the ranges without a feed in [start, end) wait.
func (w *Watcher) postpone(start, end []byte, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f := new(registration)
	if _, ok := w.ranges.Assign(&f.Feed, start, end); ok {
		w.warn(f, err)
		w.ranges.Release(&f.Feed, time.Now())
	}
}

// warnAfter is the number of failures in a row after which an administrator should know.
const warnAfter = 8

func (w *Watcher) warn(f *registration, err error) {
	if w.ctx.Err() == nil && f.Failures() == warnAfter {
		start, _ := f.Range()
		w.options.Warn(fmt.Sprintf("no changes from %q on: %v", userdata.Key(w.space.boundary(start)), err))
	}
}

// streamTo returns the stream to a store, and opens it if there is none.
func (w *Watcher) streamTo(id uint64) (*storeStream, error) {
	w.mu.Lock()
	to := w.stores[id]
	w.mu.Unlock()
	if to != nil {
		return to, nil
	}
	conn, err := w.cluster.Store(w.ctx, id)
	if err != nil {
		return nil, err
	}
	features := "stream-multiplexing,shoal-raw"
	if w.options.Keyspace != "" {
		features += ",shoal-keyspace"
	}
	ctx, cancel := context.WithCancel(metadata.AppendToOutgoingContext(w.ctx, "features", features, gap.Metadata, "true",
		wire.WatcherHeader, w.options.ID))
	if w.options.Held {
		ctx = metadata.AppendToOutgoingContext(ctx, wire.HeldHeader, "true")
	}
	stream, err := cdcpb.NewChangeDataClient(conn).EventFeedV2(ctx)
	if err != nil {
		cancel()
		return nil, errors.Annotatef(err, "store %d", id)
	}
	to = &storeStream{id: id, stream: stream, cancel: cancel, feeds: make(map[feedKey]*registration)}
	w.mu.Lock()
	w.stores[id] = to
	w.mu.Unlock()
	w.running.Go(func() { w.receive(to) })
	return to, nil
}

// request requests the feed of a region, for its ranges that have none.
func (w *Watcher) request(to *storeStream, r client.Region, named bool) error {
	w.mu.Lock()
	if w.stores[to.id] != to {
		w.mu.Unlock()
		return errors.Errorf("the stream to store %d has ended", to.id)
	}
	key := feedKey{r.Meta.Id, 1}
	for to.feeds[key] != nil { // for a part of the region that has merged into it
		key.request++
	}
	f := &registration{of: r.Meta, raw: w.raw, named: named, heardAt: time.Now()}
	checkpoint, ok := w.ranges.Assign(&f.Feed, r.Meta.StartKey, r.Meta.EndKey)
	if !ok {
		w.mu.Unlock()
		return nil
	}
	if f.MayRepeat() && (w.options.Until == 0 || w.options.Sorted) {
		w.mu.Unlock()
		w.fail(&LimitError{w.options.Memory})
		return nil
	}
	if w.raw { // the feed begins with the present values, and its store may have an earlier resolved timestamp
		checkpoint = 0
	}
	to.feeds[key], f.sent = f, checkpoint
	start, end := f.Range()
	req := &cdcpb.ChangeDataRequest{
		Header: &cdcpb.Header{ClusterId: w.pd.ClusterID()}, RegionId: key.region, RequestId: key.request,
		RegionEpoch: r.Meta.RegionEpoch, CheckpointTs: checkpoint, KvApi: cdcpb.ChangeDataRequest_TxnKV,
		StartKey: start, EndKey: end,
		Request: &cdcpb.ChangeDataRequest_Register_{Register: &cdcpb.ChangeDataRequest_Register{}},
	}
	if w.raw {
		req.KvApi = cdcpb.ChangeDataRequest_RawKV
	} else if w.options.Old {
		req.ExtraOp = kvrpcpb.ExtraOp_ReadOldValue
	}
	w.mu.Unlock()
	if err := to.stream.Send(req); err != nil {
		to.cancel() // receive releases the ranges
	}
	return nil
}

// receive handles the messages of a store until its stream ends. Then the ranges of its feeds get others.
func (w *Watcher) receive(to *storeStream) {
	defer to.cancel()
	for {
		msg, err := to.stream.Recv()
		if err == nil {
			w.handle(to, msg)
			continue
		}
		w.mu.Lock()
		delete(w.stores, to.id)
		for _, f := range to.feeds {
			w.warn(f, err)
			w.ranges.Release(&f.Feed, time.Now())
		}
		w.mu.Unlock()
		signal(w.look)
		return
	}
}

func (w *Watcher) handle(to *storeStream, msg *cdcpb.ChangeDataEvent) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.waiting >= maxWaiting && w.err == nil {
		w.room.Wait()
		w.resumed = time.Now()
	}
	now := time.Now()
	for _, e := range msg.Events {
		key := feedKey{e.RegionId, e.RequestId}
		f := to.feeds[key]
		if f == nil {
			continue
		}
		f.heardAt = now
		if failed := e.GetError(); failed != nil {
			delete(to.feeds, key)
			w.ended(f, failed, now)
		}
		if entries := e.GetEntries(); entries != nil { // a sign of life has no rows
			w.begun, w.unsure = true, false
			for _, row := range entries.Entries {
				w.row(to, f, row)
			}
		}
	}
	if r := msg.ResolvedTs; r != nil {
		for _, id := range r.Regions {
			if f := to.feeds[feedKey{id, r.RequestId}]; f != nil {
				f.heardAt = now
				if !f.initialized || r.Ts < f.sent {
					w.breach(to, f, r.Ts)
				}
				f.sent = r.Ts
				w.ranges.Resolve(&f.Feed, r.Ts)
			}
		}
	}
	if w.ranges.Waits() {
		signal(w.look)
	}
	signal(w.more)
}

// row handles a row of a feed.
func (w *Watcher) row(from *storeStream, f *registration, row *cdcpb.Event_Row) {
	if w.raw && !f.reset {
		w.reset(f)
	}
	g, isGap := gap.OfRow(row)
	switch {
	case isGap:
		w.addGap(f, &g)
	case row.Type == cdcpb.Event_INITIALIZED:
		w.ranges.DemandAgain()
		f.initialized = true
	case !w.raw && row.CommitTs <= f.sent:
		w.breach(from, f, row.CommitTs)
	default:
		w.add(f, row)
	}
}

// addGap queues a gap. It may lie anywhere after the feed's checkpoint, and the deletion of a range has also
// destroyed the changes between the two.
func (w *Watcher) addGap(f *registration, g *gap.Gap) {
	r := Range{w.space.boundary(g.Start), w.space.boundary(g.End)}
	w.gaps = append(w.gaps, Gap{Range: r, After: f.sent, Cause: g.Cause.String()})
	w.waiting += len(r.Start) + len(r.End) + 128
	w.options.Warn(fmt.Sprintf("the changes from %q on have a gap after timestamp %d: they may lack %s",
		userdata.Key(r.Start), f.sent, g.Cause))
}

// breach ends the watcher because a feed contradicts what it has sent before. To ignore this could mean that
// the program has missed a change. It can continue from the last Resolved.
func (w *Watcher) breach(from *storeStream, f *registration, ts uint64) {
	if w.err == nil {
		w.err = errors.Errorf("store %d has sent timestamp %d for region %d, although everything up to %d was complete",
			from.id, ts, f.of.Id, f.sent)
	}
}

// add queues a change, unless it was returned before.
func (w *Watcher) add(f *registration, row *cdcpb.Event_Row) {
	stored := row.Key
	if w.space.encoded {
		stored = memcomparable.Encode(nil, row.Key)
	}
	key, ok := bytes.CutPrefix(row.Key, w.space.prefix)
	hidden := !w.raw && (w.options.hides(key) || w.own.omits(key))
	later := w.sorter.Drops(row.CommitTs) || w.options.Until != 0 && row.CommitTs > w.options.Until
	if !ok || hidden || later || !bytes.HasPrefix(key, w.options.Prefix) || !f.IsNew(stored, row.CommitTs) {
		return
	}
	c := Change{
		Key: key, Value: row.Value, Old: row.OldValue, Deleted: row.OpType == cdcpb.Event_Row_DELETE,
		StartTS: row.StartTs, CommitTS: row.CommitTs,
	}
	if row.Generation == wire.EmptyOld {
		c.Old = []byte{}
	}
	if row.ExpireTsUnixSecs > 0 {
		c.Expires = time.Unix(int64(min(row.ExpireTsUnixSecs, math.MaxInt64)), 0)
	}
	w.changes = append(w.changes, c)
	w.waiting += c.size()
}

// ended handles the error of a feed. Its ranges are looked up again, unless no store can serve them.
func (w *Watcher) ended(f *registration, failed *cdcpb.Error, now time.Time) {
	var final error
	switch {
	case failed.Compatibility != nil && !w.begun && !w.raw && !w.from && !w.options.Txn:
		w.watchRaw()
		return
	case failed.Compatibility != nil && w.raw && !f.raw:
		return // of a request before watchRaw
	case failed.Compatibility != nil:
		final = &RefusedError{failed.Compatibility.RequiredVersion}
		if w.from && !w.options.Txn && errcode.OfText(final.Error()) != errcode.Denied {
			final = &RefusedError{errFromRaw.Error() + ": " + failed.Compatibility.RequiredVersion}
		}
	case failed.NotLeader.GetLeader().GetStoreId() != 0:
		w.named[f.of.Id] = failed.NotLeader.Leader
	case failed.DuplicateRequest != nil:
		final = errors.Errorf("region %d: the store has this feed already", f.of.Id)
	case strings.Contains(failed.GetServerIsBusy().GetReason(), errtext.HoldsNothing):
		w.empty, w.unsure = w.empty || !w.begun, false
	case failed.ServerIsBusy != nil:
		w.running.Go(w.checkHold) // perhaps gc has passed the watcher
	}
	if final != nil && w.err == nil {
		w.err = final
		return
	}
	w.warn(f, errors.New(cmp.Or(failed.GetServerIsBusy().GetReason(), failed.String())))
	w.ranges.Release(&f.Feed, now)
	signal(w.look)
}

// watchRaw begins again with the ranges of raw keys, because the cluster has no transactions.
func (w *Watcher) watchRaw() {
	w.raw, w.space, w.first = true, space{}, 0
	if w.options.Old {
		w.options.Warn("the cluster holds raw keys, whose changes have no old values")
	}
	start, end := w.space.stored(w.options.Prefix)
	w.ranges = watchprogress.New(start, end, 0)
	signal(w.look)
}

// reset makes the changes of a feed's range begin again. Those that wait for Next are outdated.
func (w *Watcher) reset(f *registration) {
	f.reset = true
	f.Reset()
	start, end := f.Range()
	r := Range{w.space.boundary(start), w.space.boundary(end)}
	w.changes = slices.DeleteFunc(w.changes, func(c Change) bool { return r.Contains(c.Key) })
	w.resets = append(w.resets, r)
}
