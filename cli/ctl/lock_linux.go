package ctl

import (
	"os"
	"os/exec"
	"os/signal"
	"syscall"

	"golang.org/x/sys/unix"
)

var forwardedSignals = []os.Signal{unix.SIGINT, unix.SIGTERM, unix.SIGHUP, unix.SIGQUIT, unix.SIGUSR1, unix.SIGUSR2}

// isolate gives a command its own process group, so that a signal also reaches the programs that a script has
// started, and lets the kernel kill the command if this process dies. Only the group in the foreground can
// read a terminal, so the command gets the terminal until restore is called.
func isolate(child *exec.Cmd) (restore func()) {
	owner, err := unix.IoctlGetUint32(unix.Stdin, unix.TIOCGPGRP)
	foreground := err == nil && int(owner) == unix.Getpgrp()
	child.SysProcAttr = &syscall.SysProcAttr{
		Setpgid: true, Pdeathsig: unix.SIGKILL, Foreground: foreground, Ctty: unix.Stdin,
	}
	// The command inherits this. Ctrl-Z would stop either the renewals or the command, and the other would go
	// on.
	signal.Ignore(unix.SIGTSTP)
	return func() {
		signal.Reset(unix.SIGTSTP)
		if foreground {
			signal.Ignore(unix.SIGTTOU) // it would stop this process, which is in the background now
			defer signal.Reset(unix.SIGTTOU)
			_ = unix.IoctlSetPointerInt(unix.Stdin, unix.TIOCSPGRP, int(owner)) // the terminal may be gone
		}
	}
}

func signalGroup(child *exec.Cmd, s os.Signal) {
	_ = unix.Kill(-child.Process.Pid, s.(syscall.Signal)) // the group may have ended
}
