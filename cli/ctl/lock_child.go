package ctl

import (
	"cmp"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"syscall"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/client/kvclient"
)

const (
	// lockFailed is the exit status if the lock was not taken in time, or was lost. It is EX_TEMPFAIL.
	lockFailed = 75
	// signalled is what shells add to the number of the signal that has ended a command.
	signalled = 128
)

// supervise runs the command of a lock, and ends it before the lease can have expired.
func (l *locking) supervise(child *exec.Cmd) error {
	signals := make(chan os.Signal, len(forwardedSignals))
	signal.Notify(signals, forwardedSignals...)
	defer signal.Stop(signals)
	runtime.LockOSThread() // Linux kills the child when the thread that has started it ends
	defer runtime.UnlockOSThread()
	defer isolate(child)()
	if err := child.Start(); err != nil {
		return errors.WithStack(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- child.Wait() }()
	tick := time.NewTicker(lockRetry)
	defer tick.Stop()
	var lost error
	var kill <-chan time.Time
	for {
		select {
		case s := <-signals:
			signalGroup(child, s)
		case <-tick.C:
			age, failure := l.age()
			if lost == nil && (age >= l.ttl/10*7 || kvclient.CodeOf(failure) == kvclient.NotFound) {
				lost = cmp.Or(failure, errors.New("no renewal was answered in time"))
				kill = time.After(min(l.ttl/10*9-age, l.ttl/5))
				signalGroup(child, syscall.SIGTERM)
			}
		case <-kill:
			signalGroup(child, os.Kill)
		case err := <-ended:
			if lost == nil {
				return statusOfChild(child, err)
			}
			signalGroup(child, os.Kill) // the processes that it has started
			return statusError{errors.Annotate(lost, "the lock is lost, and the command was ended"), lockFailed}
		}
	}
}

// statusOfChild gives the error of a command the exit status that a shell would report.
func statusOfChild(child *exec.Cmd, err error) error {
	if child.ProcessState == nil || child.ProcessState.Success() {
		return err
	}
	status := child.ProcessState.ExitCode()
	if s, ok := child.ProcessState.Sys().(syscall.WaitStatus); ok && s.Signaled() {
		status = signalled + int(s.Signal())
	}
	return statusError{errors.Annotate(err, child.Args[0]), status}
}
