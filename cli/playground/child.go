package playground

import (
	"bytes"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/cli/daemon"
)

// child is one running process.
type child struct {
	*spec
	process *os.Process
	exited  chan struct{} // closed when the process has ended; state is valid afterwards
	state   *os.ProcessState
	// leaving is true if the playground stopped the child, so that its end is not reported.
	leaving bool
}

// startChild runs the binary, and sends the child on exits when the process has ended. The child's output
// goes to its log file.
func startChild(binary string, s *spec, environment []string, exits chan<- *child) (*child, error) {
	out, err := os.OpenFile(s.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, errors.WithStack(err)
	}
	defer func() { _ = out.Close() }() // the child has its own copy
	cmd := exec.Command(binary, s.args...)
	cmd.Env, cmd.Stdout, cmd.Stderr = environment, out, out
	cmd.SysProcAttr = ProcessAttributes()
	if err := cmd.Start(); err != nil {
		return nil, errors.Annotatef(err, "cannot start %s", s.name)
	}
	c := &child{spec: s, process: cmd.Process, exited: make(chan struct{})}
	go func() {
		_ = cmd.Wait() // ProcessState has the result
		c.state = cmd.ProcessState
		close(c.exited)
		exits <- c
	}()
	return c, nil
}

// byHand returns the process that the user started in place of a child that has ended, or nil. The playground
// stops it like a child, because it uses the playground's directory.
func (c *child) byHand() *child {
	pid := daemon.Holder(c.dir, c.args[0])
	if c.running() || pid == 0 {
		return nil
	}
	process, err := os.FindProcess(pid)
	if err != nil || process.Signal(syscall.Signal(0)) != nil { // gone, or another user's
		return nil
	}
	return &child{spec: c.spec, process: process, exited: make(chan struct{})}
}

// await closes exited when a process that was started by hand has ended.
func (c *child) await() {
	for daemon.Holder(c.dir, c.args[0]) == c.pid() {
		time.Sleep(pollEvery)
	}
	close(c.exited)
}

func (c *child) pid() int { return c.process.Pid }

func (c *child) running() bool {
	select {
	case <-c.exited:
		return false
	default:
		return true
	}
}

func (c *child) signal(s os.Signal) { _ = c.process.Signal(s) } // the process may have ended already

// stopAll stops children together, and the processes that were started by hand in their place. It sends
// SIGTERM first, and kills them after the grace period or when a signal arrives on hurry.
func stopAll(children []*child, grace time.Duration, hurry <-chan os.Signal) {
	children = slices.Clone(children)
	for i, c := range children {
		if other := c.byHand(); other != nil {
			children[i] = other
			go other.await()
		}
	}
	for _, c := range children {
		c.signal(syscall.SIGTERM)
	}
	limit := time.NewTimer(grace)
	defer limit.Stop()
	for _, c := range children {
		select {
		case <-c.exited:
			continue
		case <-limit.C:
		case <-hurry:
		}
		for _, c := range children {
			c.signal(syscall.SIGKILL)
		}
		break
	}
	for _, c := range children {
		<-c.exited
	}
}

// LastLines returns the last lines of a file, or the reason why it cannot be read.
func LastLines(file string, n int) []string {
	const most = 16 << 10
	f, err := os.Open(file)
	if err != nil {
		return []string{err.Error()}
	}
	defer func() { _ = f.Close() }() // only reads
	end, err := f.Seek(0, 2)
	if err != nil {
		return []string{err.Error()}
	}
	start := max(0, end-most)
	text := make([]byte, end-start)
	if _, err := f.ReadAt(text, start); err != nil {
		return []string{err.Error()}
	}
	lines := bytes.Split(bytes.TrimRight(text, "\n"), []byte("\n"))
	if start > 0 && len(lines) > 1 {
		lines = lines[1:]
	}
	if len(lines) > n {
		lines = lines[len(lines)-n:]
	}
	var out []string
	for _, l := range lines {
		out = append(out, string(l))
	}
	return out
}
