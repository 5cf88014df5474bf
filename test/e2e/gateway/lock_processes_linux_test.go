//go:build e2e

package gateway

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/process"
)

// withWorker starts a worker in a session of its own. The worker prints the ID of the guard's process, its
// input, and each SIGTERM. It ends with its input, whereas the script ends at SIGTERM.
const withWorker = `exec 3<&0; setsid sh -c 'trap "echo term; again=1" TERM; echo ready $0; ` +
	`while again=; read x || [ $again ]; do [ -z "$x" ] || echo $x; done' $PPID <&3 & wait`

// holder is a run of `shoal ctl lock` whose lock has the name of the test.
type holder struct {
	*exec.Cmd
	t       *testing.T
	in, out *os.File
	lines   *bufio.Reader
}

func startHolder(t *testing.T, c *process.Cluster, ttl, script string, wrapper ...string) *holder {
	lock := c.Command("ctl", "lock", t.Name(), "--ttl", ttl, "--", "sh", "-c", script)
	args := append(wrapper, lock.Args...)
	h := &holder{Cmd: exec.Command(args[0], args[1:]...), t: t}
	stdin, in, err := os.Pipe()
	require.NoError(t, err)
	defer stdin.Close()
	out, stdout, err := os.Pipe()
	require.NoError(t, err)
	defer stdout.Close()
	h.Env, h.Stdin, h.Stdout, h.in, h.out, h.lines = lock.Env, stdin, stdout, in, out, bufio.NewReader(out)
	require.NoError(t, h.Start())
	t.Cleanup(func() { _, _, _ = h.Process.Kill(), in.Close(), out.Close() })
	return h
}

// expect reads a line that begins with a word, and returns its other words.
func (h *holder) expect(word string) []string {
	h.t.Helper()
	require.NoError(h.t, h.out.SetReadDeadline(time.Now().Add(testTimeout)))
	line, err := h.lines.ReadString('\n')
	require.NoError(h.t, err)
	require.Equal(h.t, word, strings.Fields(line)[0])
	return strings.Fields(line)[1:]
}

// ping requires that the worker runs.
func (h *holder) ping() {
	h.t.Helper()
	_, err := h.in.WriteString("ping\n")
	require.NoError(h.t, err)
	h.expect("ping")
}

// status waits until all processes have closed their output.
func (h *holder) status() int {
	h.t.Helper()
	require.NoError(h.t, h.out.SetReadDeadline(time.Now().Add(testTimeout)))
	_, err := io.Copy(io.Discard, h.lines)
	require.NoError(h.t, err, "a process survives")
	_ = h.Wait()
	return h.ProcessState.ExitCode()
}

func TestTheProcessesOfALock(t *testing.T) {
	t.Parallel()
	c := small(t, "")
	sideBySide(t, map[string]func(*testing.T){
		"the-lock-outlasts-the-script": func(t *testing.T) {
			h := startHolder(t, c, "1m", withWorker)
			h.expect("ready")
			require.NoError(t, h.Process.Signal(syscall.SIGTERM))
			h.expect("term")
			require.EqualError(t, c.Command("ctl", "lock", t.Name(), "--wait", "500ms", "--", "true").Run(), "exit status 75")
			require.NoError(t, h.in.Close())
			require.Equal(t, 143, h.status())
		},
		"a-deleted-key": func(t *testing.T) {
			h := startHolder(t, c, "10s", withWorker)
			h.expect("ready")
			c.Run("ctl", "kv", "del", t.Name())
			h.expect("term")
			require.Equal(t, 75, h.status())
		},
		"a-killed-holder": func(t *testing.T) {
			h := startHolder(t, c, "10s", withWorker)
			h.expect("ready")
			require.NoError(t, h.Process.Kill())
			h.expect("term")
			h.status()
		},
		"a-stopped-holder": func(t *testing.T) {
			h := startHolder(t, c, "5s", withWorker)
			h.expect("ready")
			require.NoError(t, h.Process.Signal(syscall.SIGSTOP))
			h.expect("term")
			require.NoError(t, h.Process.Signal(syscall.SIGCONT))
			require.Equal(t, 75, h.status())
		},
		"a-killed-guard": func(t *testing.T) {
			h := startHolder(t, c, "1m", withWorker)
			parent, err := strconv.Atoi(h.expect("ready")[0])
			require.NoError(t, err)
			require.NoError(t, syscall.Kill(parent, syscall.SIGKILL))
			require.Equal(t, 1, h.status())
		},
		"nohup": func(t *testing.T) {
			h := startHolder(t, c, "1m", withWorker, "nohup")
			h.expect("ready")
			require.NoError(t, h.Process.Signal(syscall.SIGHUP))
			require.NoError(t, h.Process.Signal(syscall.SIGTERM))
			h.expect("term")
			h.ping()
			require.NoError(t, h.in.Close())
			require.Equal(t, 143, h.status())
		},
		"inherited-descriptors": func(t *testing.T) {
			h := startHolder(t, c, "1m", "echo three >&3", "sh", "-c", `exec "$@" 3>&1`, "sh")
			h.expect("three")
			require.Zero(t, h.status())
		},
		"revoked-just-before-the-end": func(t *testing.T) {
			h := startHolder(t, c, "1m", c.Command().Path+" ctl lease revoke $SHOAL_LEASE")
			require.Equal(t, 75, h.status())
		},
	})
	t.Run("a-waiter-whose-lease-ends", func(t *testing.T) { testAWaitingCommandGetsANewLease(t, c) })
}

func testAWaitingCommandGetsANewLease(t *testing.T, c *process.Cluster) {
	c.Run("ctl", "kv", "put", t.Name(), "taken")
	h := startHolder(t, c, "777s", "echo ready $SHOAL_LEASE")
	a, first := start(t, c).api(t), ""
	require.Eventually(t, func() bool {
		if m := leaseOf777s.FindStringSubmatch(a.get("/leases").body); m != nil {
			first = m[1]
		}
		return first != ""
	}, testTimeout, often)
	c.Run("ctl", "lease", "revoke", first)
	c.Run("ctl", "kv", "del", t.Name())
	require.NotEqual(t, first, h.expect("ready")[0])
	require.Zero(t, h.status())
}

var leaseOf777s = regexp.MustCompile(`"id":"(\w+)","ttl":"777s"`)
