//go:build e2e

package rawclient_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/tikvrpc/interceptor"

	"github.com/shoal-kv/shoal/client/rawclient"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/shoaltest"
)

// TestTheClientOutlivesItsOpening checks that a client continues to work after the context of Open has ended.
func TestTheClientOutlivesItsOpening(t *testing.T) {
	pd := shoaltest.Start(t, shoaltest.Stores(1)).PD()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	client, err := rawclient.Open(ctx, pd, rpc.Files{}, false)
	require.NoError(t, err)
	cancel()
	require.NoError(t, client.Put(t.Context(), []byte("k"), []byte("v")))
	require.NoError(t, client.Close())

	_, err = rawclient.Open(ctx, pd, rpc.Files{}, false)
	require.ErrorIs(t, err, context.Canceled)
}

func TestWritesAreAtomicWithSwaps(t *testing.T) {
	var latched []bool
	note := func(next interceptor.RPCInterceptorFunc) interceptor.RPCInterceptorFunc {
		return func(target string, req *tikvrpc.Request) (*tikvrpc.Response, error) {
			latched = append(latched, req.Req.(interface{ GetForCas() bool }).GetForCas())
			return next(target, req)
		}
	}
	ctx := interceptor.WithRPCInterceptor(t.Context(), interceptor.NewRPCInterceptor("note", note))
	client, err := rawclient.Open(ctx, shoaltest.Start(t, shoaltest.Stores(1)).PD(), rpc.Files{}, false)
	require.NoError(t, err)
	defer client.Close()
	keys := [][]byte{[]byte("k")}
	require.NoError(t, client.Put(ctx, keys[0], keys[0]))
	require.NoError(t, client.BatchPut(ctx, keys, keys))
	require.NoError(t, client.BatchDelete(ctx, keys))
	require.GreaterOrEqual(t, len(latched), 3)
	require.NotContains(t, latched, false)
}
