package rpc_test

import (
	"context"
	"io"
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

func TestOnlyAFailureBeforeTheDeadlineDropsAConnectionInUse(t *testing.T) {
	server := httptest.NewServer(nil)
	defer server.Close()
	var pool rpc.Conns[string]
	defer pool.Close()
	dial := func(_ context.Context, url string) (*grpc.ClientConn, error) { return rpc.Security{}.Dial(url) }
	use := func(ctx context.Context, result error) (used *grpc.ClientConn) {
		require.Equal(t, result, pool.Use(ctx, server.URL, dial, func(conn *grpc.ClientConn) error {
			used = conn
			return result
		}))
		return used
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	first := use(t.Context(), nil)
	require.Same(t, first, use(ended, io.EOF))
	require.Same(t, first, use(t.Context(), io.EOF))
	require.NotSame(t, first, use(t.Context(), nil))
}
