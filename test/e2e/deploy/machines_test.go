//go:build e2e

package deploy

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/coreos/go-semver/semver"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/cli/version"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// lab is a network of machines with the addresses of the pages: 10.0.0.1 and so on. A machine is a process
// with its own network, process and mount namespaces. It sees the files of this machine, but its changes are
// visible only to itself. They disappear when the process ends, which is at the end of the test at the
// latest.
type lab struct {
	t        *testing.T
	network  int // the process that has the bridge between the machines
	machines []machine
	// lost are the IDs of the stores that were killed permanently.
	lost []string
}

// host is the first process of a machine.
type host int

// boot mounts the machine's own files over this machine's, and waits for the end. $1 is the directory for
// them.
const boot = `set -e
mount --make-rprivate /
mount -t overlay overlay -o "lowerdir=/,upperdir=$1/own,workdir=$1/work" "$1/root"
mount -t proc proc "$1/root/proc"
mount --rbind /dev "$1/root/dev"
mount -t tmpfs tmpfs "$1/root/run"
if [ -d "$1/containers" ]; then # an engine needs control groups, and its images cannot lie on an overlay
	mount --rbind /sys "$1/root/sys"
	mkdir -p "$1/root/var/lib/containers"
	mount --bind "$1/containers" "$1/root/var/lib/containers"
fi
rm -f "$1/root/var/lib/man-db/auto-update" # an index of all manual pages takes minutes
cd "$1/root"
pivot_root . mnt # a change of the root directory alone would not last in containers
umount -l mnt
exec /bin/bash -c 'echo up; while :; do sleep infinity & wait $!; done'`

func (h host) command(ctx context.Context, script string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "nsenter", "--target", strconv.Itoa(int(h)), "--mount", "--net", "--pid", "--uts",
		"--root", "--wd", "/bin/bash", "-c", "cd; "+script)
	cmd.Env = []string{
		"HOME=/root", "PATH=/usr/local/sbin:/usr/local/go/bin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "LANG=C.UTF-8",
	}
	return cmd
}

// packagesForMachines runs `make package`, and returns the directory with the packages. It skips the test
// unless this machine can run a lab, and has the programs.
func packagesForMachines(t *testing.T, programs ...string) string {
	size.OnlyFull(t)
	if os.Geteuid() != 0 {
		t.Skip("machines that are network namespaces need root")
	}
	for _, program := range append(programs, "ip", "nsenter", "nft", "apt") {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("the pages' commands need Debian, and its program %s", program)
		}
	}
	out, err := exec.Command("make", "-C", "../../..", "package", "-o", "package-sdk", "ARCHES="+runtime.GOARCH).CombinedOutput()
	require.NoError(t, err, "%s", out)
	packages, err := filepath.Abs("../../../bin/package")
	require.NoError(t, err)
	return packages
}

// newLab starts machines with the packages in root's home directory. prepare, if not nil, may add files to a
// machine before it starts, in the directory own.
func newLab(t *testing.T, machines int, packages string, prepare func(dir string)) *lab {
	l := &lab{t: t, network: namespace(t, syscall.CLONE_NEWNET, "echo up; sleep infinity")}
	l.ip(l.network, "link add bridge type bridge")
	l.ip(l.network, "link set bridge up")
	self, err := os.Executable()
	require.NoError(t, err)
	for n := 1; n <= machines; n++ {
		dir := t.TempDir()
		for _, name := range []string{"root", "work", "own/root", "own/usr/local/sbin", "own/etc/apt/apt.conf.d"} {
			require.NoError(t, os.MkdirAll(filepath.Join(dir, name), 0o755))
		}
		copyFile(t, self, dir+"/own/usr/local/sbin/systemctl")
		require.NoError(t, os.Symlink("systemctl", dir+"/own/usr/local/sbin/timedatectl"))
		yes := []byte(`APT::Get::Assume-Yes "true";`)
		require.NoError(t, os.WriteFile(dir+"/own/etc/apt/apt.conf.d/99yes", yes, 0o600))
		files, err := os.ReadDir(packages)
		require.NoError(t, err)
		for _, f := range files {
			copyFile(t, filepath.Join(packages, f.Name()), filepath.Join(dir, "own/root", f.Name()))
		}
		if prepare != nil {
			prepare(dir)
		}
		pid := namespace(t, syscall.CLONE_NEWNET|syscall.CLONE_NEWNS|syscall.CLONE_NEWPID|syscall.CLONE_NEWUTS, boot, dir)
		l.ip(l.network, fmt.Sprintf("link add m%d type veth peer name eth0 netns %d", n, pid))
		l.ip(l.network, fmt.Sprintf("link set m%d master bridge up", n))
		l.ip(pid, "link set lo up")
		l.ip(pid, fmt.Sprintf("address add 10.0.0.%d/24 dev eth0", n))
		l.ip(pid, "link set eth0 up")
		l.machines = append(l.machines, host(pid))
	}
	return l
}

