//go:build e2e

package kvclient_test

import (
	"context"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/kv/txn"
	"github.com/shoal-kv/shoal/proto/atomicpb"
	"github.com/shoal-kv/shoal/shoaltest"
)

// withoutQueues answers like a store that refuses every request to a queue.
type withoutQueues struct{ keyclient.Env }

func (w withoutQueues) Exchange(ctx context.Context, calls []keyclient.Call) {
	if q, ok := calls[0].Request.(*kvrpcpb.RawCoprocessorRequest); ok && q.CoprName == atomicpb.QueueName {
		calls[0].Response = &kvrpcpb.RawCoprocessorResponse{Error: txn.UnsupportedText}
		return
	}
	w.Env.Exchange(ctx, calls)
}

func TestALockWaiterTriesOnlyInItsTurn(t *testing.T) {
	client, _ := open(t, shoaltest.Start(t, shoaltest.Stores(1)), false)
	key := []byte("lock")
	write := func(op kvclient.Op) {
		_, err := client.Apply(t.Context(), &kvclient.Request{Ops: []kvclient.Op{op}})
		require.NoError(t, err)
	}
	expect := func(w *kvclient.LockWaiter, want kvclient.Locking) {
		how, err := w.Next(t.Context())
		require.NoError(t, err)
		require.Equal(t, want, how)
	}
	write(kvclient.Op{Kind: kvclient.Put, Key: key, Value: []byte("holder")})
	waiter := client.NewLockWaiter(key)
	expect(waiter, kvclient.Yield)
	expect(waiter, kvclient.Yield) // after the store's timeout
	write(kvclient.Op{Kind: kvclient.Delete, Key: key})
	expect(waiter, kvclient.Try)

	write(kvclient.Op{Kind: kvclient.Put, Key: key, Value: []byte("holder")})
	client.Intercept(func(stores keyclient.Env) keyclient.Env { return withoutQueues{stores} })
	polling := client.NewLockWaiter(key)
	expect(polling, kvclient.Try)
	expect(polling, kvclient.Try)
}
