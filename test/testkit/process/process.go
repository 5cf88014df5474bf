// Package process (internal) runs Shoal's binary for tests, like a user: each store and scheduler is a
// process that can be started, killed and started again.
package process

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/rpc"
)

// Binary returns the path of the binary under test. The Makefile links it once for all packages and names
// it in SHOAL_BIN. Under a plain `go test`, each call builds it.
func Binary(t testing.TB) string {
	if bin := os.Getenv("SHOAL_BIN"); bin != "" {
		return bin
	}
	bin := filepath.Join(t.TempDir(), "shoal")
	BuildAt(t, ".", bin)
	return bin
}

// BuildAt builds the binary of the tree that contains dir.
func BuildAt(t testing.TB, dir, bin string) {
	find := exec.Command("go", "env", "GOMOD")
	find.Dir = dir
	module, err := find.Output()
	require.NoError(t, err)
	workspace := "off" // the first releases always contain badger
	for _, place := range []string{"badger.work", "kv/engine/badgerdb/badger.work"} {
		path := filepath.Join(filepath.Dir(string(module)), place)
		if _, err := os.Stat(path); err == nil {
			workspace = path
		}
	}
	cmd := GoBuild(dir, workspace, "-tags=badger", "-o", bin, "github.com/shoal-kv/shoal/cmd/shoal")
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, string(out))
}

// GoBuild returns the command go build for a directory and a workspace file, which may be "off". Like the
// Makefile, it saves the time of DWARF and of the compiler's garbage collection.
func GoBuild(dir, workspace string, args ...string) *exec.Cmd {
	quick := []string{"build", "-ldflags=-w", "-toolexec=env GOGC=off GOMEMLIMIT=1GiB"}
	cmd := exec.Command("go", append(quick, args...)...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "CGO_ENABLED=0", "GOFLAGS="+BuildFlags, "GOWORK="+workspace)
	return cmd
}

// BuildFlags are those of the Makefile, so that a test's build shares its build cache.
const BuildFlags = "-buildvcs=false -trimpath -gcflags=all=-dwarf=false"

// FreeAddresses returns loopback addresses on which no process listens.
func FreeAddresses(t testing.TB, n int) []string {
	found, err := rpc.FreeAddresses("127.0.0.1", n)
	require.NoError(t, err)
	return found
}

// Process is one child with the parameters for starting it again. Its output is appended to the file Log.
type Process struct {
	Bin  string
	Args []string
	Env  []string // in addition to the test's environment
	Log  string

	t   testing.TB
	cmd *exec.Cmd
}

// Start starts a process and kills it when the test ends. A failed test prints the end of its output.
func Start(t testing.TB, log, bin string, args ...string) *Process {
	return startIn(t, nil, log, bin, args)
}

func startIn(t testing.TB, env []string, log, bin string, args []string) *Process {
	p := &Process{Bin: bin, Args: args, Env: env, Log: log, t: t}
	t.Cleanup(func() {
		p.Kill()
		if t.Failed() {
			t.Logf("%s: %s", filepath.Base(log), p.tail())
		}
	})
	p.Start()
	return p
}

// Start starts the process again, with the present values of Bin and Args.
func (p *Process) Start() {
	p.t.Helper()
	log, err := os.OpenFile(p.Log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	require.NoError(p.t, err)
	defer log.Close()
	p.cmd = exec.Command(p.Bin, p.Args...)
	p.cmd.Stdout, p.cmd.Stderr, p.cmd.Env = log, log, append(os.Environ(), p.Env...)
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	require.NoError(p.t, p.cmd.Start())
}

// ID returns the ID of the process since its last start.
func (p *Process) ID() int { return p.cmd.Process.Pid }

// Running reports whether the process has not ended. A suspended process counts as running.
func (p *Process) Running() bool {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.ID()))
	return p.cmd.ProcessState == nil && err == nil && !bytes.Contains(status, []byte("State:\tZ"))
}

// Memory returns the resident memory of the running process, in bytes.
func (p *Process) Memory() int { return p.memory("VmRSS:") }

// PeakMemory returns the most resident memory that the running process has had, in bytes.
func (p *Process) PeakMemory() int { return p.memory("VmHWM:") }

func (p *Process) memory(field string) int {
	p.t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.cmd.Process.Pid))
	require.NoError(p.t, err)
	_, line, _ := strings.Cut(string(status), field)
	var kib int
	_, err = fmt.Sscan(line, &kib)
	require.NoError(p.t, err, "the process has ended")
	return kib << 10
}

// CPU returns the processor time of the running process, in user and kernel mode.
func (p *Process) CPU() time.Duration {
	p.t.Helper()
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.cmd.Process.Pid))
	require.NoError(p.t, err)
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:])) // the name may have blanks
	var user, kernel int
	_, err = fmt.Sscan(fields[11]+" "+fields[12], &user, &kernel)
	require.NoError(p.t, err)
	return time.Duration(user+kernel) * 10 * time.Millisecond // a tick of /proc
}

// Kill ends the process without warning, like a power failure.
func (p *Process) Kill() { p.end(syscall.SIGKILL) }

// Stop ends the process like a service manager, and waits for its end.
func (p *Process) Stop() { p.end(syscall.SIGTERM) }

// Suspend stops the process until Resume. Its connections stay open.
func (p *Process) Suspend() { require.NoError(p.t, p.cmd.Process.Signal(syscall.SIGSTOP)) }

// Resume continues a process after Suspend.
func (p *Process) Resume() { require.NoError(p.t, p.cmd.Process.Signal(syscall.SIGCONT)) }

func (p *Process) end(signal os.Signal) {
	if p.cmd.ProcessState == nil {
		_ = p.cmd.Process.Signal(signal)
		_ = p.cmd.Wait()
	}
}

// Wait returns when the process has ended by itself.
func (p *Process) Wait() error { return p.cmd.Wait() }

// Output returns the whole output of this process and its earlier starts.
func (p *Process) Output() string {
	text, err := os.ReadFile(p.Log)
	require.NoError(p.t, err)
	return string(text)
}

func (p *Process) tail() string {
	text, _ := os.ReadFile(p.Log)
	lines := bytes.Split(text, []byte("\n"))
	return strings.TrimSpace(string(bytes.Join(lines[max(0, len(lines)-15):], []byte("\n"))))
}
