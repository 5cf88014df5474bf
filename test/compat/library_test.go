//go:build e2e

package compat

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/test/testkit/process"
)

// library keeps a group in its directory, and libraryOnStores in boltstore and filesnap.
var (
	library         = program{dir: "testdata/replica", files: []string{"main.go"}}
	libraryOnStores = program{dir: "testdata/replica", files: []string{"main.go", "stores.go"}}
)

// TestLibraryUpgrade upgrades a group of the previous release.
func TestLibraryUpgrade(t *testing.T) {
	t.Parallel()
	libraryUpgrade(t, library.ofRelease(t, previousRelease().Commit), library.ofThisTree(t))
}

// libraryUpgrade replaces the hosts of a release's library one by one with the present one, and then returns
// one to the release. In each mixture every host leads once, and the others pass it a backup and commands.
// New hosts of either kind receive a snapshot from a leader of the other kind.
func libraryUpgrade(t *testing.T, old, present string) {
	dir, addrs := t.TempDir(), process.FreeAddresses(t, 5)
	var hosts []*libraryHost
	for i, addr := range addrs[:3] {
		hosts = append(hosts, startLibrary(t, old, hostDir(dir, i), addr, addrs[:3]...))
	}
	var want []string
	use := func() {
		for i, leader := range hosts {
			leader.call(t, "lead")
			other := hosts[(i+1)%len(hosts)]
			other.call(t, "read") // it learns the new term: a restore that spans two terms is rejected
			want = append(want, "restored")
			other.call(t, `restore {"All":["`+strings.Join(want, `","`)+`"]}`)
			for _, h := range hosts {
				want = append(want, fmt.Sprint(len(want)))
				require.Equal(t, fmt.Sprint(len(want)), h.call(t, "apply "+want[len(want)-1]))
			}
		}
		for _, h := range hosts {
			require.Equal(t, strings.Join(want, " "), h.call(t, "read"))
		}
	}
	use()
	join := func(addr, bin string) {
		next := startLibrary(t, bin, hostDir(dir, len(hosts)), addr)
		hosts[0].call(t, "lead")
		hosts[0].call(t, "add "+addr)
		hosts = append(hosts, next)
		use()
	}
	join(addrs[3], present)
	for i, bin := range []string{present, present, present, old} {
		i %= 3
		hosts[i].stop(t)
		hosts[i] = startLibrary(t, bin, hostDir(dir, i), addrs[i])
		use()
	}
	hosts[0], hosts[1] = hosts[1], hosts[0] // a new one leads
	join(addrs[4], old)
	for _, h := range hosts {
		h.stop(t)
	}
}

// writeGroup writes a group whose third member was added later, and was behind when all were killed. The
// description lists the commands.
func (p program) writeGroup(t *testing.T, r feature.Release, dir string) string {
	// A host that has moved greets its former address. No other test listens on this one.
	addrs, err := rpc.FreeAddresses("127.0.0.83", 3)
	require.NoError(t, err)
	bin := p.ofRelease(t, r.Commit)
	hosts := []*libraryHost{
		startLibrary(t, bin, hostDir(dir, 0), addrs[0], addrs[:2]...),
		startLibrary(t, bin, hostDir(dir, 1), addrs[1], addrs[:2]...),
		startLibrary(t, bin, hostDir(dir, 2), addrs[2]),
	}
	var commands []string
	apply := func(name string) {
		for i := range 20 {
			commands = append(commands, fmt.Sprint(name, "-", i))
			hosts[i%2].call(t, "apply "+commands[len(commands)-1])
		}
	}
	apply("two")
	hosts[0].call(t, "lead")
	hosts[0].call(t, "add "+addrs[2])
	apply("three")
	hosts[2].call(t, "read")
	hosts[2].kill()
	apply("behind")
	hosts[0].kill()
	hosts[1].kill()
	return strings.Join(commands, "\n") + "\n"
}

// openGroup starts the hosts of writeGroup at free addresses. Each has all commands, and can lead.
func (p program) openGroup(t *testing.T, _ feature.Release, _, dir, want string) {
	bin, addrs, commands := p.ofThisTree(t), process.FreeAddresses(t, 3), strings.Fields(want)
	var hosts []*libraryHost
	for i, addr := range addrs {
		hosts = append(hosts, startLibrary(t, bin, hostDir(dir, i), addr, addrs...))
	}
	for _, h := range hosts {
		require.Equal(t, commands, strings.Fields(h.call(t, "read")))
		h.call(t, "lead")
		commands = append(commands, "new")
		require.Equal(t, fmt.Sprint(len(commands)), h.call(t, "apply new"))
	}
	for _, h := range hosts {
		h.stop(t)
	}
}

func hostDir(dir string, i int) string { return filepath.Join(dir, fmt.Sprintf("host-%d", i+1)) }

// libraryHost is a process of that program.
type libraryHost struct {
	cmd *exec.Cmd
	in  io.WriteCloser
	out *bufio.Scanner
}

func startLibrary(t *testing.T, bin, dir, addr string, members ...string) *libraryHost {
	h := &libraryHost{cmd: exec.Command(bin, append([]string{dir, addr}, members...)...)}
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	require.NoError(t, err)
	t.Cleanup(func() { _ = log.Close() })
	h.cmd.Stderr = log
	h.in, err = h.cmd.StdinPipe()
	require.NoError(t, err)
	out, err := h.cmd.StdoutPipe()
	require.NoError(t, err)
	h.out = bufio.NewScanner(out)
	require.NoError(t, h.cmd.Start())
	t.Cleanup(h.kill)
	return h
}

// kill ends the process without warning, unless it has ended.
func (h *libraryHost) kill() {
	_ = h.cmd.Process.Kill()
	_ = h.cmd.Wait()
}

// call returns the result of a call, which must succeed.
func (h *libraryHost) call(t *testing.T, line string) string {
	_, err := io.WriteString(h.in, line+"\n")
	require.NoError(t, err)
	require.True(t, h.out.Scan(), "%s: the program has ended: %v", line, h.out.Err())
	answer, ok := strings.CutSuffix(h.out.Text(), " <nil>")
	require.True(t, ok, "%s: %s", line, h.out.Text())
	return answer
}

func (h *libraryHost) stop(t *testing.T) {
	require.NoError(t, h.in.Close())
	require.NoError(t, h.cmd.Wait())
}
