package server

import (
	"context"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoal-kv/shoal/kv/readers"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/server/service"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/region"
)

// timeSlices makes request.TimeSlices safe for concurrent use, and passes on whether point requests arrive.
type timeSlices struct {
	mu      sync.Mutex
	machine *request.TimeSlices
	now     func() time.Duration
	disk    *readers.Pool
	// watching is set while a timer calls watch. points is the number of point requests at its last call.
	watching bool
	points   uint64
	waits    atomic.Uint64
	pauses   atomic.Uint64
	answered func() uint64 // the number of point requests so far
}

// watchEvery is the interval at which point requests are counted while a long read runs.
const watchEvery = 100 * time.Millisecond

func newTimeSlices(answered func() uint64, disk *readers.Pool) *timeSlices {
	began := time.Now()
	now := func() time.Duration { return time.Since(began) }
	return &timeSlices{machine: request.NewTimeSlices(runtime.GOMAXPROCS(0)), now: now, answered: answered, disk: disk}
}

// longRead is the context of a read that may take long. It waits at checkpoints until it has a time slice.
type longRead struct {
	context.Context
	timeSlices *timeSlices
	state      request.LongRead
	woken      chan struct{}
	owner      string
	// watch frees the read's place while it waits for the disk, because it then needs no processor.
	watch *readers.Watch
	space keyspace.Space
	// waited is the time that the read has waited for time slices.
	waited time.Duration
	// count, if not nil, receives the time that the read has worked since began, in parts. counted is their sum.
	// Otherwise the usage would not show reads that take minutes until they end.
	count   func(time.Duration)
	began   time.Time
	counted time.Duration
}

// countEvery is the work after which a long read calls count.
const countEvery = 5 * time.Millisecond

// beginLongRead begins the read of a request. from is its client's context. The caller must call End.
func (s *Server) beginLongRead(ctx, from context.Context, req *received) *longRead {
	r := s.timeSlices.begin(ctx, s.access.ownerOfKeys(from, req))
	r.space = keyspace.SpaceOf(req.task.Uses.First(), req.req.GetContext().GetApiVersion() == keyspace.V2)
	return r
}

// begin begins a read for a client. The caller must call End.
func (s *timeSlices) begin(ctx context.Context, owner string) *longRead {
	r := &longRead{Context: ctx, timeSlices: s, woken: make(chan struct{}, 1), began: time.Now(), owner: owner}
	r.watch, r.space = s.disk.Watch(r.leave), keyspace.NoSpace
	r.state.Wake = func() { signal(r.woken) } // if ctx has ended, the last signal may still be in the channel
	s.mu.Lock()
	defer s.mu.Unlock()
	s.machine.Begin(&r.state, owner, s.now())
	return r
}

// End gives the read's place to others.
func (r *longRead) End() {
	if left := r.watch.End(); !left {
		r.leave()
	}
	r.watch.Close()
}

func (r *longRead) leave() {
	r.timeSlices.mu.Lock()
	defer r.timeSlices.mu.Unlock()
	r.timeSlices.machine.End(&r.state, r.timeSlices.now())
}

var errLongReads = &region.ServerIsBusyError{Reason: "too many long reads wait for a processor"}

// Checkpoint implements request.Checkpoint.
func (r *longRead) Checkpoint() error {
	if work := time.Since(r.began) - r.waited - r.counted; r.count != nil && work >= countEvery {
		r.counted += work
		r.count(work)
	}
	s, left := r.timeSlices, r.watch.End()
	defer r.watch.Begin(r.space)
	s.mu.Lock()
	if left {
		s.machine.Begin(&r.state, r.owner, s.now())
	}
	next := s.machine.Check(&r.state, s.now())
	if !s.watching && s.machine.Running() > 0 {
		s.watching = true
		time.AfterFunc(watchEvery, s.watch)
	}
	s.mu.Unlock()
	switch next {
	case request.RefuseRead:
		return errLongReads
	case request.WaitForSlice:
		s.waits.Add(1)
		began := time.Now()
		select {
		case <-r.woken:
		case <-r.Done():
		}
		r.waited += time.Since(began)
	}
	r.pause()
	return r.Err()
}

// pause leaves the core to point requests for a moment, if the store has only one.
func (r *longRead) pause() {
	s := r.timeSlices
	s.mu.Lock()
	idle := s.machine.Pause(&r.state, s.now())
	s.mu.Unlock()
	if idle == 0 {
		return
	}
	s.pauses.Add(1)
	began := time.Now()
	time.Sleep(idle)
	r.waited += time.Since(began)
}

// watch tells the machine whether point requests arrive, and runs again while there are long reads.
func (s *timeSlices) watch() {
	s.mu.Lock()
	defer s.mu.Unlock()
	answered := s.answered()
	s.machine.Adapt(answered != s.points, s.now())
	s.points = answered
	if s.watching = s.machine.Running() > 0; s.watching {
		time.AfterFunc(watchEvery, s.watch)
	}
}

// ownerOfKeys names the owner whose reads share one queue for time slices: the keyspace of the request's
// first key, or else the client. So a team does not get more slices by starting more programs.
func (a *Access) ownerOfKeys(ctx context.Context, r *received) string {
	if r.req.GetContext().GetApiVersion() == keyspace.V2 {
		if id, ok := keyspace.IDOf(r.task.Uses.First()); ok {
			return "keyspace " + strconv.Itoa(int(id))
		}
	}
	return a.ownerOf(ctx)
}

// ownerOf names a client as an owner of reads: by its certificate, or else by its connection.
func (a *Access) ownerOf(ctx context.Context) string {
	if c := a.Security.CallerOf(ctx); c.Name != "" {
		return "certificate " + c.Name
	}
	return service.AddressOf(ctx)
}

var (
	longReadsDesc = prometheus.NewDesc("shoal_server_long_reads",
		"Reads that need more than a moment: those that run, those that wait for a time slice, and how many may run.",
		[]string{"state"}, nil)
	longWaitsDesc = prometheus.NewDesc("shoal_server_long_read_waits_total",
		"Times that a long read has waited for a time slice.", nil, nil)
	longPausesDesc = prometheus.NewDesc("shoal_server_long_read_pauses_total",
		"Times that a long read has paused, to leave the CPU to writes and gets.", nil, nil)
	processorWaitDesc = prometheus.NewDesc("shoal_server_processor_wait_seconds",
		"How long goroutines that could run have waited for one of Go's processors; a sample of them.", nil, nil)
)

// Describe implements prometheus.Collector.
func (s *timeSlices) Describe(ch chan<- *prometheus.Desc) {
	ch <- longReadsDesc
	ch <- longWaitsDesc
	ch <- longPausesDesc
	ch <- processorWaitDesc
}

// Collect implements prometheus.Collector.
func (s *timeSlices) Collect(ch chan<- prometheus.Metric) {
	s.mu.Lock()
	running, waiting, places := s.machine.Running(), s.machine.Waiting(), s.machine.Places()
	s.mu.Unlock()
	for _, set := range []struct {
		state string
		n     int
	}{{"running", running}, {"waiting", waiting}, {"allowed", places}} {
		ch <- prometheus.MustNewConstMetric(longReadsDesc, prometheus.GaugeValue, float64(set.n), set.state)
	}
	ch <- prometheus.MustNewConstMetric(longWaitsDesc, prometheus.CounterValue, float64(s.waits.Load()))
	ch <- prometheus.MustNewConstMetric(longPausesDesc, prometheus.CounterValue, float64(s.pauses.Load()))
	ch <- processorWaits(allLatencies())
}
