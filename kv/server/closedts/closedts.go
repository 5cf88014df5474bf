// Package closedts (internal) is the shell of package closed: it owns the goroutine that ticks, fetches the
// timestamps, takes the snapshots, and exchanges the pairs with other stores (CheckLeader). Stale reads and
// change feeds get their closed timestamps from it.
package closedts

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/kv/closed"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/server/service"
	"github.com/shoal-kv/shoal/kv/storage"
)

// Options are what a store needs for closed timestamps (package closed).
type Options struct {
	// View returns the published view of a region, and Led a snapshot for the regions that this store leads.
	View func(regionID uint64) *machine.RegionView
	Led  func(wants func(*machine.RegionView) bool) (engine.Snapshot, []machine.Led)
	// LedOf is Led for the regions with these IDs.
	LedOf func(regions []uint64) (engine.Snapshot, []machine.Led)
	// At returns the closed timestamp of the replica that serves a target.
	At func(storage.Target) (ts uint64, leads bool, err error)
	// Transactions reports whether the cluster holds data of transactions.
	Transactions func() bool
	// Clock returns the monotonic time, and Heard the time at which the scheduler last answered.
	Clock, Heard func() machine.Instant
	// Report sends the store's least closed timestamp to the scheduler.
	Report func(ctx context.Context, least uint64) error
	// Ask calls another store, and AdmitCall checks such a call.
	Ask       func(ctx context.Context, to uint64, call func(context.Context, ...grpc.CallOption) error) error
	AdmitCall func(ctx context.Context) error
	// End ends the expired transactions of a region, and returns their number.
	End func(ctx context.Context, regionID, now uint64) (int, error)
}

// Service computes the closed timestamps of a store's regions, and has those of all its replicas.
type Service struct {
	Options
	host   *service.Host
	server Server
	// events carries callbacks to the run loop, the only goroutine that may use leader.
	events chan func()
	leader *closed.Leader
	// abandoned belongs to the run loop too.
	abandoned abandoned
	// stamping has the regions whose gaps are getting a timestamp (gaps.go).
	stamping map[uint64]bool
	// requestedAt is when this store last requested pairs of other leaders (requests.go).
	requestedAt machine.Instant
	// demanded wakes the loop after a new demand, and extraTicks counts the ticks for demands (demands.go).
	demanded   chan struct{}
	extraTicks atomic.Uint64

	mu       sync.Mutex
	replicas *closed.Replicas
	demands  *closed.Demands
	// watched has the regions with feeds, and how many each has.
	watched map[uint64]int
	// moved is the function of Subscribe, or nil.
	moved func(regions []uint64)
	// requested has the regions with feeds on other stores, and when these last requested pairs.
	requested map[uint64]machine.Instant
	// holders are the locks that hold timestamps back, as of the last tick, and latest its timestamp.
	holders []closed.Held
	latest  uint64
}

// Server is what closed timestamps need from the gRPC server, beyond service.Host.
type Server struct {
	// Close is request.Executor.Close.
	Close func(ts uint64) map[uint64]uint64
	// LockLists is request.Executor.LockLists.
	LockLists func(regions []uint64) map[uint64]storage.LockList
	// LockedInMemory is request.Executor.LockedInMemory.
	LockedInMemory func(before uint64) [][]byte
	// Call calls use with a connection to another store.
	Call func(ctx context.Context, storeID uint64, use func(tikvpb.TikvClient) error) error
}

// New returns a service whose timestamps begin to move with Start.
func New(h *service.Host, o Options, s Server) *Service {
	c := &Service{
		Options: o, host: h, server: s, events: make(chan func()), leader: closed.NewLeader(h.StoreID),
		replicas: closed.NewReplicas(h.StoreID, o.View), watched: make(map[uint64]int),
		demanded: make(chan struct{}, 1), requested: make(map[uint64]machine.Instant),
		stamping: make(map[uint64]bool),
	}
	c.demands = closed.NewDemands(c.leader, c.replicas)
	return c
}

