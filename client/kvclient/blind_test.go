//go:build e2e

package kvclient_test

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/proto/atomicpb"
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
}

// The first request of a client is blind too, although no region is cached yet. An add with a receipt reads
// its key, so after a conflict it takes a turn at the store, where blind adds yield to it.
func TestWhichAddsReadTheirKey(t *testing.T) {
	c := shoaltest.Start(t, shoaltest.Stores(1))
	client, _ := open(t, c, false)
	other, _ := open(t, c, false)
	_, err := other.Apply(t.Context(), increment("counter"))
	require.NoError(t, err)
	sent := new(commandLog)
	client.Intercept(func(stores keyclient.Env) keyclient.Env {
		sent.Env = stores
		return sent
	})
	order := increment("counter")
	order.Ops = append(order.Ops, kvclient.Op{Kind: kvclient.Put, Key: []byte("order"), Value: []byte("v")})
	_, err = client.Apply(t.Context(), order)
	require.NoError(t, err)
	require.Equal(t, []string{atomicpb.Name}, sent.names, "the commit returns the sum")

	sent.names, order.Receipt = nil, []byte("receipt")
	sent.beforeCommit = sync.OnceFunc(func() {
		_, err := other.Apply(t.Context(), increment("counter"))
		assert.NoError(t, err)
	})
	_, err = client.Apply(t.Context(), order)
	require.NoError(t, err)
	require.Equal(t, []string{"read", atomicpb.Name, atomicpb.QueueName, "read", atomicpb.Name}, sent.names)
}

// commandLog records the requests that a client sends to stores. Repetitions count as one.
type commandLog struct {
	keyclient.Env
	names        []string
	beforeCommit func()
}

func (l *commandLog) Exchange(ctx context.Context, calls []keyclient.Call) {
	name := "read"
	if command, ok := calls[0].Request.(*kvrpcpb.RawCoprocessorRequest); ok {
		name = command.CoprName
	}
	if name == atomicpb.Name && l.beforeCommit != nil {
		l.beforeCommit()
	}
	l.names = slices.Compact(append(l.names, name))
	l.Env.Exchange(ctx, calls)
}
