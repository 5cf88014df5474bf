package server

import (
	"context"
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/deadlock"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/kv/fair"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/request/lockwait"
	"github.com/shoal-kv/shoal/kv/server/service"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

// deadlocks finds cycles of transactions that wait for each other's locks. The waits of a cycle may be on
// several stores, so one store of the cluster, the detector, receives the waits of all stores.
//
// Correctness does not depend on this: an undetected cycle ends when the time limit of a client has passed.
// So if a report cannot be sent at once, it is dropped, and a lost report is not repeated. A wait is reported
// again when its client repeats its request, after lockwait.MaxWait at the latest; thus a new detector
// receives it too.
type deadlocks struct {
	executor  *executor
	lifecycle *service.Lifecycle
	// find returns the detector's address, or "" if this store is the detector. Without find, this store is the
	// detector.
	find func(context.Context) (string, error)
	dial func(address string) (*grpc.ClientConn, error)

	start sync.Once
	news  chan queuedNews
	// places counts the reports in news by their keyspaces.
	placesMu sync.Mutex
	places   fair.Limit[keyspace.Space]

	mu       sync.Mutex
	detector lockwait.Detector
	began    time.Time
}

// waitNews reports that a transaction begins or stops waiting for another one.
type waitNews struct {
	lockwait.Edge
	begins bool
}

// queuedNews is a report that waits for the detector.
type queuedNews struct {
	waitNews
	place fair.Place[keyspace.Space]
}

// maxWaitNews is the number of reports that may wait for the detector, as a limit of package fair. So the
// waits of one keyspace do not hide the deadlocks of another.
const maxWaitNews = 4096

func newDeadlocks(e *executor, l *service.Lifecycle) *deadlocks {
	d := &deadlocks{executor: e, lifecycle: l, news: make(chan queuedNews, 2*maxWaitNews), began: time.Now()}
	d.places.Max = maxWaitNews
	e.machine.Waits = func(edge lockwait.Edge, begins bool) {
		d.start.Do(func() { l.Go(d.run) })
		d.offer(waitNews{edge, begins})
	}
	return d
}

// offer queues a report, or drops it. It never waits, because news has room for all places.
func (d *deadlocks) offer(n waitNews) {
	space := func() keyspace.Space { return keyspace.SpaceOf(n.Key, d.detector.Keyspaces()) }
	d.placesMu.Lock()
	defer d.placesMu.Unlock()
	if place, ok := d.places.Take(len(d.news), space); ok {
		d.news <- queuedNews{n, place}
	}
}

// run sends the reports to the detector until the server has answered its clients.
func (d *deadlocks) run() {
	at := &detectorLink{deadlocks: d}
	defer at.disconnect()
	for {
		select {
		case n := <-d.news:
			d.placesMu.Lock()
			n.place.Leave()
			d.placesMu.Unlock()
			at.tell(n.waitNews)
		case <-d.lifecycle.Drained():
			return
		}
	}
}

// examine adds an edge to this store's detector or removes it. It returns the cycle that the edge closes, if
// any.
func (d *deadlocks) examine(n waitNews) []lockwait.Edge {
	d.mu.Lock()
	defer d.mu.Unlock()
	if n.begins {
		return d.detector.Wait(n.Edge, time.Since(d.began))
	}
	d.detector.Done(n.Edge)
	return nil
}

// found ends a wait on this store that closes a cycle.
func (d *deadlocks) found(cycle []lockwait.Edge) {
	d.executor.tell(func(x *request.Executor) { x.Deadlock(cycle) })
}

// detectorLink is the connection to the cluster's detector.
type detectorLink struct {
	*deadlocks
	looked  time.Time
	address string // empty for this store's detector
	conn    *grpc.ClientConn
	stream  deadlock.Deadlock_DetectClient
	cancel  context.CancelFunc
}

// The detector moves with the leader of a region. It is looked up again after lookEvery, when there is
// something to report. A slow scheduler, or a detector that cannot be reached, delays the reports by
// lookTimeout at most.
const (
	lookEvery   = time.Second
	lookTimeout = 300 * time.Millisecond
)

func (l *detectorLink) tell(n waitNews) {
	if l.find != nil && time.Since(l.looked) >= lookEvery {
		l.look()
		l.looked = time.Now()
	}
	if l.stream == nil {
		if cycle := l.examine(n); cycle != nil {
			l.found(cycle)
		}
		return
	}
	req := &deadlock.DeadlockRequest{Tp: deadlock.DeadlockRequestType_Detect, Entry: n.Entry()}
	if !n.begins {
		req.Tp = deadlock.DeadlockRequestType_CleanUpWaitFor
	}
	if l.stream.Send(req) != nil {
		l.disconnect()
	}
}

// look finds the detector and connects to it. While that fails, this store's own detector examines its waits.
func (l *detectorLink) look() {
	ctx, cancel := context.WithTimeout(context.Background(), lookTimeout)
	defer cancel()
	address, err := l.find(ctx)
	if err != nil || address == l.address && (address == "" || l.stream != nil) {
		return
	}
	l.disconnect()
	if address == "" {
		return
	}
	if l.conn, err = l.dial(address); err != nil {
		return
	}
	streaming, stop := context.WithCancel(context.Background())
	l.cancel = stop
	l.lifecycle.Work.Go(func() { // a detector that hangs must not delay the end of this server
		select {
		case <-l.lifecycle.Drained():
		case <-streaming.Done():
		}
		stop()
	})
	patience := time.AfterFunc(lookTimeout, stop)
	stream, err := deadlock.NewDeadlockClient(l.conn).Detect(streaming)
	if !patience.Stop() || err != nil {
		l.disconnect()
		return
	}
	l.address, l.stream = address, stream
	l.lifecycle.Work.Go(func() { l.listen(stream) })
}

// listen ends the waits that the detector reports as closing a cycle, until the stream ends.
func (d *deadlocks) listen(stream deadlock.Deadlock_DetectClient) {
	for {
		resp, err := stream.Recv()
		if err != nil {
			return
		}
		var cycle []lockwait.Edge
		for i := range resp.WaitChain {
			cycle = append(cycle, lockwait.EdgeOf(resp.WaitChain[i]))
		}
		if len(cycle) > 0 {
			d.found(append(cycle, lockwait.EdgeOf(&resp.Entry)))
		}
	}
}

func (l *detectorLink) disconnect() {
	if l.cancel != nil {
		l.cancel()
	}
	if l.conn != nil {
		_ = l.conn.Close()
	}
	l.address, l.conn, l.stream, l.cancel = "", nil, nil, nil
}

// deadlockService serves other stores, if this one is the cluster's detector.
type deadlockService struct {
	deadlock.UnimplementedDeadlockServer
	*deadlocks
}

// Detect receives the waits of one store, and answers those that close a cycle.
func (s *deadlockService) Detect(stream deadlock.Deadlock_DetectServer) error {
	return s.lifecycle.UntilDrained(func() error {
		for {
			req, err := stream.Recv()
			if err != nil {
				return err
			}
			if req.Tp == deadlock.DeadlockRequestType_CleanUp {
				continue // no store of this cluster sends it
			}
			n := waitNews{lockwait.EdgeOf(&req.Entry), req.Tp == deadlock.DeadlockRequestType_Detect}
			cycle := s.examine(n)
			if cycle == nil {
				continue
			}
			resp := &deadlock.DeadlockResponse{Entry: req.Entry}
			for _, e := range cycle[:len(cycle)-1] {
				entry := e.Entry()
				resp.WaitChain = append(resp.WaitChain, &entry)
				resp.DeadlockKey, resp.DeadlockKeyHash = entry.Key, entry.KeyHash
			}
			if err := stream.Send(resp); err != nil {
				return err
			}
		}
	})
}
