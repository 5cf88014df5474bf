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
	foreground := hasTerminal(unix.Getpgrp())
	child.SysProcAttr = &syscall.SysProcAttr{
		Setpgid: true, Pdeathsig: unix.SIGKILL, Foreground: foreground, Ctty: unix.Stdin,
	}
	// The command inherits this. Ctrl-Z would stop either the renewals or the command, and the other would go
	// on.
	signal.Ignore(unix.SIGTSTP)
	// If a pager in the same pipeline uses the terminal, the kernel sends these to this process too. They would
	// stop the renewals, and the command would go on without its lock. Commands inherit no handlers.
	stops := make(chan os.Signal, 1)
	signal.Notify(stops, unix.SIGTTIN, unix.SIGTTOU)
	return func() {
		signal.Reset(unix.SIGTSTP)
		signal.Stop(stops)
		// The shell has taken the terminal if the script that runs this process was stopped.
		if foreground && (child.Process == nil || hasTerminal(child.Process.Pid)) {
			takeTerminal()
		}
	}
}

func hasTerminal(group int) bool {
	owner, err := unix.IoctlGetUint32(unix.Stdin, unix.TIOCGPGRP)
	return err == nil && int(owner) == group
}

// takeTerminal moves this process's group to the foreground, and continues those of its programs that were
// stopped for using the terminal.
func takeTerminal() {
	signal.Ignore(unix.SIGTTOU) // it would stop this process, which is in the background now
	defer signal.Reset(unix.SIGTTOU)
	_ = unix.IoctlSetPointerInt(unix.Stdin, unix.TIOCSPGRP, unix.Getpgrp()) // the terminal may be gone
	_ = unix.Kill(0, unix.SIGCONT)                                          // a process may always signal its own group
}

// signalGroup also continues the command. A command that was stopped for reading the terminal would otherwise
// not react to Ctrl-C, and would never release its lock.
func signalGroup(child *exec.Cmd, s os.Signal) {
	for _, s := range []syscall.Signal{s.(syscall.Signal), unix.SIGCONT} {
		_ = unix.Kill(-child.Process.Pid, s) // the group may have ended
	}
}
