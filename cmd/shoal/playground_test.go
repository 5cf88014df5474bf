//go:build e2e

package main

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/services/gateway"
	"github.com/shoal-kv/shoal/test/testkit/process"
)

// TestAnEncryptedPlayground writes a mark, which only the files of a playground without --encrypt may
// contain. A later playground opens the data with the same master key.
func TestAnEncryptedPlayground(t *testing.T) {
	const mark = "Zq7mXw2Kp9Lr4Vt8"
	write := func(flags ...string) (dir string) {
		dir = filepath.Join(t.TempDir(), "cluster")
		c := startCluster(t, dir, append(flags, "--kv", "1")...)
		must(t, "ctl", "--pd", c.pd, "kv", "put", "secret", mark)
		c.stop()
		return dir
	}
	require.NotEmpty(t, process.Marked(t, write("--in-process"), mark))
	dir := write("--encrypt")
	require.Empty(t, process.Marked(t, dir, mark))
	key, err := os.Stat(filepath.Join(dir, "master.key"))
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o600), key.Mode())

	c := startCluster(t, dir, "--encrypt", "--in-process", "--kv", "1")
	require.Contains(t, c.printed(), "keep the master key away from the data")
	require.Equal(t, mark+"\n", must(t, "ctl", "--pd", c.pd, "kv", "get", "secret"))
	for _, flag := range []string{"--quiet", "--every=1h"} {
		out, err := exec.CommandContext(t.Context(), process.Binary(t), "ctl", "--pd", c.pd, "backup", t.TempDir(), flag).CombinedOutput()
		require.Error(t, err)
		require.Contains(t, string(out), "this backup would be plaintext")
	}
	require.Regexp(t, `(?s)refuses\s+to\s+start.*would be plaintext`, must(t, "ctl", "--pd", c.pd, "health", "-o", "json"))
	must(t, "ctl", "--pd", c.pd, "backup", t.TempDir(), "--plaintext")
	c.stop()
	require.Empty(t, process.Marked(t, dir, mark))
}

func TestAPlaygroundRunsWithoutItsGatewaysPort(t *testing.T) {
	offset := freeOffset(t)
	if l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", gateway.Port+offset)); err == nil { // else it is taken too
		defer l.Close()
	}
	c := startCluster(t, filepath.Join(t.TempDir(), "cluster"), "--in-process", "--kv", "1",
		"--port-offset", strconv.Itoa(offset))
	c.waitFor("there is no HTTP gateway: .* starts one at another port")
	putFirst(t, c.pd, "hello", "world")
	c.stop()
	require.NotContains(t, c.printed(), "curl")
}
