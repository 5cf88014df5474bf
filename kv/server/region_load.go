package server

import (
	"slices"
	"time"

	"github.com/shoal-kv/shoal/proto/region"
)

// regionLoad counts the requests to one region that the storage handles for one stream. The stream's mutex
// guards it. Each region has its own limit, so a region that does not answer does not delay the others.
//
// Calls that exceed the limit wait here, while the stream continues to read messages. If there is no room for
// them soon, they are rejected, and the client repeats them. Long reads do not wait. While the store lacks
// memory, there is room for only one call at a time. This call is never rejected, whatever its size.
// Otherwise the store could reject a large call at each attempt.
type regionLoad struct {
	requests, bytes int
	// waiting are the calls that wait for room, oldest first, and waitingBytes is their size.
	waiting      []*call
	waitingBytes int
}

// add counts new requests. It returns false if other requests are in progress and they would exceed a limit
// together.
func (l *regionLoad) add(s *Server, requests, bytes int) bool {
	limits := &s.limits
	if l.requests > 0 && (l.requests+requests > limits.MaxStreamRequests || l.bytes+bytes > limits.MaxStreamBytes ||
		s.overloaded()) {
		return false
	}
	l.requests += requests
	l.bytes += bytes
	return true
}

// A call waits for room for at most roomInterval plus sweepInterval.
const roomInterval = 50 * time.Millisecond

// wait makes a call wait for room. It returns false if the waiting calls are already too large.
func (l *regionLoad) wait(limits *Limits, c *call) bool {
	if l.waitingBytes+c.bytes > limits.MaxStreamBytes {
		return false
	}
	l.waiting = append(l.waiting, c)
	l.waitingBytes += c.bytes
	c.roomUntil = c.received.Add(roomInterval)
	return true
}

// leave removes a call that no longer waits.
func (l *regionLoad) leave(c *call) {
	l.waiting = slices.DeleteFunc(l.waiting, func(w *call) bool { return w == c })
	l.waitingBytes -= c.bytes
	c.roomUntil = time.Time{}
}

// unload removes requests that have ended, and submits the waiting calls for which there is room now. The
// caller holds mu.
func (st *stream) unload(l *regionLoad, requests, bytes int) {
	l.requests -= requests
	l.bytes -= bytes
	for !st.closed && len(l.waiting) > 0 {
		c := l.waiting[0]
		if !l.add(st.server, len(c.ids), c.bytes) {
			return
		}
		l.leave(c)
		st.work.Go(c.submit) // a storage must not be called from its own worker
	}
}

func (c *call) unload() { c.st.unload(c.from.load, len(c.ids), c.bytes) }

var errRegionBehind = &region.ServerIsBusyError{
	Reason: "the region still works on this client's earlier requests (server.max-stream-requests, server.max-stream-size, memory-usage-limit)",
}
