//go:build e2e

package tls

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/capture"
)

// testShellClosesConnections repeats lines in one shell, and counts its open files. Without TLS, all HTTP
// clients of a process share one pool, which would hide a leak. The cluster must be unused, and stays so.
func testShellClosesConnections(t *testing.T, c *cluster) {
	const repeats = 20
	var out capture.Buffer
	shell := exec.Command(c.bin, "ctl", "shell", "--keep-going", "--pd", c.PD(),
		"--cacert", c.client.CA, "--cert", c.client.Cert, "--key", c.client.Key)
	shell.Stdout, shell.Stderr = &out, &out
	in, err := shell.StdinPipe()
	require.NoError(t, err)
	require.NoError(t, shell.Start())
	defer func() {
		_ = shell.Process.Kill()
		_ = shell.Wait()
	}()

	ran := 0
	openFilesAfter := func(lines string) int {
		ran++
		marker := fmt.Sprint("unknown-command-", ran) // its error shows that the lines before it have ended
		_, err := io.WriteString(in, lines+marker+"\n")
		require.NoError(t, err)
		require.Eventually(t, func() bool { return strings.Contains(out.String(), marker) }, patience, 10*time.Millisecond)
		files, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", shell.Process.Pid))
		require.NoError(t, err)
		return len(files)
	}
	for _, tc := range []struct{ line, prints string }{
		{"store", "Up"},
		{"consistency-check --all", "equal"},
		{"kv scan -o json", "[]"},
		{"kv get a --txn\nkv get a --txn --cf lock", "--cf is for raw keys"}, // the shell keeps a client, and then closes it
		{"kv get a --keyspace nosuch", `--keyspace "nosuch": keyspace does not exist`},
	} {
		before := openFilesAfter(tc.line + "\n")
		after := openFilesAfter(strings.Repeat(tc.line+"\n", repeats))
		require.Less(t, after, before+repeats/2, "open files after %q", tc.line)
		require.GreaterOrEqual(t, strings.Count(out.String(), tc.prints), repeats, out.String())
	}
}
