//go:build e2e

package kvclient_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/shoaltest"
)

// The cluster runs in this process, and has no gateway.
func TestALockExpiresWhileItsHolderWrites(t *testing.T) {
	client, l := open(t, shoaltest.Start(t, shoaltest.Stores(1)), false)
	granted, err := client.Grant(t.Context(), lease.MinTTL)
	require.NoError(t, err)
	put := func(key string, id lease.ID) kvclient.Row {
		op := kvclient.Op{Kind: kvclient.Put, Key: []byte(key), Value: []byte("v"), Lease: id}
		res, err := client.Apply(t.Context(), &kvclient.Request{Ops: []kvclient.Op{op}})
		require.NoError(t, err)
		return res.Rows[0]
	}
	lock := put("lock", granted.ID)
	put("plain", 0)
	read(t, client, "plain")
	require.Equal(t, []string{atomicKind, batchGetKind, atomicKind, atomicKind, getKind}, l.answered,
		"only the put with a lease needs two requests")
	require.NoError(t, client.DeleteReceipts(t.Context(), 0))

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	fenced := increment("counter")
	fenced.Checks = []kvclient.Check{{Key: lock.Key, Condition: kvclient.HasVersion, Version: lock.Version}}
	var writers sync.WaitGroup
	for range 4 {
		writers.Go(func() {
			var err error
			for err == nil {
				_, err = client.Apply(ctx, fenced)
			}
			assert.Equal(t, errcode.CheckFailed, errcode.Of(err), err)
		})
	}
	writers.Wait()
}

func TestAFencedWriteFailsOnceTheLeaseHasEnded(t *testing.T) {
	ctx := t.Context()
	client, _ := open(t, shoaltest.Start(t, shoaltest.Stores(1)), false)
	granted, err := client.Grant(ctx, time.Hour)
	require.NoError(t, err)
	put := kvclient.Op{Kind: kvclient.Put, Key: []byte("lock"), Value: []byte("v"), Lease: granted.ID}
	res, err := client.Apply(ctx, &kvclient.Request{Ops: []kvclient.Op{put}})
	require.NoError(t, err)
	fenced := increment("counter")
	fenced.Checks = []kvclient.Check{{Key: put.Key, Condition: kvclient.HasVersion, Version: res.Rows[0].Version}}
	_, err = client.Apply(ctx, fenced)
	require.NoError(t, err)

	start, err := client.Timestamp(ctx)
	require.NoError(t, err)
	require.NoError(t, lease.Begin(client.LeaseStore(), start).Revoke(ctx, granted.ID)) // it deletes no key
	_, err = client.Apply(ctx, fenced)
	require.Equal(t, errcode.CheckFailed, errcode.Of(err))
}

func TestANewWaiterTakesNoTurnWithTheWritesOfItsLock(t *testing.T) {
	client, _ := open(t, shoaltest.Start(t, shoaltest.Stores(1)), false)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	granted, err := client.Grant(ctx, time.Hour)
	require.NoError(t, err)
	release, err := client.TakeTurn(ctx, "lock")
	require.NoError(t, err)
	defer release()
	_, err = client.Apply(ctx, &kvclient.Request{
		Checks:  []kvclient.Check{{Key: []byte("lock"), Condition: kvclient.Absent}},
		Ops:     []kvclient.Op{{Kind: kvclient.Put, Key: []byte("lock"), Value: []byte("v"), Lease: granted.ID}},
		Locking: kvclient.Yield,
	})
	require.Equal(t, kvclient.ErrTaken, err)
}
