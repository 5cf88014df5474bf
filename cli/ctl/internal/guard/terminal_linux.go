package guard

import (
	"os"
	"os/signal"

	"golang.org/x/sys/unix"
)

// preventStops keeps a terminal from stopping the holder, until restore is called.
func preventStops() (restore func()) {
	// The guard and the command inherit this. Ctrl-Z would stop either the renewals or the command, and the
	// other would go on.
	signal.Ignore(unix.SIGTSTP)
	// If a pager in the same pipeline uses the terminal, the kernel sends these to the holder too. They would
	// stop the renewals. Commands inherit no handlers.
	stops := make(chan os.Signal, 1)
	signal.Notify(stops, unix.SIGTTIN, unix.SIGTTOU)
	return func() {
		signal.Reset(unix.SIGTSTP)
		signal.Stop(stops)
	}
}

func hasTerminal(group int) bool {
	owner, err := unix.IoctlGetUint32(unix.Stdin, unix.TIOCGPGRP)
	return err == nil && int(owner) == group
}

// giveTerminal moves a process group to the foreground, and continues those of its programs that were stopped
// for using the terminal.
func giveTerminal(group int) {
	// The guard is in the background, so the change would otherwise stop it.
	signal.Ignore(unix.SIGTTOU)
	_ = unix.IoctlSetPointerInt(unix.Stdin, unix.TIOCSPGRP, group) // the terminal may be gone
	_ = unix.Kill(-group, unix.SIGCONT)                            // so may the group
}
