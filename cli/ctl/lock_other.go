//go:build !linux

package ctl

import (
	"os"
	"os/exec"
	"syscall"
)

var forwardedSignals = []os.Signal{os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT}

func isolate(*exec.Cmd) (restore func()) { return func() {} }

// signalGroup reaches only the command itself.
func signalGroup(child *exec.Cmd, s os.Signal) {
	_ = child.Process.Signal(s) // the command may have ended, and Windows can only kill it
}
