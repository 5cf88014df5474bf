//go:build e2e

package limits

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/rawclient"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/shoaltest"
)

// Messages, the bodies of writes, read values and answers share one pool of buffers. Values of all sizes stay
// intact while many of them share messages. The sizes are on both sides of each limit of that pool's users.
func TestValuesSurviveTheReuseOfBuffers(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	c, err := rawclient.Open(ctx, shoaltest.Start(t, shoaltest.OnDisk()).PD(), rpc.Files{}, false)
	require.NoError(t, err)
	defer func() { _ = c.Close() }()
	c.SetAtomicForCAS(false) // plain puts have their own path through the buffers
	sizes := []int{1, 100, 3 << 10, 5 << 10, 15 << 10, 17 << 10, 63 << 10, 65 << 10, 129 << 10}
	pair := func(client, i int) (key, value []byte) {
		key = fmt.Appendf(nil, "%02d %02d;", client, i)
		size := sizes[(client+i)%len(sizes)]
		return key, bytes.Repeat(key, size/len(key)+1)[:size]
	}
	var clients sync.WaitGroup
	for client := range 32 {
		clients.Go(func() {
			for i := range 2 * len(sizes) {
				key, value := pair(client, i)
				if !assert.NoError(t, c.Put(ctx, key, value)) {
					return
				}
				for _, earlier := range []int{i, i / 2} {
					key, want := pair(client, earlier)
					got, err := c.Get(ctx, key)
					if !assert.NoError(t, err) || !assert.True(t, bytes.Equal(want, got), "the value of %q", key) {
						return
					}
				}
			}
		})
	}
	clients.Wait()
}
