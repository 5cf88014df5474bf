package rpc

import (
	"encoding/binary"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// repeating is a client that sends the same bytes for each read, and discards what it receives.
type repeating struct {
	fromHost
	sends []byte
}

func (c *repeating) Read(b []byte) (int, error)  { return copy(b, c.sends), nil }
func (c *repeating) Write(b []byte) (int, error) { return len(b), nil }

// message returns a DATA frame with the first bytes of a gRPC message.
func message(stream uint32, size, sent int) []byte {
	head := binary.BigEndian.AppendUint32([]byte{0}, uint32(size))
	return http2Frame(dataFrame, 0, stream, append(head, make([]byte, sent)...)...)
}

// withStream returns a connection of a port on which stream 1 is open.
func withStream(t testing.TB, l *limiter) (*followedConn, *repeating) {
	pipe, _ := net.Pipe()
	client := &repeating{fromHost{pipe, 1}, slices.Concat([]byte(preface), http2Frame(headersFrame, 0, 1))}
	c := l.take(client).follow(client).(*followedConn)
	_, err := c.Read(make([]byte, 100))
	require.NoError(t, err)
	return c, client
}

// BenchmarkFollowing measures what the limits of a port add to one request and its answer.
func BenchmarkFollowing(b *testing.B) {
	c, client := withStream(b, Security{}.Limited(Limits{Connections: 1, Bytes: 1 << 20}).limiter)
	client.sends = message(1, 60, 60)
	buf, answer := make([]byte, 1000), message(1, 140, 140)
	for b.Loop() {
		_, _ = c.Read(buf)
		_, _ = c.Write(answer)
	}
}

// Whole messages pass while another goroutine holds the lock of the connection's streams.
func TestWholeMessagesTakeNoSharedLock(t *testing.T) {
	c, client := withStream(t, Security{}.Limited(Limits{Connections: 1, Bytes: 1 << 20}).limiter)
	client.sends = slices.Concat(message(1, 60, 60), message(1, 0, 0))
	c.mu.Lock()
	defer c.mu.Unlock()
	var passed atomic.Bool
	go func() {
		_, _ = c.Read(make([]byte, 1000))
		_, _ = c.Write(message(1, 140, 140))
		passed.Store(true)
	}()
	await(t, passed.Load)
}

func TestTheLimitOfBytesSparesMessagesThatEndSoon(t *testing.T) {
	type sender struct {
		sent         int // of 1000 bytes
		age, silence time.Duration
	}
	for name, tc := range map[string]struct{ spared, closed sender }{
		"both are slow":        {sender{900, 9 * time.Minute, 0}, sender{500, 5 * time.Minute, 0}},
		"one has stopped":      {sender{500, time.Minute, 0}, sender{999, time.Hour, time.Hour}},
		"one is a lot quicker": {sender{600, 0, 0}, sender{900, time.Hour, 0}},
	} {
		l := Security{}.Limited(Limits{Connections: 2, Bytes: 1400}).limiter
		begin := func(s sender) *slot {
			c, _ := withStream(t, l)
			c.followClient(message(1, 1000, s.sent))
			m := c.streams[1]
			m.since, m.latest = m.since.Add(-s.age), m.latest.Add(-s.silence)
			c.streams[1] = m
			return c.slot
		}
		spared, closed := begin(tc.spared), begin(tc.closed)
		l.shed()
		require.Nil(t, spared.evicted.Load(), name)
		require.NotNil(t, closed.evicted.Load(), name)
	}
}

func TestClientsReconnectAtDifferentMoments(t *testing.T) {
	const day = 24 * time.Hour
	moments := map[time.Duration]bool{}
	for range 20 {
		after := reconnectAfter(9*day, day)
		require.True(t, after <= day && after > day-time.Hour, after)
		moments[after] = true
	}
	require.Greater(t, len(moments), 10)
	require.Equal(t, time.Second, reconnectAfter(time.Second, day), "no storm of connections before the end")
	require.Greater(t, reconnectAfter(day, -time.Second), day/2)
}
