package rpc

import (
	"encoding/binary"
	"math"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pingcap/errors"
	"google.golang.org/grpc/mem"
)

// gRPC limits the size of one message, but not the memory of all messages: it collects a whole message before
// any interceptor runs, on any number of streams. So a port follows the HTTP/2 frames of its connections, and
// counts the open streams and the bytes of incomplete messages. It changes no byte, and leaves all checks of
// the protocol to gRPC.
//
// Nearly all frames have whole messages of a stream that stays open, and change neither count. They take no
// lock that reader and writer share.

// preface is the beginning of an HTTP/2 client's bytes.
const preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"

// The types and flags of frames.
const (
	dataFrame, headersFrame, resetFrame, settingsFrame, goAwayFrame = 0, 1, 3, 4, 7

	endStream, padded = 0x1, 0x8
)

// frameParser divides one direction of a connection into frames.
type frameParser struct {
	// head has three bytes of length, type, flags, and four bytes of stream. have is the number of its bytes
	// that have passed, if it is incomplete.
	head [9]byte
	have int
	// missing is the number of bytes up to the next frame. The last padding of them are no data; padding is -1
	// before the byte with its length.
	missing, padding int
}

func (p *frameParser) kind() byte     { return p.head[3] }
func (p *frameParser) flags() byte    { return p.head[4] }
func (p *frameParser) stream() uint32 { return binary.BigEndian.Uint32(p.head[5:]) & math.MaxInt32 }

// next consumes the beginning of b, which is not empty. began reports that it has completed a frame's head,
// and data is what it has consumed of the content of a DATA frame.
func (p *frameParser) next(b []byte) (rest, data []byte, began bool) {
	switch {
	case p.missing == 0:
		n := copy(p.head[p.have:], b)
		if p.have += n; p.have < len(p.head) {
			return nil, nil, false
		}
		p.have, p.missing, p.padding = 0, int(binary.BigEndian.Uint32(p.head[:])>>8), 0
		if p.kind() != dataFrame {
			p.padding = p.missing
		} else if p.flags()&padded != 0 {
			p.padding = -1
		}
		return b[n:], nil, true
	case p.padding < 0:
		p.missing, p.padding = p.missing-1, int(b[0])
		return b[1:], nil, false
	}
	n := min(len(b), p.missing)
	data = b[:min(n, max(0, p.missing-p.padding))]
	p.missing -= n
	return b[n:], data, false
}

// partial is the incomplete message of a stream. Its zero value is the state between messages.
type partial struct {
	// head has a flag and the length. have is the number of its bytes that have arrived.
	head    [5]byte
	have    int
	missing int64
	// size is the memory of what has arrived. Its first piece arrived at since, and its last one at latest.
	size          int64
	since, latest time.Time
}

// burden estimates for how long the message will still hold how much memory, in byte-seconds. At its speed so
// far, the rest takes age × missing / size. A silent sender is expected to stay silent for as long again.
//
// Size times age would select the message that is nearest its end. Slow senders that repeat their messages
// could then all fail forever.
func (m *partial) burden(now time.Time) float64 {
	age, silence := now.Sub(m.since), max(now.Sub(m.latest), time.Millisecond)
	return float64(m.missing)*age.Seconds() + float64(m.size)*silence.Seconds()
}

// wholeMessages reports whether data that begins with a message also ends with one.
func wholeMessages(data []byte) bool {
	const head = 5
	for len(data) >= head {
		size := int64(binary.BigEndian.Uint32(data[1:]))
		if size > int64(len(data)-head) {
			return false
		}
		data = data[head+size:]
	}
	return len(data) == 0
}

// pieceCost is the memory that gRPC needs for a frame beside its data.
const pieceCost = 64

// add follows a stream's data.
func (m *partial) add(data []byte) {
	for len(data) > 0 {
		n := copy(m.head[m.have:], data)
		if m.have += n; n > 0 && m.have == len(m.head) {
			m.missing = int64(binary.BigEndian.Uint32(m.head[1:]))
		}
		content := min(m.missing, int64(len(data)-n))
		data, m.missing, m.size = data[n+int(content):], m.missing-content, m.size+content
		if m.have == len(m.head) && m.missing == 0 {
			*m = partial{}
		}
	}
	if m.have > 0 {
		if m.size, m.latest = m.size+pieceCost, time.Now(); m.since.IsZero() {
			m.since = m.latest
		}
	}
}

// followedConn is a gRPC server's connection, above TLS.
type followedConn struct {
	net.Conn
	slot *slot
	// in and newest, the ID of the latest stream, belong to the goroutine that reads.
	in     frameParser
	newest uint32
	// writing guards out, and keeps the frame with the reason for an eviction out of another write.
	writing sync.Mutex
	out     frameParser

	mu      sync.Mutex
	streams map[uint32]partial // nil after forget
	// counted is the number of streams that the limiter knows of.
	counted int64
	// bytes is the size of all incomplete messages. It changes under mu, and only the reader raises it.
	bytes atomic.Int64
}

// follow returns the connection that a gRPC server must use instead of conn. s may be nil.
func (s *slot) follow(conn net.Conn) net.Conn {
	if s == nil {
		return conn
	}
	c := &followedConn{Conn: conn, slot: s, in: frameParser{missing: len(preface), padding: len(preface)}}
	s.limiter.mu.Lock()
	defer s.limiter.mu.Unlock()
	if _, taken := s.limiter.slots[s]; taken {
		c.streams = make(map[uint32]partial)
	}
	s.followed = c
	if ready, ok := conn.(readyReader); ok {
		return followedReadyConn{c, ready}
	}
	return c
}

