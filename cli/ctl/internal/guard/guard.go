// Package guard runs the command of `shoal ctl lock`, and ends it before its lease can have expired.
//
// The obvious way is to signal the command's process group. That misses programs such as timeout and setsid,
// which leave the group, and does nothing if the holder of the lock is killed or stopped. So on Linux, a
// second process stands between the holder and the command: the guard (process_linux.go). It adopts all
// orphans among the command's descendants (tree_linux.go), and ends them unless the holder keeps reporting
// renewals (watchdog.go). On other systems, the watchdog runs in the holder, and knows only the command.
package guard

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"sync"
	"syscall"
	"time"
)

// Job is a command with the lease of its lock.
type Job struct {
	Args, Env      []string
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	TTL            time.Duration
	// Lease returns the time at which the last successful renewal was sent, and whether the lock is lost.
	Lease func() (renewed time.Time, lost bool)
	// Serve are the arguments with which this program calls Serve. Run appends the argument of that call.
	Serve []string
}

// Result describes a command whose processes have all ended.
type Result struct {
	// Status is the exit status that a shell would report, and Text describes it.
	Status int
	Text   string
	// Aborted is set if the watchdog has ended the processes, because the lock was lost or not renewed.
	Aborted bool
}

// signalled is what shells add to the number of the signal that has ended a command.
const signalled = 128

func resultOf(s syscall.WaitStatus) Result {
	if s.Signaled() {
		return Result{Status: signalled + int(s.Signal()), Text: "signal: " + s.Signal().String()}
	}
	return Result{Status: s.ExitStatus(), Text: fmt.Sprint("exit status ", s.ExitStatus())}
}

// ignoredAtStart are the signals that the parent has made this process ignore, as nohup does. The first call
// of signal.Notify for a signal erases that fact, so it is read at the start.
var ignoredAtStart = slices.DeleteFunc(slices.Clone(forwarded), func(s os.Signal) bool { return !signal.Ignored(s) })

// catchSignals returns the forwarded signals. Those of ignoredAtStart stay ignored, also in child processes.
func catchSignals() (signals chan os.Signal, stop func()) {
	signals = make(chan os.Signal, len(forwarded))
	for _, s := range forwarded {
		if slices.Contains(ignoredAtStart, s) {
			signal.Ignore(s)
		} else {
			signal.Notify(signals, s)
		}
	}
	return signals, func() { signal.Stop(signals) }
}

// Run runs a job, and passes this process's signals on to it. It returns when all its processes have ended.
func Run(j *Job) (Result, error) {
	signals, stop := catchSignals()
	defer stop()
	renewed, _ := j.Lease()
	orders := make(chan order)
	var reporting sync.WaitGroup
	defer reporting.Wait()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	reporting.Go(func() { j.report(ctx, signals, orders) })
	return run(j, renewed, orders)
}

// report sends an order for each signal and for each change of the lease, until ctx ends.
func (j *Job) report(ctx context.Context, signals <-chan os.Signal, orders chan<- order) {
	defer close(orders)
	tick := time.NewTicker(checkEvery)
	defer tick.Stop()
	for last := (order{}); ctx.Err() == nil; {
		var next order
		select {
		case s := <-signals:
			next.Signal = s.(syscall.Signal)
		case <-tick.C:
		case <-ctx.Done():
		}
		next.Renewed, next.Lost = j.Lease()
		if next.Signal == 0 && next.Lost == last.Lost && next.Renewed.Equal(last.Renewed) {
			continue
		}
		select {
		case orders <- next:
			last = next
		case <-ctx.Done():
		}
	}
}

// Age returns the time since a moment. It also reads the wall clock, because the monotonic clock stops while
// the machine is suspended.
func Age(moment time.Time) time.Duration {
	return max(time.Since(moment), time.Since(moment.Round(0)))
}
