package rpc

import (
	"bytes"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// socketPair returns both ends of a connection.
func socketPair(t *testing.T) (a, b net.Conn) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	a, err = net.Dial("tcp", l.Addr().String())
	require.NoError(t, err)
	b, err = l.Accept()
	require.NoError(t, err)
	t.Cleanup(func() { _, _ = a.Close(), b.Close() })
	return newSocket(a), newSocket(b)
}

// One write that exceeds the kernel's buffers arrives completely, after the bytes of the handshake, with both
// ways of reading.
func TestSocketTransfersEverything(t *testing.T) {
	sent := make([]byte, 16<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(sent)
	from, to := socketPair(t)
	written := make(chan int, 1)
	go func() {
		n, _ := from.Write(sent[3:])
		_ = from.Close()
		written <- n
	}()
	to = begun(to, sent[:3])
	var got []byte
	var err error
	for i := 0; err == nil; i++ {
		buf, n := new(make([]byte, 1000)), 0
		if ready, ok := to.(readyReader); ok && i%2 == 0 {
			buf, n, err = ready.ReadOnReady(64<<10, buffers)
		} else {
			n, err = to.Read(*buf)
		}
		if n > 0 {
			got = append(got, (*buf)[:n]...)
		}
	}
	require.Equal(t, io.EOF, err)
	require.Equal(t, len(sent)-3, <-written)
	require.True(t, bytes.Equal(sent, got))
}

// grpc and TLS decide by the errors of package net.
func TestSocketErrors(t *testing.T) {
	conn, other := socketPair(t)
	require.NoError(t, conn.SetDeadline(time.Now().Add(10*time.Millisecond)))
	_, err := conn.Read(make([]byte, 1))
	require.ErrorIs(t, err, os.ErrDeadlineExceeded)
	var op *net.OpError
	require.ErrorAs(t, err, &op)
	require.Equal(t, "read", op.Op)
	require.True(t, op.Timeout())

	require.NoError(t, conn.SetDeadline(time.Time{}))
	failed := make(chan error, 1)
	go func() {
		_, err := conn.Write(make([]byte, 64<<20))
		failed <- err
	}()
	_, err = other.Read(make([]byte, 1))
	require.NoError(t, err)
	require.NoError(t, conn.Close())
	require.ErrorIs(t, <-failed, net.ErrClosed)

	conn, other = socketPair(t)
	require.NoError(t, other.(interface{ SetLinger(int) error }).SetLinger(0))
	require.NoError(t, other.Close())
	_, err = conn.Read(make([]byte, 1))
	require.ErrorIs(t, err, syscall.ECONNRESET)
}
