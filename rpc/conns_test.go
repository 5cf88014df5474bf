package rpc_test

import (
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	"github.com/shoal-kv/shoal/rpc"
)

func TestConnsAreSharedUntilTheyAreDropped(t *testing.T) {
	server := httptest.NewServer(nil)
	defer server.Close()
	var pool rpc.Conns[string]
	get := func() *grpc.ClientConn {
		conn, err := pool.Get(server.URL, rpc.Security{}.Dial)
		require.NoError(t, err)
		return conn
	}
	first := get()
	require.Same(t, first, get())
	pool.Drop(server.URL, first)
	second := get()
	require.NotSame(t, first, second)
	pool.Drop(server.URL, first)
	require.Same(t, second, get(), "a late failure of the former connection does not close the new one")
	pool.Close()
	require.Equal(t, connectivity.Shutdown, second.GetState())
	_, err := pool.Get(server.URL, rpc.Security{}.Dial)
	require.ErrorIs(t, err, rpc.ErrConnsClosed)
}
