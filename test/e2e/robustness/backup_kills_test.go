//go:build e2e

package robustness

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/rawclient"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/s3test"
)

// killer runs commands, and kills them at a request to the object store, which may still perform it.
type killer struct {
	t      *testing.T
	server *s3test.Server
	rng    *rand.Rand
}

// run kills a command at the first request that at selects, and interrupts it when ctx ends. It returns the
// output of a command that was not killed, which must succeed.
func (k *killer) run(ctx context.Context, c *process.Cluster, at func(*http.Request) bool, args ...string,
) (out []byte, killed bool) {
	var answer, failure bytes.Buffer
	cmd := c.Command(append([]string{"ctl"}, args...)...)
	cmd.Stdout, cmd.Stderr = &answer, &failure
	var struck atomic.Bool
	started, fault := make(chan struct{}), []s3test.Fault{s3test.Reset, s3test.LostAnswer}[k.rng.IntN(2)]
	k.server.Inject(func(r *http.Request) s3test.Fault {
		if <-started; !at(r) {
			return s3test.None
		}
		struck.Store(true)
		_ = cmd.Process.Kill() // it may have ended
		return fault
	})
	require.NoError(k.t, cmd.Start())
	close(started)
	defer context.AfterFunc(ctx, func() { _ = cmd.Process.Signal(os.Interrupt) })() // it may have ended
	err := cmd.Wait()
	if k.server.Inject(nil); err != nil && (struck.Load() || ctx.Err() != nil) {
		return nil, true
	}
	if !strings.Contains(failure.String(), "has a complete backup already") { // after a kill behind the manifest
		require.NoError(k.t, err, "%q: %s", args, &failure)
	}
	return answer.Bytes(), false
}

// repeat kills a command at a later request each time, until it succeeds. The steps grow, because a run also
// reads what the killed ones have left.
func (k *killer) repeat(c *process.Cluster, args ...string) {
	for kills, n := 0, int64(1); ; kills, n = kills+1, n+1+k.rng.Int64N(2)+n/5 {
		var requests atomic.Int64
		at := func(*http.Request) bool { return requests.Add(1) == n }
		if _, killed := k.run(k.t.Context(), c, at, args...); !killed {
			require.Greater(k.t, kills, 2)
			return
		}
		k.server.Advance(3 * time.Minute) // so that the next run need not read whether this one is alive
	}
}

// A backup, its log and a restore are killed at requests of all their steps, while transfers run. The restore
// has exactly the balances of its moment.
func TestBackupIsKilledAtRequests(t *testing.T) {
	bin, k := process.Binary(t), &killer{t, s3test.Start(t), rand.New(rand.NewPCG(1, 2))}
	from, url := process.StartCluster(t, bin, 1), k.server.URL("p")
	from.Run("ctl", "kv", "put", "--txn", "account/00", "0")
	from.Run("ctl", "region", "split", fmt.Sprint(from.Regions()[0].ID), "account/50", "--txn")
	client, err := rawclient.OpenTxn(t.Context(), from.PD(), rpc.Files{}, false)
	require.NoError(t, err)
	defer client.Close()
	ctx, stop := context.WithCancel(t.Context())
	var transfers sync.WaitGroup
	transfers.Go(func() {
		for ticks := time.Tick(20 * time.Millisecond); ctx.Err() == nil; <-ticks {
			_, _ = transferOnce(ctx, client) // the balances of the moment are what counts
		}
	})
	defer transfers.Wait()
	defer stop()
	k.repeat(from, "backup", url)

	moment, err := client.GetTimestamp(ctx)
	require.NoError(t, err)
	want, err := balances(ctx, client, moment)
	require.NoError(t, err)
	var log struct{ Until uint64 }
	for wait, kills := time.Second/2, 0; log.Until < moment; wait += time.Second / 2 {
		require.Less(t, wait, 20*time.Second, "the log does not advance")
		running, cancel := context.WithTimeout(t.Context(), wait) // then it writes a chunk
		var chunk atomic.Bool
		strikes := kills < 2
		out, killed := k.run(running, from, func(r *http.Request) bool {
			if r.Method == http.MethodPut && strings.Contains(r.URL.Path, "/changes/") {
				chunk.Store(true)
			}
			return strikes && chunk.Load()
		}, "backup", url, "--log", "-o", "json")
		if cancel(); chunk.Load() && killed {
			kills++
		} else if !killed && !strikes {
			require.NoError(t, json.Unmarshal(out, &log))
		}
	}
	stop()

	to := process.StartCluster(t, bin, 1)
	k.repeat(to, "restore", url, "--until", fmt.Sprint(moment))
	restored, err := rawclient.OpenTxn(t.Context(), to.PD(), rpc.Files{}, false)
	require.NoError(t, err)
	defer restored.Close()
	now, err := restored.GetTimestamp(t.Context())
	require.NoError(t, err)
	got, err := balances(t.Context(), restored, now)
	require.NoError(t, err)
	require.Equal(t, want, got)
}
