package storage

import (
	"os"

	"golang.org/x/sys/unix"
)

// writeBack makes the kernel start to write a part of a file to disk.
func writeBack(f *os.File, at, n int64) {
	_ = unix.SyncFileRange(int(f.Fd()), at, n, unix.SYNC_FILE_RANGE_WRITE) // only saves time: Sync follows at the end
}
