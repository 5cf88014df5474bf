package files

import "golang.org/x/sys/unix"

// SetDirect turns direct writes, which bypass the page cache, on or off for a file. It reports whether the
// file system supports them.
func SetDirect(fd uintptr, on bool) bool {
	flags, err := unix.FcntlInt(fd, unix.F_GETFL, 0)
	if err != nil {
		return false
	}
	flags &^= unix.O_DIRECT
	if on {
		flags |= unix.O_DIRECT
	}
	_, err = unix.FcntlInt(fd, unix.F_SETFL, flags)
	return err == nil
}
