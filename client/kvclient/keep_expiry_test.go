//go:build e2e

package kvclient_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/shoaltest"
)

func TestAnAdditionKeepsTheExpiry(t *testing.T) {
	ctx := t.Context()
	client, sent := open(t, shoaltest.Start(t, shoaltest.Stores(1)), false)
	apply := func(r *kvclient.Request) {
		_, err := client.Apply(ctx, r)
		require.NoError(t, err)
	}
	put := func(key string, ttl uint64, id lease.ID) kvclient.Op {
		return kvclient.Op{Kind: kvclient.Put, Key: []byte(key), Value: []byte("5"), TTL: ttl, Lease: id}
	}
	alone := func(op kvclient.Op) *kvclient.Request { return &kvclient.Request{Ops: []kvclient.Op{op}} }
	inTransaction := func(r *kvclient.Request, exclusive bool) {
		r.Transaction = &kvclient.Transaction{ReadAt: now(t, client), Exclusive: exclusive}
	}

	for key, change := range map[string]func(r *kvclient.Request){
		"blind":     func(*kvclient.Request) {},
		"reading":   func(r *kvclient.Request) { r.Ops = append(r.Ops, kvclient.Op{Kind: kvclient.Get, Key: []byte("a")}) },
		"own put":   func(r *kvclient.Request) { r.Ops = []kvclient.Op{put("own put", 3600, 0), r.Ops[0]} },
		"beside":    func(r *kvclient.Request) { inTransaction(r, false); r.Ops = append(r.Ops, put("b", 3600, 0)) },
		"exclusive": func(r *kvclient.Request) { inTransaction(r, true) },
	} {
		apply(alone(put(key, 3600, 0)))
		add := increment(key)
		change(add)
		apply(add)
		apply(increment(key))
		row, err := client.Get(ctx, kvclient.Snapshot{TS: now(t, client)}, []byte(key), true)
		require.NoError(t, err)
		require.Equal(t, "7", string(row.Value), key)
		require.InDelta(t, 3600, row.TTL, 600, key)
	}

	t.Run("a permanent counter needs one request", func(t *testing.T) {
		apply(alone(put("permanent", 0, 0)))
		unmarked := keyclient.New(sent, keyclient.Config{}).Begin()
		unmarked.Replace([]byte("restored"), []byte("5"))
		_, err := unmarked.Commit(ctx, false)
		require.NoError(t, err)
		apply(increment("restored"))
		sent.answered = nil
		apply(increment("permanent"))
		apply(increment("restored"))
		require.Equal(t, []string{atomicKind, atomicKind}, sent.answered)
	})

	// The deletion of the key must not pass for the commit, whose outcome that key records too.
	t.Run("an ended lease", func(t *testing.T) {
		granted, err := client.Grant(ctx, time.Hour)
		require.NoError(t, err)
		apply(alone(put("ended", 0, granted.ID)))
		require.NoError(t, lease.Begin(client.LeaseStore(), now(t, client)).Revoke(ctx, granted.ID))
		add := increment("ended")
		inTransaction(add, true)
		if _, err = client.Apply(ctx, add); err != nil { // unless the sweeper was faster
			require.Equal(t, errcode.Changed, errcode.Of(err), err)
			apply(increment("ended"))
		}
		require.Equal(t, "1", string(read(t, client, "ended").Value))
	})
}

func now(t *testing.T, client *kvclient.Client) uint64 {
	ts, err := client.Timestamp(t.Context())
	require.NoError(t, err)
	return ts
}

// deadlines counts the reads of keys, and those with a deadline.
type deadlines struct {
	keyclient.Env
	reads, limited atomic.Int32
}

func (d *deadlines) Exchange(ctx context.Context, calls []keyclient.Call) {
	switch calls[0].Request.(type) {
	case *kvrpcpb.GetRequest, *kvrpcpb.BatchGetRequest:
		d.reads.Add(1)
		if _, has := ctx.Deadline(); has {
			d.limited.Add(1)
		}
	}
	d.Env.Exchange(ctx, calls)
}

// With a time limit of its own, a put with a TTL would fail at a lock for which any other put waits.
func TestATTLAddsNoDeadlineToACall(t *testing.T) {
	client, _ := open(t, shoaltest.Start(t, shoaltest.Stores(1)), false)
	d := new(deadlines)
	client.Intercept(func(stores keyclient.Env) keyclient.Env {
		d.Env = stores
		return d
	})
	_, err := client.Apply(t.Context(), &kvclient.Request{Ops: []kvclient.Op{ // two keys need a read of their own
		{Kind: kvclient.Put, Key: []byte("a"), Value: []byte("v"), TTL: 3600},
		{Kind: kvclient.Put, Key: []byte("b"), Value: []byte("v"), TTL: 3600},
	}})
	require.NoError(t, err)
	require.Positive(t, d.reads.Load())
	require.Zero(t, d.limited.Load())
}
