//go:build e2e

package playground

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/cli/daemon"
)

// TestAProcessStartedByHand kills a store and a scheduler, and starts both again with the printed commands.
// They count as parts of the playground: the other store can end, and they end with the playground, which
// removes their data.
func TestAProcessStartedByHand(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	r := start(t, "good", nil)
	r.up()
	byHand := make(map[string]*exec.Cmd)
	for _, name := range []string{"store-1", "scheduler"} {
		require.NoError(t, syscall.Kill(r.pid(name), syscall.SIGKILL))
		line := r.waitFor(`(?s)` + name + ` \(pid \d+\) died.*?start it again with: ([^\n]+)\n`)[1]
		words := strings.Fields(line)
		cmd := exec.Command(words[0], words[1:]...)
		require.NoError(t, cmd.Start())
		byHand[name] = cmd
		require.Eventually(t, func() bool {
			out, err := command(t, "display")
			return err == nil && regexp.MustCompile(fmt.Sprintf(`%s +│ %d │ .* running`, name, cmd.Process.Pid)).MatchString(out)
		}, time.Minute, 5*time.Millisecond)
	}
	require.NoError(t, syscall.Kill(r.pid("store-2"), syscall.SIGKILL))
	r.waitFor(`store-2 \(pid \d+\) died`)
	r.stop()
	for _, cmd := range byHand {
		require.NoError(t, cmd.Wait(), "stopped gracefully")
	}
	left, err := os.ReadDir(os.TempDir())
	require.NoError(t, err)
	require.Empty(t, left)
}

// A store that outlived its playground is named, with its process.
func TestAStoreThatRunsAlready(t *testing.T) {
	dir := t.TempDir()
	t.Setenv(fakeEnv, "good")
	store := exec.Command(os.Args[0], "store", "--addr=127.0.0.1:0", "--data-dir="+filepath.Join(dir, "store-2"))
	require.NoError(t, store.Start())
	require.Eventually(t, func() bool { return daemon.Holder(filepath.Join(dir, "store-2"), "store") != 0 }, time.Minute,
		5*time.Millisecond)
	r := start(t, "good", func(o *Options) { o.DataDir = dir })
	require.ErrorContains(t, <-r.outcome, fmt.Sprintf("end it first: kill %d", store.Process.Pid))
	require.NoError(t, store.Process.Kill())
	require.Error(t, store.Wait(), "killed")
}
