//go:build e2e

package compat

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// writeBackup writes a backup of transactions, and a log of later changes in at least two files. The
// description has a paragraph for each of three restores: its flags, and the rows that the cluster had then.
func writeBackup(t *testing.T, r feature.Release, dir string) string {
	bin := process.ReleaseBinary(t, r.Commit)
	c := start(t, bin, t.TempDir())
	run, x, backup := c.runner(bin), c.txn(), filepath.Join(dir, "backup")
	run("region", "split", fmt.Sprint(c.Regions()[0].ID), "m", "--txn")
	c.waitRegions(2)
	round := func(n int) {
		x.write(map[string][]byte{
			"account":                     fmt.Appendf(nil, "version %d", n),
			fmt.Sprint("added/", n):       []byte("\x00\xff"),
			fmt.Sprint("temporary/", n):   []byte("until the next round"),
			fmt.Sprint("temporary/", n-1): nil,
			"very large":                  bytes.Repeat([]byte{byte('a' + n)}, 10000),
		})
	}
	round(0)
	run("backup", backup, "--keep", "1h")
	restores := []string{"restore\n" + c.export()}
	round(1)
	c.logUntil(bin, backup, x.timestamp())
	round(2)
	restores = append(restores, fmt.Sprintf("restore --until %d\n%s", x.timestamp(), c.export()))
	round(3)
	c.logUntil(bin, backup, x.timestamp())
	return strings.Join(append(restores, "restore --until latest\n"+c.export()), "\n")
}

// logUntil runs `shoal ctl backup --log` until the log reaches a timestamp. The command reports how far it
// has come only when it is interrupted, and continues from there in its next run.
func (c *cluster) logUntil(bin, backup string, ts uint64) {
	c.wait("the backup's log has all changes", func() bool {
		ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
		defer cancel()
		cmd := exec.CommandContext(ctx, bin, "ctl", "--pd", c.PD(), "backup", "--log", backup, "-o", "json")
		cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
		out, _ := cmd.Output() // the error is that of ctx
		var reached struct{ Until uint64 }
		return json.Unmarshal(out, &reached) == nil && reached.Until >= ts
	})
}

// openBackup runs each restore of the description in an empty cluster.
func openBackup(t *testing.T, _ feature.Release, bin, dir, want string) {
	for restore := range strings.SplitSeq(want, "\n\n") {
		command, rows, _ := strings.Cut(restore, "\n")
		if command == "restore" { // the description has the rows without the log
			command += " --until backup"
		}
		t.Run(command, func(t *testing.T) {
			c := process.StartCluster(t, bin, 1)
			c.Run(append(strings.Fields("ctl "+command), filepath.Join(dir, "backup"))...)
			out, err := c.Command("ctl", "kv", "export", "-", "--format", "ndjson").Output()
			require.NoError(t, err)
			require.Equal(t, strings.TrimSpace(rows), strings.TrimSpace(listRows(t, string(out))))
		})
	}
}

// Release 0.3.0 begins a backup, and runs out of space. This build completes it, and continues the release's
// log, whose first record is damaged, without changing that file.
func TestBackupOfAReleaseContinues(t *testing.T) {
	size.OnlyFull(t) // it builds one more release
	t.Parallel()
	releases := earlierReleases()
	first := releases[slices.IndexFunc(releases, func(r feature.Release) bool { return r.Name == "0.3.0" })]
	old, today, backup := process.ReleaseBinary(t, first.Commit), process.Binary(t), filepath.Join(t.TempDir(), "backup")
	c := start(t, today, t.TempDir())
	x, large := c.txn(), make([]byte, 1<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(large)
	c.runner(old)("region", "split", fmt.Sprint(c.Regions()[0].ID), "b", "c", "d", "e", "--txn")
	c.waitRegions(5)
	x.write(map[string][]byte{"a": {1}, "b": {2}, "c": {3}, "d": {4}, "e": large})
	out, err := exec.Command("sh", "-c", `ulimit -f 500; exec "$@"`, "sh", old, "ctl", "--pd", c.PD(), "backup", backup).CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(out), "file too large")
	type listed struct {
		ID    string
		Files []struct{ Name string }
	}
	manifest := func() (m listed) {
		text, err := os.ReadFile(filepath.Join(backup, "backup.json"))
		require.NoError(t, err)
		require.NoError(t, json.Unmarshal(text, &m))
		return m
	}
	begun := manifest()
	require.NotEmpty(t, begun.Files, "the last part begins after two others have ended")
	c.runner(today)("backup", backup, "--keep", "1h")
	require.Equal(t, begun.ID, manifest().ID)
	require.Subset(t, manifest().Files, begun.Files)

	x.write(map[string][]byte{"a": nil, "f": {6}})
	c.logUntil(old, backup, x.timestamp())
	files, err := filepath.Glob(filepath.Join(backup, "changes", "*.changes"))
	require.NoError(t, err)
	damaged, err := os.ReadFile(files[0])
	require.NoError(t, err)
	damaged[10] ^= 1
	require.NoError(t, os.WriteFile(files[0], damaged, 0o600))
	x.write(map[string][]byte{"g": {7}})
	c.logUntil(today, backup, x.timestamp())
	still, err := os.ReadFile(files[0])
	require.NoError(t, err)
	require.Equal(t, damaged, still)
	openBackup(t, first, today, filepath.Dir(backup), "restore --until latest\n"+c.export())
}
