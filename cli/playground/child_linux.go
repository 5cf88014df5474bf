package playground

import "syscall"

// ProcessAttributes protect the child from a terminal's Ctrl-C, because the playground stops its children in
// order. The child also ends with the thread that started it, so that no child remains if the playground
// itself is killed.
func ProcessAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}
