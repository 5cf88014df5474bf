//go:build linux

package main

import (
	"bytes"
	"io"
	"net"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// connect returns the ends of a connection through a proxy, which the test steps.
func connect(t *testing.T, there, back time.Duration) (p *proxy, client, server net.Conn) {
	target, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer target.Close()
	p, err = newProxy()
	require.NoError(t, err)
	listener, err := p.listen(route{target: target.Addr().(*net.TCPAddr).Port, there: there, back: back})
	require.NoError(t, err)
	defer unix.Close(listener)
	at, err := unix.Getsockname(listener)
	require.NoError(t, err)
	client, err = net.Dial("tcp", "127.0.0.1:"+strconv.Itoa(at.(*unix.SockaddrInet4).Port))
	require.NoError(t, err)
	stepUntil(t, p, func() bool { return len(p.directions) == 2 })
	server, err = target.Accept()
	require.NoError(t, err)
	t.Cleanup(func() {
		client.Close()
		server.Close()
	})
	return p, client, server
}

func stepUntil(t *testing.T, p *proxy, done func() bool) {
	for !done() {
		require.NoError(t, p.step())
	}
}

func TestDataArrivesAfterItsDelay(t *testing.T) {
	const back = 20 * time.Millisecond
	p, client, server := connect(t, 0, back)
	began := time.Now()
	_, err := server.Write([]byte("last"))
	require.NoError(t, err)
	require.NoError(t, server.Close())
	stepUntil(t, p, func() bool { return len(p.directions) == 0 })
	require.GreaterOrEqual(t, time.Since(began), back)
	received, err := io.ReadAll(client)
	require.NoError(t, err)
	require.Equal(t, "last", string(received))
}

func TestASenderWaitsForAReceiverThatDoesNotRead(t *testing.T) {
	p, client, server := connect(t, time.Millisecond, 0)
	sent := bytes.Repeat([]byte("0123456"), 2*maxQueued/7)
	go func() {
		client.Write(sent)
		client.Close()
	}()
	stepUntil(t, p, func() bool { return len(p.waiting) > 0 && !p.waiting[0].watched })
	require.InDelta(t, maxQueued, p.waiting[0].queued, packetSize)

	received := make(chan []byte)
	go func() {
		data, _ := io.ReadAll(server)
		received <- data
	}()
	stepUntil(t, p, func() bool { return len(p.directions) == 0 })
	require.True(t, bytes.Equal(sent, <-received))
}
