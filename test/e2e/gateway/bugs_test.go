//go:build e2e

package gateway

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/size"
)

// bugs each remove one guarantee from a file of the gateway. test must then fail with the symptom.
var bugs = []struct{ name, file, old, broken, test, symptom string }{
	{
		"checked-keys-are-not-validated", "client/kvclient/apply.go",
		"c.commit(ctx, s.TS, writes, reads, ", "c.commit(ctx, s.TS, writes, nil, ",
		"TestTransactions/write-skew", "winners of round",
	},
	{
		"new-attempt-after-unknown-outcome", "client/keyclient/commit.go",
		"case err != nil:\n\t\treturn 0, &errcode", "case false:\n\t\treturn 0, &errcode",
		"TestTransactions/undetermined", "was rolled back",
	},
	{
		"event-divides-timestamp", "internal/watchprogress/batch.go",
		"size >= BatchBytes && item.CommitTS != last", "size >= BatchBytes && last == last",
		"TestTransactions/whole-timestamps", "changes in the event",
	},
	{
		"read-before-joining", "services/gateway/watch.go",
		"f, err := c.joinFeed(key)",
		"if v, err := c.readKey(kvclient.Level{}, key); err != nil || known.changed(&v) { return v, err }; " +
			"f, err := c.joinFeed(key); woken := make(chan struct{}, 1); f.subscribe(key, subscriber{woken: woken}); " +
			"_, _ = c.await(woken, time.After(wait))",
		"TestTransactions/poll-race", "has missed the write",
	},
	{
		"route-without-grants", "services/gateway/read.go",
		"c.open(need{scans: []keyrange.Range{q.Range}})", "c.open(need{})",
		"TestAccess/as-tikv-clients", "GET /count",
	},
}

// TestDeliberateBugs builds the binary with each bug, and runs the test that must find it. At the small size
// it only checks that the bugs still fit the source.
func TestDeliberateBugs(t *testing.T) {
	for _, b := range bugs {
		t.Run(b.name, func(t *testing.T) {
			file, err := filepath.Abs(filepath.Join("../../..", b.file))
			require.NoError(t, err)
			source, err := os.ReadFile(file)
			require.NoError(t, err)
			require.Equal(t, 1, strings.Count(string(source), b.old), "the place has changed: mend the bug")
			size.OnlyFull(t)
			dir := t.TempDir()
			broken, overlay, bin := filepath.Join(dir, "broken.go"), filepath.Join(dir, "overlay.json"), filepath.Join(dir, "shoal")
			require.NoError(t, os.WriteFile(broken, []byte(strings.Replace(string(source), b.old, b.broken, 1)), 0o600))
			instruction, err := json.Marshal(map[string]any{"Replace": map[string]string{file: broken}})
			require.NoError(t, err)
			require.NoError(t, os.WriteFile(overlay, instruction, 0o600))
			out, err := exec.Command("go", "build", "-overlay", overlay, "-o", bin, "../../../cmd/shoal").CombinedOutput()
			require.NoError(t, err, string(out))

			test := exec.Command(os.Args[0], "-test.run", "^"+strings.ReplaceAll(b.test, "/", "$/^")+"$")
			test.Env = append(os.Environ(), "SHOAL_BIN="+bin)
			out, err = test.CombinedOutput()
			require.Error(t, err, "the bug is not found")
			require.Contains(t, string(out), b.symptom)
		})
	}
}