// ClosedAt returns the closed timestamp of a replica on this store, as raftkv.ClosedAt describes.
func (c *Service) ClosedAt(v *machine.RegionView) (ts, until uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.replicas.At(v)
}

// Start moves the closed timestamps until the server stops.
func (c *Service) Start() { c.host.Go(c.run) }

func (c *Service) run() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	tick, again := time.NewTimer(0), time.NewTimer(0)
	defer tick.Stop()
	defer again.Stop()
	for {
		select {
		case <-c.host.Stopping():
			return
		case event := <-c.events:
			event()
		case <-tick.C:
			tick.Reset(c.interval())
			c.tick(ctx)
		case <-c.demanded:
			c.serveDemands(ctx, again)
		case <-again.C:
			c.serveDemands(ctx, again)
		}
	}
}

func (c *Service) interval() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.watched)+len(c.requested) > 0 {
		return closed.EveryWatched
	}
	return closed.Every
}

// spawn runs work that may wait, and then calls event in the loop.
func (c *Service) spawn(ctx context.Context, work func() (event func())) {
	c.host.Go(func() {
		if event := work(); event != nil {
			select {
			case c.events <- event:
			case <-ctx.Done():
			}
		}
	})
}

// tick performs the steps that closed/leader.go describes.
func (c *Service) tick(ctx context.Context) {
	now, txn := c.Clock(), c.Transactions()
	c.mu.Lock()
	c.replicas.Tick(now, c.Heard())
	maps.DeleteFunc(c.requested, func(_ uint64, at machine.Instant) bool { return now-at > requestLasts })
	c.mu.Unlock()
	var watched map[uint64]bool
	if !txn {
		if watched = c.watchedRaw(ctx, now); len(watched) == 0 {
			return
		}
	}
	ts, err := c.host.Timestamp(ctx)
	if err != nil {
		return
	}
	t := closed.Tick{Timestamp: ts, Now: now, Raw: !txn}
	if txn {
		t.Writers = c.server.Close(ts)
		t.Locks = c.server.LockLists(c.leader.Busy())
	}
	c.leader.Begin()
	t.Snapshot, t.Led = c.Led(func(v *machine.RegionView) bool {
		return (txn || watched[v.Region.Id]) && c.leader.Due(v, now)
	})
	pairs, long := c.leader.Tick(&t)
	held := c.leader.Held()
	c.show(held, ts)
	if txn {
		c.stampLeftovers(ctx, t.Snapshot, t.Led)
	}
	c.searchOn(ctx, t.Snapshot, long)
	c.publish(ctx, pairs)
	c.send(ctx, ts)
	if txn {
		c.endAbandoned(ctx, held, ts)
		c.report(ctx)
	}
}

// searchOn continues long searches in the background, and then closes the snapshot.
func (c *Service) searchOn(ctx context.Context, snap engine.Snapshot, long []*closed.Search) {
	if snap == nil {
		return
	}
	var users atomic.Int64
	users.Store(int64(len(long)) + 1)
	leave := func() {
		if users.Add(-1) == 0 {
			_ = snap.Close() // an error does not invalidate what was read
		}
	}
	for _, s := range long {
		c.spawn(ctx, func() func() {
			defer leave()
			err := s.Continue(snap)
			return func() { c.publish(ctx, c.leader.Searched(s, err, c.Clock())) }
		})
	}
	leave()
}

// publish makes new pairs of this store's regions count, and passes them to those who wait for them.
func (c *Service) publish(ctx context.Context, pairs []closed.Closed) {
	c.mu.Lock()
	c.replicas.Publish(pairs)
	deliveries := c.demands.Deliveries(pairs)
	var moved []uint64
	for _, p := range pairs {
		moved = append(moved, p.RegionID)
	}
	c.announce(moved)
	c.mu.Unlock()
	c.post(ctx, deliveries)
}

// announce passes those regions to the subscriber that have feeds. The caller holds mu.
func (c *Service) announce(regions []uint64) {
	regions = slices.DeleteFunc(regions, func(id uint64) bool { return c.watched[id] == 0 })
	if len(regions) > 0 && c.moved != nil {
		c.moved(regions)
	}
}

