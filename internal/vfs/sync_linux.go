package vfs

import (
	"os"

	"golang.org/x/sys/unix"
)

// syncData makes a file's data durable, but not its modification time, which costs a write of its own.
func syncData(f *os.File) error {
	for {
		if err := unix.Fdatasync(int(f.Fd())); err != unix.EINTR {
			return os.NewSyscallError("fdatasync", err)
		}
	}
}
