package spill

import "golang.org/x/sys/unix"

// freeSpace returns the free bytes of a directory's disk. A tmpfs has none: its files count as the memory of
// the process, so the kernel would kill a process with a limit.
func freeSpace(dir string) int64 {
	var fs unix.Statfs_t
	if unix.Statfs(dir, &fs) != nil || fs.Type == unix.TMPFS_MAGIC {
		return 0
	}
	return int64(fs.Bavail * uint64(fs.Bsize))
}
