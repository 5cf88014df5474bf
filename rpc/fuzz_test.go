package rpc_test

import (
	"io"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/rpc/authority"
)

// FuzzGreeting sends the beginnings of connections to ports with and without TLS. The port continues to work,
// and the listener gets only connections that begin as HTTP does.
func FuzzGreeting(f *testing.F) {
	a, err := authority.Open(f.TempDir())
	require.NoError(f, err)
	files, err := a.Issue("one", "127.0.0.1")
	require.NoError(f, err)
	for _, begin := range []string{
		"", "GE", "GET / HTTP/1.1\r\n\r\n", "\x16\x03\x01\x00\x05hello",
		"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00\x00\x00\x01\x01\x05\x00\x00\x00\x01\x82",
	} {
		f.Add([]byte(begin), true)
		f.Add([]byte(begin), false)
	}
	f.Fuzz(func(t *testing.T, begin []byte, secure bool) {
		var with rpc.Files
		if secure {
			with = files
		}
		s, err := rpc.NewSecurity(with, zap.NewNop())
		require.NoError(t, err)
		l, err := rpc.Listen("127.0.0.1:0")
		require.NoError(t, err)
		port := s.HTTP(l)
		passed := make(chan []byte, 1)
		go func() {
			defer close(passed)
			conn, err := port.Accept()
			if err != nil {
				return
			}
			defer conn.Close()
			got, _ := io.ReadAll(conn)
			passed <- got
		}()
		conn, err := net.Dial("tcp", l.Addr().String())
		require.NoError(t, err)
		_, _ = conn.Write(begin) // the port may have closed it
		require.NoError(t, conn.(*net.TCPConn).CloseWrite())
		_, _ = io.Copy(io.Discard, conn) // ends when the port has answered
		require.NoError(t, conn.Close())
		require.NoError(t, port.Close())
		got, ok := <-passed
		if ok {
			require.False(t, secure)
			require.Equal(t, begin, got)
		}
	})
}
