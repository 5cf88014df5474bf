//go:build e2e

package rawclient_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/rawclient"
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
