package service

import (
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// ErrStopping ends a stream because the server is stopping. Clients repeat their requests, here or at another
// store.
var ErrStopping = status.Error(codes.Unavailable, "the server is stopping")

// Lifecycle stops a server in two steps. First the clients' streams answer what they have received, and end.
// Meanwhile the streams between stores continue, because pending writes need their messages. They end after
// the last client's stream.
//
// Clients' streams that are opened during the first step are late: they reject each request, and end with
// their connections.
type Lifecycle struct {
	stopping chan struct{}  // closed when clients' streams must end
	drained  chan struct{}  // closed when the clients' streams have ended
	Work     sync.WaitGroup // the goroutines that Wait joins
	closing  chan struct{}  // closed when the late streams must end
	Late     sync.WaitGroup // the goroutines of the late streams

	mu      sync.Mutex
	stopped bool
	closed  bool // closing is closed
	clients int  // streams being served
}

// NewLifecycle returns the lifecycle of a server that has not begun to stop.
func NewLifecycle() *Lifecycle {
	return &Lifecycle{
		stopping: make(chan struct{}), drained: make(chan struct{}), closing: make(chan struct{}),
	}
}

// Enter registers a client's stream. It returns false if the server is stopping. After true, the caller must
// call Leave.
func (l *Lifecycle) Enter() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.stopped {
		return false
	}
	l.clients++
	return true
}

// Leave reports that a stream of Enter has ended.
func (l *Lifecycle) Leave() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.clients--
	l.checkDrained()
}

// Stop begins the first step. A second call has no effect.
func (l *Lifecycle) Stop() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.stopped {
		return
	}
	l.stopped = true
	close(l.stopping)
	l.checkDrained()
}

// EndLate ends the late streams. A second call has no effect.
func (l *Lifecycle) EndLate() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.closed {
		l.closed = true
		close(l.closing)
	}
}

func (l *Lifecycle) checkDrained() {
	if l.stopped && l.clients == 0 {
		close(l.drained)
	}
}

// Wait is called after Stop. It returns when all streams and their goroutines have ended.
func (l *Lifecycle) Wait() {
	<-l.drained // after this no goroutine is added to Work
	l.Work.Wait()
}

// UntilDrained serves a stream from another store until this server has answered its clients, because the
// other store never ends the stream. Then UntilDrained returns, which breaks the stream, and so serve returns
// too.
func (l *Lifecycle) UntilDrained(serve func() error) error { return l.until(l.drained, serve) }

// UntilStopping serves a long stream of a client, and breaks it when the server stops. The client starts
// again at another store.
func (l *Lifecycle) UntilStopping(serve func() error) error { return l.until(l.stopping, serve) }

func (l *Lifecycle) until(end <-chan struct{}, serve func() error) error {
	ended := make(chan error, 1)
	if !l.Go(func() { ended <- serve() }) {
		return ErrStopping
	}
	select {
	case err := <-ended:
		return err
	case <-end:
		return ErrStopping
	}
}

// Go runs fn on a goroutine that Wait joins. It returns false, and runs nothing, after the last client's
// stream has ended.
func (l *Lifecycle) Go(fn func()) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.stopped && l.clients == 0 {
		return false
	}
	l.Work.Go(fn)
	return true
}

// Stopping is closed when the clients' streams must end.
func (l *Lifecycle) Stopping() <-chan struct{} { return l.stopping }

// Drained is closed when the clients' streams have ended.
func (l *Lifecycle) Drained() <-chan struct{} { return l.drained }

// Closing is closed when the late streams must end.
func (l *Lifecycle) Closing() <-chan struct{} { return l.closing }