// Subscribe sets the function that receives the watched regions with new pairs. It must neither block nor
// call the Service.
func (c *Service) Subscribe(moved func(regions []uint64)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.moved = moved
}

// reportTimeout limits the wait for the scheduler's answer to a report.
const reportTimeout = time.Second

// send asks the other stores to confirm pairs, and sends them the published ones.
func (c *Service) send(ctx context.Context, ts uint64) {
	c.mu.Lock()
	messages := c.leader.Messages(ts, func(regionID uint64) (closed.Pair, bool) {
		p, _, ok := c.replicas.Pair(regionID)
		return p, ok
	})
	c.mu.Unlock()
	c.post(ctx, messages)
}

// post sends messages in the background, and passes the answers that can confirm pairs to the loop.
func (c *Service) post(ctx context.Context, messages []closed.Message) {
	for _, m := range messages {
		c.spawn(ctx, func() func() {
			resp := c.check(ctx, m)
			if len(resp.GetRegions()) == 0 || resp.Ts == 0 {
				return nil
			}
			return func() { c.publish(ctx, c.leader.Answered(m.StoreID, resp)) }
		})
	}
}

// check returns the answer of another store, or nil.
func (c *Service) check(ctx context.Context, m closed.Message) (resp *kvrpcpb.CheckLeaderResponse) {
	ctx, cancel := context.WithTimeout(ctx, closed.AnswerWait)
	defer cancel()
	err := c.server.Call(ctx, m.StoreID, func(client tikvpb.TikvClient) error {
		return c.Ask(ctx, m.StoreID, func(ctx context.Context, opts ...grpc.CallOption) (err error) {
			resp, err = client.CheckLeader(ctx, m.Request, opts...)
			return err
		})
	})
	if err != nil {
		return nil
	}
	return resp
}

// report sends the store's least closed timestamp to the scheduler.
func (c *Service) report(ctx context.Context) {
	if least := c.Least(nil); least > 0 {
		c.spawn(ctx, func() func() {
			ctx, cancel := context.WithTimeout(ctx, reportTimeout)
			defer cancel()
			_ = c.Report(ctx, least) // the next tick reports again
			return nil
		})
	}
}

// Least returns the least closed timestamp of the replicas that overlap a range of users' keys, or 0.
func (c *Service) Least(r *kvrpcpb.KeyRange) uint64 {
	bound := func(user []byte) []byte {
		if len(user) == 0 {
			return nil
		}
		return keys.EncodeBytes(nil, user)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.replicas.Least(bound(r.GetStartKey()), bound(r.GetEndKey()))
}

// show updates what administrators see.
func (c *Service) show(held []closed.Held, ts uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.holders, c.latest = held, ts
}

// Pair returns the latest pair of a region, whether it counts already or waits for entries of the log. heard
// grows with each pair that this store has received, also if the timestamp is the same.
func (c *Service) Pair(regionID uint64) (p closed.Pair, heard uint64, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.replicas.Pair(regionID)
}

// Watch makes the timestamps of this store move more often, and that of the region also in a cluster of raw
// keys.
func (c *Service) Watch(regionID uint64) (end func()) {
	add := func(n int) {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.watched[regionID] += n; c.watched[regionID] == 0 {
			delete(c.watched, regionID)
		}
	}
	add(1)
	return func() { add(-1) }
}

// CheckLeader receives the closed timestamps of another store's regions, and confirms that the store still
// leads them.
func (c *Service) CheckLeader(ctx context.Context,
	req *kvrpcpb.CheckLeaderRequest,
) (*kvrpcpb.CheckLeaderResponse, error) {
	if err := c.AdmitCall(ctx); err != nil { // any caller could make replicas return wrong data
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	resp := c.replicas.Receive(req)
	c.noteRequests(req)
	if c.Transactions() && c.demands.Receive(req, c.Clock()) {
		c.wake()
	}
	if len(c.watched) > 0 {
		var moved []uint64
		for _, info := range req.Regions {
			moved = append(moved, info.RegionId)
		}
		c.announce(moved)
	}
	return resp, nil
}
