//go:build e2e

package txn

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/shoaltest"
)

// The call ends although a writer never leaves the range empty. It deletes what was committed before it, and
// nothing that is committed after it.
func TestARangeIsDestroyedBesideAWriter(t *testing.T) {
	client, ctx := connect(t, shoaltest.Start(t))
	write(t, client, map[string]string{"table/a": "1", "table/z": "1", "u": "1"})
	_, err := client.SplitRegions(ctx, [][]byte{[]byte("table/m")}, false, nil)
	require.NoError(t, err)

	writing, stop := context.WithCancel(ctx)
	var writers sync.WaitGroup
	defer func() { stop(); writers.Wait() }()
	committed := make(chan struct{})
	for w := range 4 {
		writers.Go(func() {
			for i := 0; writing.Err() == nil; i++ {
				txn, err := client.Begin()
				if err != nil || txn.Set(fmt.Appendf(nil, "table/n/%d/%d", w, i), []byte("2")) != nil {
					continue
				}
				_ = txn.Commit(writing) // fails if the call deletes its lock
				select {
				case committed <- struct{}{}:
				default:
				}
			}
		})
	}
	<-committed
	require.NoError(t, client.UnsafeDestroyRange(ctx, []byte("table/"), []byte("table0")))
	write(t, client, map[string]string{"table/later": "3"})
	require.Equal(t, map[string]string{"table/later": "3", "u": "1"},
		read(t, client, "table/a", "table/z", "table/later", "u"))
}
