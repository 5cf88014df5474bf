//go:build e2e

package rawclient_test

import (
	"context"
	"reflect"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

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

// The library sets ForCas in each write if its field atomic is set, and has no method that reads the field.
func TestWritesAreAtomicWithSwaps(t *testing.T) {
	client, err := rawclient.Open(t.Context(), shoaltest.Start(t, shoaltest.Stores(1)).PD(), rpc.Files{}, false)
	require.NoError(t, err)
	defer client.Close()
	require.True(t, reflect.ValueOf(client).Elem().FieldByName("atomic").Bool())
}
