//go:build e2e

package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/scheduler/api"
)

func (c *cluster) stores() []api.Store {
	c.t.Helper()
	var stores []api.Store
	require.NoError(c.t, json.Unmarshal([]byte(must(c.t, "ctl", "--pd", c.pd, "store", "-o", "json")), &stores))
	return stores
}

// pageCommands returns the commands of pages that begin with bin/shoal, in their order.
func pageCommands(t *testing.T, pages ...string) (commands []string) {
	t.Helper()
	for _, page := range pages {
		text, err := os.ReadFile("../../" + page)
		require.NoError(t, err)
		lines := regexp.MustCompile(`(?m)^bin/shoal ([^#\n]*)`).FindAllStringSubmatch(string(text), -1)
		require.NotEmpty(t, lines, page)
		for _, line := range lines {
			commands = append(commands, strings.TrimSpace(line[1]))
		}
	}
	return commands
}

// TestTheSchedulersPage runs the commands of the page on the scheduler, on a playground of real processes.
// They add stores and remove one. Then the playground starts again in its directory with the remaining
// stores. No key is lost.
func TestTheSchedulersPage(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir()) // for the socket, so that no other playground is found
	dir := filepath.Join(t.TempDir(), "cluster")
	c := startCluster(t, dir)
	t.Setenv("SHOAL_PD", c.pd)
	for i := range 10 {
		must(t, "ctl", "kv", "put", fmt.Sprintf("k%d", i), "v")
	}
	for _, command := range pageCommands(t, "docs/operate/scheduler.md") {
		must(t, strings.Fields(command)...)
	}

	name := c.waitFor(`(?m)^(store-\d) was removed, and its data$`)[1]
	require.NoDirExists(t, filepath.Join(dir, name))
	require.NotContains(t, must(t, "playground", "display"), name)
	require.NotContains(t, c.printed(), "died")
	for i := range 10 {
		require.Contains(t, must(t, "ctl", "kv", "get", fmt.Sprintf("k%d", i)), "v")
	}
	stores := len(c.stores())
	pid := 0
	for line := range strings.Lines(must(t, "playground", "display")) {
		if strings.Contains(line, "store-4") {
			_, err := fmt.Sscan(strings.Split(line, "│")[2], &pid)
			require.NoError(t, err)
		}
	}
	require.NoError(t, syscall.Kill(pid, 0))
	c.stop()
	require.ErrorIs(t, syscall.Kill(pid, 0), syscall.ESRCH, "a store that was added ends with the others")

	c = startCluster(t, dir)
	t.Setenv("SHOAL_PD", c.pd)
	require.Contains(t, c.printed(), "store-4 has data")
	require.Eventually(t, func() bool { return len(c.stores()) == stores+1 }, time.Minute, 100*time.Millisecond)
	require.Contains(t, must(t, "ctl", "kv", "get", "k7"), "v")
	c.stop()
}
