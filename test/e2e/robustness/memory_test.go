//go:build e2e

package robustness

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/size"
)

// A store stays within memory-usage-limit, however many clients read and write large values: it rejects
// requests for which it has no memory, and clients repeat them until all are served.
func TestMemoryLimit(t *testing.T) {
	clients := size.Pick(32, 256)
	const limit, program = 192, 64 // MiB; the program's own pages do not count
	config := filepath.Join(t.TempDir(), "store.toml")
	require.NoError(t, os.WriteFile(config, fmt.Appendf(nil, "memory-usage-limit = \"%dMB\"\n", limit), 0o600))
	c := startCluster(t, 1, "--config", config)
	client, value := c.client(), make([]byte, 256<<10)
	for i := range value {
		value[i] = byte(rand.Uint32())
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	var running sync.WaitGroup
	for i := range clients {
		running.Go(func() {
			key := fmt.Appendf(nil, "large%03d", i%32)
			if err := client.Put(ctx, key, value); err != nil {
				t.Errorf("put: %v", err)
			}
			if got, err := client.Get(ctx, key); err != nil || len(got) != len(value) {
				t.Errorf("get: %d bytes, %v", len(got), err)
			}
		})
	}
	running.Wait()
	peak := c.Stores[0].PeakMemory()
	t.Logf("at most %d MiB were resident", peak>>20)
	require.Less(t, peak>>20, limit+program)
}
