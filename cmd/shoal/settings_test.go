//go:build e2e

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/process"
)

// A running store with a configuration file of TiKV applies new settings: a region that was small enough
// before is split. The settings remain after a restart, until they are reset.
func TestSettingsOfARunningStore(t *testing.T) {
	t.Setenv(asShoal, "1") // for the processes
	file, err := filepath.Abs("../../kv/config/testdata/tikv.toml")
	require.NoError(t, err)
	c := process.StartCluster(t, os.Args[0], 1, "--config", file)
	require.Contains(t, c.Stores[0].Output(), "keys that have no effect here")
	ctl := func(args ...string) string { return must(t, append([]string{"ctl", "--pd", c.PD()}, args...)...) }

	var rows strings.Builder
	rows.WriteString("key,value\n")
	for i := range 1000 {
		fmt.Fprintf(&rows, "key%04d,%s\n", i, strings.Repeat("v", 300))
	}
	data := filepath.Join(t.TempDir(), "rows.csv")
	require.NoError(t, os.WriteFile(data, []byte(rows.String()), 0o600))
	ctl("kv", "import", data)

	out, err := shoal("ctl", "--pd", c.PD(), "store", "config", "set", "coprocessor.region-max-size", "64KB").CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(out), "coprocessor.region-split-size is 100MiB; it must be between 32B and 64KiB")

	require.Contains(t, ctl("store", "config", "set", "coprocessor.region-split-size", "32KB"),
		"coprocessor.region-split-size: 100MiB -> 32KiB on store 1")
	ctl("store", "config", "set", "raftstore.split-region-check-tick-interval", "100ms")
	ctl("store", "config", "set", "coprocessor.region-max-size", "64KB")
	require.Eventually(t, func() bool {
		return strings.Count(ctl("region", "-o", "json"), `"start_key"`) > 3
	}, time.Minute, 100*time.Millisecond, "nobody writes to the region")

	require.Contains(t, ctl("store", "config", "set", "storage.block-cache.capacity", "1GB"), "2GiB -> 1GiB")
	c.Stores[0].Stop()
	c.Stores[0].Start()
	require.Eventually(t, func() bool {
		out, err := shoal("ctl", "--pd", c.PD(), "store", "config", "coprocessor.region-max-size", "-o", "json").CombinedOutput()
		return err == nil && strings.Contains(string(out), `"value": "64KiB"`)
	}, time.Minute, 100*time.Millisecond)
	require.Regexp(t, `precede the configuration file and the flags.*coprocessor.region-max-size=64KiB`, c.Stores[0].Output())
	require.Contains(t, ctl("store", "config", "reset", "coprocessor.region-max-size"), "64KiB -> 150MiB")
}
