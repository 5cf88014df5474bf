package server

import (
	"context"
	"time"

	"github.com/pingcap/errors"
	"google.golang.org/grpc/mem"

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/region"
)

// call is one request to the storage, for one or more commands of one message and one caller. It is answered
// once, after the storage's outcome or at its deadline. Whichever comes first removes it from the stream's
// list of pending calls.
type call struct {
	st       *stream
	from     *caller
	ids      []uint64
	bytes    int // of the received commands
	received time.Time
	logTime  time.Duration // of a write: slowLog.logTime when the call is created
	deadline time.Time     // zero: none
	slot     int           // index in the stream's pending calls
	// late is the answer to all commands if the deadline comes first.
	late    error
	methods []method // of the commands, parallel to ids
	// submit passes the call to the storage. It is bound once. Before that, the call may have to wait for room
	// in its region's load (regionLoad): then roomUntil is the end of this wait.
	submit    func()
	roomUntil time.Time
	// message is the pooled buffer with the keys and values, or nil.
	message mem.Buffer
}

func (c *call) add(id uint64, of method, size int) {
	c.ids = append(c.ids, id)
	c.methods = append(c.methods, of)
	c.bytes += size
}

// ready resets a call for reuse. It keeps the memory of the slices.
func (c *call) ready(from *caller, received time.Time) {
	c.from, c.received, c.bytes, c.deadline, c.roomUntil = from, received, 0, time.Time{}, time.Time{}
	c.ids, c.methods = c.ids[:0], c.methods[:0]
	if from.maxDuration > 0 {
		c.deadline = received.Add(from.maxDuration)
	}
}

// hold keeps a pooled message, which may be nil, until letGo.
func (c *call) hold(message mem.Buffer) {
	if c.message = message; message != nil {
		message.Ref()
	}
}

// letGo is called when nothing uses the call's keys and values any more. If a call is dropped without it, the
// garbage collector frees the message.
func (c *call) letGo() {
	if c.message != nil {
		c.message.Free()
		c.message = nil
	}
}

// sweepInterval is the interval at which deadlines are checked, if there are any.
const sweepInterval = 50 * time.Millisecond

// begin adds the call to the pending ones, and reports whether to submit it now. If not, the stream is
// closed, or the region already has too many requests of this stream: then the call waits for room, or is
// rejected.
func (st *stream) begin(c *call) bool {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.closed {
		return false
	}
	load, limits := c.from.load, &st.server.limits
	now := load.add(st.server, len(c.ids), c.bytes)
	if !now && !load.wait(limits, c) {
		st.answerAll(c, c.from.failure(errRegionBehind))
		st.answered()
		return false
	}
	st.track(c)
	return now
}

// track adds a call to the pending ones. The caller holds mu.
func (st *stream) track(c *call) {
	if st.closed {
		return
	}
	c.slot = len(st.pending)
	st.pending = append(st.pending, c)
	if (!c.roomUntil.IsZero() || !c.deadline.IsZero()) && !st.sweeping {
		st.sweeping = true
		st.sweep.Reset(sweepInterval)
	}
}

// take removes the call from the pending ones. It returns false if the call is already answered or the stream
// is closed. The caller holds mu.
func (st *stream) take(c *call) bool {
	if c.slot >= len(st.pending) || st.pending[c.slot] != c {
		return false
	}
	last := len(st.pending) - 1
	st.pending[c.slot] = st.pending[last]
	st.pending[c.slot].slot = c.slot
	st.pending[last] = nil
	st.pending = st.pending[:last]
	return true
}

// answerAll adds the same answer for all commands of the call. The caller holds mu.
func (st *stream) answerAll(c *call, f request.Failure) {
	var body []byte
	if f != (request.Failure{}) {
		body = encode(f)
	}
	for i, id := range c.ids {
		st.answers.addBody(id, c.methods[i], body)
	}
	c.ended(st.server, f, time.Since(c.received))
}

// ended adds the call's commands to the metrics, method by method, and logs slow ones.
func (c *call) ended(s *Server, f request.Failure, d time.Duration) {
	var counts [numMethods]int
	for _, of := range c.methods {
		counts[of]++
	}
	for of, n := range counts {
		if n > 0 {
			s.metrics.done(method(of), n, d, f)
		}
	}
	if s.slow.isSlow(d) {
		s.slow.call(c, s.access.clientOf(c.st.ctx), d)
	}
}

// expire answers the calls whose deadline has passed. Their later outcome is dropped, because they are no
// longer pending.
func (st *stream) expire(now time.Time) {
	st.mu.Lock()
	defer st.mu.Unlock()
	more := false
	for i := 0; i < len(st.pending); {
		c := st.pending[i]
		due, late := c.deadline, c.late
		if !c.roomUntil.IsZero() {
			due, late = c.roomUntil, errRegionBehind
		}
		switch {
		case due.IsZero():
			i++
		case now.Before(due):
			more = true
			i++
		default:
			st.take(c) // moves another call to i
			if late == errRegionBehind {
				c.from.load.leave(c)
			} // otherwise the storage is still working on it, and it still counts in its region's load
			st.answerAll(c, c.from.failure(late))
			st.answered()
		}
	}
	if st.sweeping = more; more {
		st.sweep.Reset(sweepInterval)
	}
}

// These are the answers to calls that exceed their deadline: a read did nothing, a write may still be
// applied.
var (
	errReadLate  = errors.WithMessage(context.DeadlineExceeded, "read")
	errWriteLate = errors.WithMessage(region.ErrUndetermined, "the caller's deadline came first")
)
