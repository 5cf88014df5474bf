//go:build e2e

package identity

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pingcap/log"
	"github.com/stretchr/testify/require"
	tikvconfig "github.com/tikv/client-go/v2/config"
	"github.com/tikv/client-go/v2/rawkv"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/test/testkit/settle"
)

// Two of three stores restart at the same time, each with the other's address, while clients and the third
// store know the old ones. Their data is served as before. The third store is stopped, so that a majority
// needs both.
func TestTwoOfThreeStoresSwapAddressesAtOnce(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	dirs, addrs, stops := make([]string, 3), make([]string, 3), make([]func(), 3)
	ids := make([]uint64, 3)
	for i := range dirs {
		dirs[i] = t.TempDir()
		n, stop := r.mustStart(dirs[i], anyAddr)
		addrs[i], ids[i], stops[i] = n.Addr(), n.ID(), stop
	}
	settle.At(strings.TrimPrefix(r.url, "http://")).Wait(t, 3)
	// The client uses a global logger.
	log.ReplaceGlobals(zap.NewNop(), &log.ZapProperties{Level: zap.NewAtomicLevel()})
	client, err := rawkv.NewClient(t.Context(), []string{r.url}, tikvconfig.DefaultConfig().Security)
	require.NoError(t, err)
	defer client.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	require.NoError(t, client.Put(ctx, []byte("before"), []byte("1")))

	stops[0]()
	stops[1]()
	var swapped sync.WaitGroup
	for i := range 2 {
		swapped.Go(func() {
			n, stop, err := r.start(dirs[i], addrs[1-i])
			if err != nil {
				t.Error(err)
				stops[i] = func() {}
				return
			}
			stops[i] = stop
			if n.ID() != ids[i] {
				t.Errorf("store %d is now %d", ids[i], n.ID())
			}
		})
	}
	swapped.Wait()
	defer stops[0]()
	defer stops[1]()
	stops[2]()
	require.False(t, t.Failed())

	require.NoError(t, client.Put(ctx, []byte("after"), []byte("2")))
	value, err := client.Get(ctx, []byte("before"))
	require.NoError(t, err)
	require.Equal(t, "1", string(value))
}
