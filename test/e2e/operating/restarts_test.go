//go:build e2e

package operating

import (
	"bytes"
	"encoding/json"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// measured is the part of the benchmark's result that this test reads.
type measured struct {
	FirstError string `json:"first_error"`
	Total      struct {
		Operations   int64            `json:"operations"`
		ErrorsByKind map[string]int64 `json:"errors_by_kind"`
	} `json:"total"`
}

// All stores and schedulers are restarted while clients commit as fast as they can, without a second phase.
// Such a client cannot ask again whether its transaction is committed, so a request that a restart loses ends
// as an undetermined commit.
func TestRestartsLoseNoCommit(t *testing.T) {
	rounds, modes := 1, []string{"--one-pc"}
	if size.Full() {
		rounds, modes = 10, append(modes, "--async-commit")
	}
	for _, mode := range modes {
		t.Run(mode[2:], func(t *testing.T) {
			c := process.StartGroup(t, process.Binary(t), 3, 3)
			var out, progress bytes.Buffer
			bench := c.Command("bench", "txn", "--workload", "rmw", "--keys", "50", mode, "--duration", "1h", "-o", "json")
			bench.Stdout, bench.Stderr = &out, &progress
			require.NoError(t, bench.Start())
			t.Cleanup(func() { _ = bench.Process.Kill() }) // it has ended, unless the test fails
			for round := range rounds {
				for i, store := range c.Stores {
					store.Stop()
					store.Start()
					require.Eventually(t, func() bool { return c.CaughtUp(i) }, patience, poll, "round %d, store %d", round, i+1)
				}
				for i, scheduler := range c.Schedulers {
					scheduler.Stop()
					scheduler.Start()
					require.Eventually(t, c.AllSchedulersUp, patience, poll, "round %d, scheduler %d", round, i+1)
				}
			}
			require.NoError(t, bench.Process.Signal(os.Interrupt))
			require.NoError(t, bench.Wait(), "%s%s", &out, &progress)
			var got measured
			require.NoError(t, json.Unmarshal(out.Bytes(), &got), out.String())
			t.Logf("%d commits", got.Total.Operations)
			require.Positive(t, got.Total.Operations)
			require.Empty(t, got.Total.ErrorsByKind, got.FirstError)
		})
	}
}