func copyFile(t *testing.T, from, to string) {
	out, err := exec.Command("cp", from, to).CombinedOutput()
	require.NoError(t, err, string(out))
}

// namespace runs a script that prints "up", in its own namespaces, until the test ends.
func namespace(t *testing.T, flags uintptr, script string, args ...string) int {
	cmd := exec.Command("/bin/bash", append([]string{"-c", script, "boot"}, args...)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: flags, Pdeathsig: syscall.SIGKILL}
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	said, err := bufio.NewReader(out).ReadString('\n')
	require.NoError(t, err)
	require.Equal(t, "up\n", said)
	return cmd.Process.Pid
}

// ip configures the network of one process, never the network of this machine.
func (l *lab) ip(pid int, args string) {
	cmd := exec.Command("nsenter", append([]string{"--target", strconv.Itoa(pid), "--net", "ip"},
		strings.Fields(args)...)...)
	out, err := cmd.CombinedOutput()
	require.NoError(l.t, err, "ip %s: %s", args, out)
}

// administration are the pages whose commands TestThePages runs after those of the guide.
var administration = []string{
	"operate/monitoring.md", "operate/settings.md", "operate/sizing.md", "operate/troubleshooting.md",
	"operate/addresses.md", "operate/recovery.md",
}

// TestTroublesHaveCommands checks, without any machine, that each trouble has a command in TestThePages.
func TestTroublesHaveCommands(t *testing.T) {
	troubles := new(lab).troubles()
	for _, page := range administration {
		for _, b := range blocks(t, page) {
			for len(troubles) > 0 && strings.Contains(b.script, troubles[0].before) {
				troubles = troubles[1:]
			}
		}
	}
	require.Empty(t, troubles, "commands that are on no page, or in another order")
}

// TestThePages runs every command of the guide to three machines and of the pages for administrators, as
// written.
func TestThePages(t *testing.T) {
	packages := packagesForMachines(t)
	next := semver.New(version.Release) // the guide upgrades to this version
	next.BumpMinor()
	pack(t, "../../../bin/linux-"+runtime.GOARCH+"/shoal", next.String(), packages)
	l := newLab(t, 5, packages, nil)
	troubles := l.troubles()
	follow := func(page string, do func(b block)) {
		for _, b := range blocks(t, page) {
			for len(troubles) > 0 && strings.Contains(b.script, troubles[0].before) {
				b = troubles[0].make(b)
				troubles = troubles[1:]
			}
			t.Logf("%s, %s, on %v:\n%s", page, b.section, b.machines, b.script)
			do(b)
		}
	}
	follow("operate/install.md", func(b block) { b.runOn(t, l.machines) })
	var last []block
	follow("operate/machines.md", func(b block) {
		if b.section == "Remove" {
			last = append(last, b)
			return
		}
		b.runOn(t, l.machines)
	})
	for _, page := range administration {
		follow(page, l.operate)
	}
	require.Empty(t, troubles, "commands that are on no page")
	for _, b := range last {
		b.runOn(t, l.machines)
		for _, n := range b.machines {
			_, err := try(l.machines[n-1], "command -v shoal")
			require.Error(t, err, "machine %d still has the program", n)
		}
	}
}