// Read implements net.Conn.
func (c *followedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if evicted := c.received(b[:n], err); evicted != nil {
		return 0, evicted
	}
	return n, err
}

// followedReadyConn is a followedConn whose connection is a readyReader.
type followedReadyConn struct {
	*followedConn
	ready readyReader
}

// ReadOnReady implements readyReader.
func (c followedReadyConn) ReadOnReady(size int, pool mem.BufferPool) (*[]byte, int, error) {
	buf, n, err := c.ready.ReadOnReady(size, pool)
	var b []byte
	if buf != nil {
		b = (*buf)[:n]
	}
	if evicted := c.received(b, err); evicted != nil {
		return nil, 0, evicted
	}
	return buf, n, err
}

// received follows the result of a read. It returns an error if the port has evicted the connection.
func (c *followedConn) received(b []byte, err error) error {
	l := c.slot.limiter
	grew := c.followClient(b)
	if grew && l.Bytes > 0 && l.bytes.Load() > l.Bytes {
		l.shed()
	}
	if report := c.slot.progress.Load(); grew && report != nil {
		(*report)()
	}
	if why := c.slot.evicted.Load(); why != nil {
		c.goAway(*why)
		return errors.New(*why)
	}
	if err != nil {
		c.slot.release()
	}
	return nil
}

// followClient follows bytes from the client, and reports whether the incomplete messages have grown.
func (c *followedConn) followClient(b []byte) (grew bool) {
	for len(b) > 0 {
		var data []byte
		var began bool
		switch b, data, began = c.in.next(b); {
		case len(data) > 0:
			if c.bytes.Load() > 0 || !wholeMessages(data) {
				grew = c.add(c.in.stream(), data) || grew
			}
		case began && c.in.kind() == headersFrame && c.in.stream() > c.newest:
			c.newest = c.in.stream()
			c.open(c.newest)
		case began && c.in.kind() == resetFrame:
			c.end(c.in.stream())
		}
	}
	return grew
}

// Write implements net.Conn.
func (c *followedConn) Write(b []byte) (int, error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	c.followServer(b)
	return c.Conn.Write(b)
}

// followServer follows bytes to the client, for the streams that the server ends.
func (c *followedConn) followServer(b []byte) {
	for began := false; len(b) > 0; {
		b, _, began = c.out.next(b)
		if began && (c.out.kind() == resetFrame || c.out.kind() == headersFrame && c.out.flags()&endStream != 0) {
			c.end(c.out.stream())
		}
	}
}

// open adds a stream.
func (c *followedConn) open(stream uint32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.streams != nil {
		c.streams[stream] = partial{}
		c.count(0)
	}
}

// add follows a stream's data, and reports whether its incomplete message has grown.
func (c *followedConn) add(stream uint32, data []byte) (grew bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	m, open := c.streams[stream]
	if !open {
		return false
	}
	before := m.size
	m.add(data)
	c.streams[stream] = m
	c.count(m.size - before)
	return m.size > before
}

// end removes a stream.
func (c *followedConn) end(stream uint32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	size := c.streams[stream].size
	delete(c.streams, stream)
	c.count(-size)
}

// count passes the number of streams, and a change of the bytes, on to the limiter. The caller holds mu.
func (c *followedConn) count(bytes int64) {
	if n := int64(len(c.streams)); n != c.counted {
		if more := max(n, ownStreams) - max(c.counted, ownStreams); more != 0 {
			c.slot.limiter.streams.Add(more)
		}
		c.slot.setStreams(len(c.streams))
		c.counted = n
	}
	if bytes != 0 {
		c.bytes.Add(bytes)
		c.slot.limiter.bytes.Add(bytes)
	}
}

// forget ends the counting. c may be nil.
func (c *followedConn) forget() {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.streams = nil
	c.count(-c.bytes.Load())
}

// burden returns the sum of the burdens of the incomplete messages. c may be nil.
func (c *followedConn) burden(now time.Time) (sum float64) {
	if c == nil || c.bytes.Load() == 0 {
		return 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range c.streams { // order-free: a sum
		if m.size > 0 {
			sum += m.burden(now)
		}
	}
	return sum
}

// goAway sends the client a reason, unless the server is in the middle of a frame. It names the highest
// possible stream as the last one that the server may have processed, because clients silently repeat later
// ones.
func (c *followedConn) goAway(why string) {
	c.writing.Lock()
	defer c.writing.Unlock()
	if c.out.have == 0 && c.out.missing == 0 {
		_, _ = c.Conn.Write(goAway(math.MaxInt32, overloaded, why)) // the client may have disconnected
	}
}

// goAway returns a GOAWAY frame. gRPC's clients show its text in their errors.
func goAway(lastStream uint32, kind refusalKind, text string) []byte {
	b := binary.BigEndian.AppendUint32(nil, uint32(8+len(text))<<8|goAwayFrame)
	b = binary.BigEndian.AppendUint32(append(b, 0, 0, 0, 0, 0), lastStream)
	return append(binary.BigEndian.AppendUint32(b, kind.code), text...)
}

// Close implements net.Conn.
func (c *followedConn) Close() error {
	c.slot.release()
	return c.Conn.Close()
}
