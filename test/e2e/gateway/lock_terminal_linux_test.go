//go:build e2e

package gateway

import (
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/shoal-kv/shoal/test/testkit/process"
)

// terminal is a pseudo-terminal with an interactive shell, in which $LOCK runs a script under a lock.
type terminal struct {
	t    *testing.T
	file *os.File
}

func openTerminal(t *testing.T, c *process.Cluster) terminal {
	fd, err := unix.Open("/dev/ptmx", unix.O_RDWR|unix.O_NOCTTY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	require.NoError(t, err)
	file := os.NewFile(uintptr(fd), "terminal")
	require.NoError(t, unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetUint32(fd, unix.TIOCGPTN)
	require.NoError(t, err)
	device, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	require.NoError(t, err)
	defer device.Close()

	// A test that a script starts in the background ignores SIGINT, and the shell would inherit that. It
	// inherits no handler.
	if signal.Ignored(os.Interrupt) {
		signal.Notify(make(chan os.Signal, 1), os.Interrupt)
	}
	lock := c.Command("ctl", "lock", t.Name(), "--", "sh", "-c")
	shell := exec.Command("bash", "--norc", "--noediting", "-i")
	shell.Env = append(lock.Environ(), "HISTFILE=", "LOCK="+strings.Join(lock.Args, " "))
	shell.Stdin, shell.Stdout, shell.Stderr = device, device, device
	shell.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	require.NoError(t, shell.Start())
	t.Cleanup(func() {
		_ = file.Close() // the shell and its jobs get SIGHUP
		_ = shell.Wait()
	})
	return terminal{t, file}
}

// enter types some keys, and waits for a text that their echo does not contain.
func (p terminal) enter(keys, want string) {
	p.t.Helper()
	_, err := p.file.WriteString(keys)
	require.NoError(p.t, err)
	require.NoError(p.t, p.file.SetReadDeadline(time.Now().Add(testTimeout)))
	for shown, b := "", make([]byte, 1); !strings.HasSuffix(shown, want); shown += string(b) {
		_, err := p.file.Read(b)
		require.NoError(p.t, err, "the terminal shows %q, and not %q", shown, want)
	}
}

func TestTheLockCommandOnATerminal(t *testing.T) {
	t.Parallel()
	const ctrlC, ctrlZ = "\x03", "\x1a"
	const awaitStop = `until grep -q "^State:.T" /proc/$pid/status; do sleep 0.05; done`
	c := small(t, "")
	sideBySide(t, map[string]func(*testing.T){
		"ctrl-z-stops-nothing": func(t *testing.T) {
			p := openTerminal(t, c)
			p.enter(`$LOCK 'echo step $((1)); read x; echo got $x; read x'; echo status $?`+"\n", "step 1")
			p.enter(ctrlZ, "^Z")
			p.enter("more\n", "got more")
			p.enter(ctrlC, "status 130")
		},
		"a-pager-stops-no-renewals": func(t *testing.T) {
			p := openTerminal(t, c)
			// The pager reads the terminal once the command runs, and the command ends once the pager is stopped.
			p.enter(`export F=`+t.TempDir()+`/pid; mkfifo $F; $LOCK 'read pid <$F; `+awaitStop+`; echo step $((1)) >&2' | `+
				`sh -c 'echo $$ >$F; read x </dev/tty; echo got $x'`+"\n", "step 1")
			p.enter("quit\n", "got quit")
		},
		"ctrl-c-ends-background-workers": func(t *testing.T) {
			p := openTerminal(t, c)
			p.enter(`$LOCK '(echo step $((1)); exec sleep 600) & wait'; echo status $?`+"\n", "step 1")
			p.enter(ctrlC, "status 130")
		},
		"ctrl-c-ends-workers-after-their-script": func(t *testing.T) {
			p := openTerminal(t, c)
			// The worker waits until its process group has lost the terminal, which follows the script's end.
			p.enter(`$LOCK '(while [ $(cut -d" " -f8 /proc/self/stat) = $$ ]; do sleep 0.05; done; `+
				`echo step $((1)); exec sleep 600) & exit 3'; echo status $?`+"\n", "step 1")
			p.enter(ctrlC, "status 3")
		},
		"ctrl-c-ends-a-stopped-command": func(t *testing.T) {
			p := openTerminal(t, c)
			p.enter(`$LOCK 'pid=$$; (`+awaitStop+`; echo step $((1))) & kill -STOP $pid' </dev/null; echo status $?`+"\n", "step 1")
			p.enter(ctrlC, "status 130")
		},
	})
}
