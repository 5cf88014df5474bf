//go:build e2e

package kvclient_test

import (
	"context"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/internal/keyclient"
	"github.com/shoal-kv/shoal/shoaltest"
)

// barrier holds commits back until a number of them are on their way together.
type barrier struct {
	keyclient.Env
	missing atomic.Int32
	open    chan struct{}
}

func (b *barrier) Exchange(ctx context.Context, calls []keyclient.Call) {
	if kind(calls[0].Request) == atomicKind {
		if b.missing.Add(-1) == 0 {
			close(b.open)
		}
		select {
		case <-b.open:
		case <-ctx.Done():
		}
	}
	b.Env.Exchange(ctx, calls)
}

func TestBlindWritesOfOneKeyReachTheStoreTogether(t *testing.T) {
	const writers = 8
	client, _ := open(t, shoaltest.Start(t, shoaltest.Stores(1)), false)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	b := &barrier{open: make(chan struct{})}
	b.missing.Store(2 * writers)
	client.Intercept(func(stores keyclient.Env) keyclient.Env {
		b.Env = stores
		return b
	})
	put := &kvclient.Request{Ops: []kvclient.Op{{Kind: kvclient.Put, Key: []byte("hot"), Value: []byte("v")}}}
	var group sync.WaitGroup
	var want []string
	sums := make([]string, writers)
	for i := range writers {
		want = append(want, strconv.Itoa(i+1))
		group.Go(func() {
			_, err := client.Apply(ctx, put)
			assert.NoError(t, err)
		})
		group.Go(func() {
			if res, err := client.Apply(ctx, increment("counter")); assert.NoError(t, err) {
				sums[i] = string(res.Rows[0].Value)
			}
		})
	}
	group.Wait()
	require.ElementsMatch(t, want, sums, "each add returns its own sum")

	release, err := client.TakeTurn(ctx, "hot")
	require.NoError(t, err)
	defer release()
	short, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
	defer cancel()
	_, err = client.Apply(short, put)
	require.ErrorContains(t, err, "an earlier write of the same key", "a write that has read the key goes first")
}
