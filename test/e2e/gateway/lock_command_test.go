//go:build e2e

package gateway

import (
	"bufio"
	"io"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/process"
)

// lockedScript is a script that runs under `shoal ctl lock`.
type lockedScript struct {
	*exec.Cmd
	out          *bufio.Reader
	token, lease string
}

// startLocked returns when the script has the lock. It runs onTerm at SIGTERM, and has a process of its own.
func startLocked(t *testing.T, c *process.Cluster, ttl, onTerm string) *lockedScript {
	s := &lockedScript{Cmd: c.Command("ctl", "lock", "command", "--ttl", ttl, "--", "sh", "-c",
		`trap '`+onTerm+`' TERM; (echo $SHOAL_LOCK_TOKEN $SHOAL_LEASE; exec sleep 1000) & wait`)}
	pipe, err := s.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, s.Start())
	t.Cleanup(func() { _ = s.Process.Signal(syscall.SIGTERM) })
	s.out = bufio.NewReader(pipe)
	line, err := s.out.ReadString('\n')
	require.NoError(t, err)
	s.token, s.lease, _ = strings.Cut(strings.TrimSpace(line), " ")
	return s
}

// status waits until all processes of the script have closed their output.
func (s *lockedScript) status() int {
	_, _ = io.Copy(io.Discard, s.out)
	_ = s.Wait()
	return s.ProcessState.ExitCode()
}

func testLockCommand(t *testing.T, c *process.Cluster, a api) {
	s := startLocked(t, c, "1m", "exit 7")
	require.Equal(t, s.token, a.get("/keys/command").token())
	second := c.Command("ctl", "lock", "command", "--wait", "0s", "--", "true")
	require.EqualError(t, second.Run(), "exit status 75")
	fencedPut := func() error {
		atomic := c.Command("ctl", "kv", "atomic")
		atomic.Stdin = strings.NewReader("if command version " + s.token + "\nput command/result v\n")
		return atomic.Run()
	}
	require.NoError(t, fencedPut())
	c.Run("ctl", "kv", "put", "command/status", "v", "--lease", s.lease)
	a.is(a.get("/keys/command/status"), 200)
	require.NoError(t, s.Process.Signal(syscall.SIGTERM))
	require.Equal(t, 7, s.status())
	a.is(a.get("/keys/command/status"), 404, "not_found")
	a.put("command?ttl=1h", "another holder")
	require.EqualError(t, fencedPut(), "exit status 1")
	a.is(a.do("DELETE", "/keys/command", ""), 204)
	a.is(a.get("/keys/command"), 404, "not_found")

	s = startLocked(t, c, "10s", "exit 0")
	a.is(a.do("DELETE", "/leases/"+s.lease, ""), 204)
	require.Equal(t, 75, s.status())
}

// testLockCommandInOutage has a script that ignores SIGTERM.
func testLockCommandInOutage(t *testing.T, c *process.Cluster) {
	s := startLocked(t, c, "2s", "")
	c.Stores[0].Kill()
	require.Equal(t, 75, s.status())
}
