package rpc

import (
	"container/list"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/pingcap/errors"
)

// A full port names its limit to a client that it refuses. It must first wait for the client's TLS handshake
// and for its first bytes, which show the protocol. Each such wait holds a file descriptor, so their number
// is limited too. Beyond it the oldest connection is closed, not the newest: otherwise a few clients that
// send nothing would hide the reason from all others.

// refusedQueue has the refused connections that are still open, the oldest first.
type refusedQueue struct {
	mu   sync.Mutex
	ends list.List // of func(), which closes a connection
}

// add appends a connection, and ends the oldest if there are more than limit.
func (q *refusedQueue) add(end func(), limit int) (remove func()) {
	endOldest := func() {}
	q.mu.Lock()
	added := q.ends.PushBack(end)
	if q.ends.Len() > limit {
		endOldest = q.ends.Remove(q.ends.Front()).(func())
	}
	q.mu.Unlock()
	endOldest()
	return func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.ends.Remove(added) // does nothing if add has removed it
	}
}

// turnAway sends a client the reason why it gets no slot, logs it, and closes the connection.
func (s Security) turnAway(raw net.Conn, protocols []string) error {
	why := s.limiter.full()
	full := errors.NewNoStackError(why)
	s.logRefusal(raw, full)

	var answered sync.Once
	end := func() {
		// Plain HTTP/1 can be answered before its request. The first write to a socket does not block.
		if !s.Enabled() && slices.Contains(protocols, http1) {
			answered.Do(func() { answerHTTP1(raw, overloaded.status, why) })
		}
		_ = raw.Close()
	}
	remove := s.limiter.refused.add(end, max(s.limiter.Connections/8, 16))
	defer remove()
	defer end()

	_ = raw.SetDeadline(time.Now().Add(answerTimeout))
	conn, _, err := s.accept(raw, protocols...)
	if err != nil {
		return full
	}
	defer conn.Close() // ends the tracking of its certificate
	begin := make([]byte, len(greeting))
	if _, err := io.ReadFull(conn, begin); err != nil {
		return full
	}
	if string(begin) == greeting {
		answered.Do(func() {}) // end must not wait for the client, as this answer does
		answerHTTP2(conn, len(begin), overloaded, why)
	} else {
		answered.Do(func() { answerHTTP1(conn, overloaded.status, why) })
	}
	linger(raw, 64<<10)
	return full
}
