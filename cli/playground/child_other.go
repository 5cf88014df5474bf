//go:build !linux

package playground

import "syscall"

// ProcessAttributes protect the child from a terminal's Ctrl-C, because the playground stops its children in
// order.
func ProcessAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
