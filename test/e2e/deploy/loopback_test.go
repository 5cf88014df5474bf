//go:build e2e

package deploy

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/process"
)

// local is a machine of the pages that is only a directory here, with its own loopback addresses.
type local struct {
	dir   string
	moved *strings.Replacer
}

// newLocal creates a machine with an unpacked package. network is the beginning of the addresses that replace
// 10.0.0.
func newLocal(t *testing.T, root, network string) local {
	dir := t.TempDir()
	l := local{dir, strings.NewReplacer("10.0.0.", network, "127.0.0.", network, "/usr/bin/shoal", dir+"/bin/shoal",
		"/etc/shoal", dir+"/etc", "/var/lib/shoal", dir+"/data", "User=", "# ")}
	for _, name := range []string{"bin", "etc", "data", "units", "state"} {
		require.NoError(t, os.Mkdir(filepath.Join(dir, name), 0o755))
	}
	self, err := os.Executable()
	require.NoError(t, err)
	require.NoError(t, os.Symlink(self, dir+"/bin/systemctl"))
	require.NoError(t, os.Symlink(root+"/usr/bin/shoal", dir+"/bin/shoal"))
	for from, to := range map[string]string{"/usr/lib/systemd/system/": "/units/", "/etc/shoal/": "/etc/"} {
		files, err := os.ReadDir(root + from)
		require.NoError(t, err)
		for _, f := range files {
			text, err := os.ReadFile(root + from + f.Name())
			require.NoError(t, err)
			require.NoError(t, os.WriteFile(dir+to+f.Name(), []byte(l.moved.Replace(string(text))), 0o600))
		}
	}
	l.endWithTheTest(t)
	return l
}

// endWithTheTest ends all services of the machine with this process, or at the end of the test.
func (l local) endWithTheTest(t *testing.T) {
	alive, err := os.Create(l.dir + "/state/alive")
	require.NoError(t, err)
	require.NoError(t, syscall.Flock(int(alive.Fd()), syscall.LOCK_EX))
	t.Cleanup(func() {
		require.NoError(t, alive.Close())
		for _, name := range []string{"shoal-scheduler", "shoal-store", "shoal-http", "shoal-backup", "shoal-standby"} {
			u := unit{state: l.dir + "/state/" + name}
			if log, err := os.ReadFile(u.state + ".log"); t.Failed() && err == nil {
				t.Logf("%s: %s", name, log[max(0, len(log)-2000):])
			}
			lock, err := u.lock(0) // free when the service has ended
			require.NoError(t, err)
			require.NoError(t, lock.Close())
		}
	})
}

func (l local) command(ctx context.Context, script string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "bash", "-c", l.moved.Replace(script))
	cmd.Dir = l.dir
	cmd.Env = append(os.Environ(), "HOME="+l.dir, "PATH="+l.dir+"/bin:"+os.Getenv("PATH"),
		unitsVariable+"="+l.dir+"/units", stateVariable+"="+l.dir+"/state")
	return cmd
}

// network returns the beginning of loopback addresses that no one else uses.
func network() string { return fmt.Sprintf("127.%d.%d.", 1+rand.IntN(250), rand.IntN(250)) }

// TestDeploying starts the packages with the configuration that they contain, and follows the guide to three
// machines as far as that is possible without root.
func TestDeploying(t *testing.T) {
	bin, packages := process.Binary(t), t.TempDir()
	pack(t, bin, "", packages)
	root := unpack(t, packages, t.TempDir())

	t.Run("One machine", func(t *testing.T) {
		m := newLocal(t, root, network())
		run(t, m, "systemctl enable --now shoal-scheduler shoal-store")
		run(t, m, "export SHOAL_PD=10.0.0.1:2379; shoal ctl kv put hello world")
		require.Equal(t, "world\n", run(t, m, "shoal ctl kv get hello"))
		require.Contains(t, run(t, m, "shoal ctl ping 10.0.0.1:9,10.0.0.1:20160"), ":20160 serves")
		run(t, m, "systemctl disable --now shoal-store shoal-scheduler")
		_, err := try(m, "shoal ctl --timeout 1s ping")
		require.ErrorContains(t, err, "connection refused")
	})
	t.Run("Backups", func(t *testing.T) { followBackupPage(t, bin, newLocal(t, root, "127.0.0.")) })
	t.Run("Standby", func(t *testing.T) { followStandbyPage(t, bin, newLocal(t, root, "127.0.0.")) })
	t.Run("Three machines", func(t *testing.T) {
		at := network()
		machines := []machine{newLocal(t, root, at), newLocal(t, root, at), newLocal(t, root, at)}
		followed := []string{"Configure", "Start", "Check", "The first client"}
		seen := map[string]bool{}
		for _, b := range blocks(t, "operate/install.md") {
			if slices.Contains(followed, b.section) {
				b.runOn(t, machines)
				seen[b.section] = true
			}
		}
		require.Len(t, seen, len(followed))
		require.Equal(t, 3, strings.Count(run(t, machines[0], "shoal ctl store"), "Up"))
		require.Equal(t, 3, strings.Count(run(t, machines[0], "shoal ctl member"), "2379"))
		require.Contains(t, run(t, machines[0], "shoal ctl data"), "transaction")

		third := strings.NewReplacer("s5=", "s3=", "10.0.0.15", "10.0.0.13") // no other machine has replaced it here
		moved := 0
		for _, b := range blocks(t, "operate/addresses.md") {
			if b.section == "All machines at once" {
				b.script = third.Replace(b.script)
				if i := slices.Index(b.machines, 5); i >= 0 {
					b.machines[i] = 3
				}
				b.runOn(t, machines)
				moved++
			}
		}
		require.Positive(t, moved)
		require.Equal(t, 2*3, strings.Count(run(t, machines[0], "shoal ctl member"), at+"1"), "for clients and for members")
		require.Equal(t, "world\n", run(t, machines[0], "shoal ctl kv get hello"))
		becomes(t, machines[0], "curl -fsS http://10.0.0.13:8379/v1/keys/hello", "world")
	})
}
