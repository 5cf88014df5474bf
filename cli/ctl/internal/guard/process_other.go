//go:build !linux

package guard

import (
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/pingcap/errors"
)

var forwarded = []os.Signal{os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT}

// run signals only the command itself, and waits for no other process.
func run(j *Job, renewed time.Time, orders <-chan order) (Result, error) {
	child := exec.Command(j.Args[0], j.Args[1:]...)
	child.Env, child.Stdin, child.Stdout, child.Stderr = j.Env, j.Stdin, j.Stdout, j.Stderr
	if err := child.Start(); err != nil {
		return Result{}, errors.WithStack(err)
	}
	ended := make(chan Result, 1)
	go func() {
		if err := child.Wait(); child.ProcessState == nil {
			ended <- Result{Status: 1, Text: err.Error()}
			return
		}
		ended <- resultOf(child.ProcessState.Sys().(syscall.WaitStatus))
	}()
	w := watchdog{ttl: j.TTL, renewed: renewed, signal: func(s syscall.Signal) {
		_ = child.Process.Signal(s) // the command may have ended, and Windows can only kill it
	}}
	return w.run(orders, ended), nil
}

// Serve exists only for Linux.
func Serve(string) error { return errors.New("only Linux has a guard process") }
