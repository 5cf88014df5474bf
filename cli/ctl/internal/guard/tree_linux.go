package guard

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pingcap/errors"
	"golang.org/x/sys/unix"
)

// tree is a command with all its descendants.
type tree struct {
	// leader is the command's process, and also its process group. reaped is set once it has ended.
	leader int
	reaped atomic.Bool
	// holder is the holder's process group. foreground is set if the command has got the terminal from it.
	holder     int
	foreground bool
}

// adoptOrphans makes this process the parent of each descendant whose own parent ends.
func adoptOrphans(adopt bool) error {
	var flag uintptr
	if adopt {
		flag = 1
	}
	return errors.Annotate(unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, flag, 0, 0, 0), "cannot become a subreaper")
}

// startTree starts a command in its own process group. Only the group in the foreground can read a terminal,
// so the command gets the terminal if the holder has it. The kernel kills the command if this process dies.
func startTree(args []string, holder int) (*tree, error) {
	if err := adoptOrphans(true); err != nil {
		return nil, err
	}
	runtime.LockOSThread() // Pdeathsig refers to the thread that has started the child
	t := &tree{holder: holder, foreground: hasTerminal(holder)}
	child := exec.Command(args[0], args[1:]...)
	child.Stdin, child.Stdout, child.Stderr = os.Stdin, os.Stdout, os.Stderr
	child.SysProcAttr = &syscall.SysProcAttr{
		Setpgid: true, Pdeathsig: unix.SIGKILL, Foreground: t.foreground, Ctty: unix.Stdin,
	}
	if err := child.Start(); err != nil {
		if t.foreground {
			giveTerminal(holder)
		}
		return nil, errors.WithStack(err)
	}
	t.leader = child.Process.Pid
	return t, nil
}

// wait returns the command's result once this process has no child left. It then has no descendant either.
func (t *tree) wait() (r Result) {
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, 0, nil)
		switch {
		case err == unix.EINTR:
		case err != nil:
			return r
		case pid == t.leader && !t.reaped.Load():
			t.reaped.Store(true)
			r = resultOf(status)
			t.leaveForeground(status)
			terminateIgnoring(status.Signal())
		}
	}
}

// leaveForeground follows the command's end. It returns the terminal to the holder, so that Ctrl-C reaches
// the remaining processes. If the terminal's signal has ended the command, the other groups get that signal
// too.
func (t *tree) leaveForeground(status syscall.WaitStatus) {
	if !t.foreground {
		return
	}
	if s := status.Signal(); s == unix.SIGINT || s == unix.SIGQUIT {
		t.signalOtherGroups(descendants(nil), s)
	}
	if hasTerminal(t.leader) { // the shell has taken it if the script that runs the holder was stopped
		giveTerminal(t.holder)
	}
}

// signal sends a signal to all processes. SIGUSR1 and SIGUSR2 reach only the command's group, because they
// request no end, but would kill a program that does not expect them.
func (t *tree) signal(s syscall.Signal) {
	all := descendants(nil)
	// The number of an empty group may belong to another program by now.
	if !t.reaped.Load() || slices.ContainsFunc(all, func(p process) bool { return p.group == t.leader }) {
		send(-t.leader, s)
	}
	if s != unix.SIGUSR1 && s != unix.SIGUSR2 {
		t.signalOtherGroups(all, s)
	}
	if t.reaped.Load() {
		terminateIgnoring(s)
	}
}

// terminateIgnoring sends SIGTERM to the processes that ignore s, if s is SIGINT or SIGQUIT. A shell starts
// its background workers with both ignored. After their script's end, they would keep the lock and the
// terminal, and no key could end them.
func terminateIgnoring(s syscall.Signal) {
	if s != unix.SIGINT && s != unix.SIGQUIT {
		return
	}
	for _, p := range descendants(nil) {
		if p.ignored&(1<<(s-1)) != 0 {
			send(p.pid, unix.SIGTERM)
		}
	}
}

func (t *tree) signalOtherGroups(all []process, s syscall.Signal) {
	for _, p := range all {
		if p.group != t.leader {
			send(p.pid, s)
		}
	}
}

// send also continues its target. A command that was stopped for reading the terminal would otherwise not
// react to Ctrl-C, and would never release its lock.
func send(target int, s syscall.Signal) {
	for _, s := range []syscall.Signal{s, unix.SIGCONT} {
		_ = unix.Kill(target, s) // the target may have ended, or belong to another user
	}
}

// killDescendants returns when only the excepted processes and their descendants are left.
func killDescendants(except []process) {
	for running := true; running; time.Sleep(checkEvery) {
		running = false
		for _, p := range descendants(except) {
			send(p.pid, unix.SIGKILL)
			running = running || p.state != 'Z'
		}
	}
}

type process struct {
	pid, parent, group int
	state              rune
	// ignored has bit s-1 set if the process ignores signal s.
	ignored uint64
}

// descendants returns the descendants of this process, without some processes and their own descendants. It
// reads all of /proc, because many kernels lack the lists of children there.
func descendants(except []process) []process {
	children := make(map[int][]process)
	entries, _ := os.ReadDir("/proc") // the guard was started through it
	for _, e := range entries {
		p, ok := readProcess(e.Name())
		if ok && !slices.ContainsFunc(except, func(other process) bool { return other.pid == p.pid }) {
			children[p.parent] = append(children[p.parent], p)
		}
	}
	found := []process{{pid: os.Getpid()}}
	for i := 0; i < len(found); i++ {
		parent := found[i].pid
		found = append(found, children[parent]...)
		delete(children, parent) // a reused number could otherwise form a cycle
	}
	return found[1:]
}

// readProcess reports false for an entry of /proc that is no process, or no longer one.
func readProcess(name string) (p process, ok bool) {
	var err error
	if p.pid, err = strconv.Atoi(name); err != nil {
		return p, false
	}
	stat, err := os.ReadFile("/proc/" + name + "/stat")
	if err != nil {
		return p, false
	}
	// The program's name before these fields may contain anything.
	fields := string(stat[bytes.LastIndexByte(stat, ')')+1:])
	_, err = fmt.Sscanf(fields, " %c %d %d", &p.state, &p.parent, &p.group)
	const sigignore = 30 // field 33 in proc_pid_stat(5)
	if all := strings.Fields(fields); len(all) > sigignore {
		p.ignored, _ = strconv.ParseUint(all[sigignore], 10, 64) // without it, no signal counts as ignored
	}
	return p, err == nil
}
