//go:build e2e

package keyspaces

import (
	"bytes"
	"context"
	"encoding/json"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/rawkv"

	"github.com/shoal-kv/shoal/cli/ctl"
	"github.com/shoal-kv/shoal/shoaltest"
)

// `ctl top` shows which of two teams causes the load.
func TestTop(t *testing.T) {
	c := shoaltest.Start(t)
	run := func(args ...string) []byte {
		cmd := ctl.Command()
		var out bytes.Buffer
		cmd.SetOut(&out)
		cmd.SetArgs(append([]string{"--pd", c.PD(), "-o", "json"}, args...))
		require.NoError(t, cmd.ExecuteContext(within(t)))
		return out.Bytes()
	}
	run("keyspace", "create", "shop")
	run("keyspace", "create", "bank")
	shop, bank := rawClient(t, c, rawkv.WithKeyspace("shop")), rawClient(t, c, rawkv.WithKeyspace("bank"))
	ctx, cancel := context.WithCancel(within(t))
	var working sync.WaitGroup
	defer working.Wait()
	defer cancel()
	working.Go(func() {
		for ctx.Err() == nil {
			_ = shop.Put(ctx, []byte("customers/ann"), make([]byte, 100))
			for range 20 {
				_, _ = bank.Get(ctx, []byte("accounts/ann"))
				_ = bank.Put(ctx, []byte("accounts/ann"), make([]byte, 1000))
			}
		}
	})

	type line struct {
		Keyspace, Prefix string
		Share            float64
		Reads            float64 `json:"reads_per_second"`
		Writes           float64 `json:"writes_per_second"`
	}
	top := func(args ...string) (lines []line) {
		require.Eventually(t, func() bool { // a slow machine may need more than one interval
			var answer struct{ Lines []line }
			require.NoError(t, json.Unmarshal(run(append([]string{"top", "--interval", "500ms"}, args...)...), &answer))
			lines = answer.Lines
			return len(lines) == 2
		}, testTimeout, time.Millisecond)
		return lines
	}
	lines := top()
	require.Equal(t, []string{"bank", "shop"}, []string{lines[0].Keyspace, lines[1].Keyspace})
	require.Greater(t, lines[0].Share, 0.6)
	require.Positive(t, lines[0].Reads)
	require.Greater(t, lines[0].Writes, lines[1].Writes)
	require.Zero(t, lines[1].Reads)
	lines = top("--by", "prefix")
	require.Equal(t, []string{"accounts/ann", "customers/ann"}, []string{lines[0].Prefix, lines[1].Prefix})
}
