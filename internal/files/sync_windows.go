package files

import (
	stderrors "errors"
	"os"

	"github.com/pingcap/errors"
	"golang.org/x/sys/windows"
)

// SyncDir makes the names in a directory durable. Some file systems cannot sync directories; there it does
// nothing. os.Open cannot be used, because Windows syncs only what was opened for writing.
func SyncDir(dir string) error {
	name, err := windows.UTF16PtrFromString(dir)
	if err != nil {
		return &os.PathError{Op: "open", Path: dir, Err: err}
	}
	const share = windows.FILE_SHARE_READ | windows.FILE_SHARE_WRITE | windows.FILE_SHARE_DELETE
	d, err := windows.CreateFile(name, windows.GENERIC_READ|windows.GENERIC_WRITE, share, nil,
		windows.OPEN_EXISTING, windows.FILE_FLAG_BACKUP_SEMANTICS, 0)
	if err != nil {
		return &os.PathError{Op: "open", Path: dir, Err: err}
	}
	err = windows.FlushFileBuffers(d)
	for _, unsupported := range []error{
		windows.ERROR_INVALID_FUNCTION, windows.ERROR_NOT_SUPPORTED, windows.ERROR_ACCESS_DENIED,
	} {
		if stderrors.Is(err, unsupported) {
			err = nil
		}
	}
	return errors.Join(err, windows.CloseHandle(d))
}

// IsFull reports whether a write failed because the disk, or the user's quota on it, is full.
func IsFull(err error) bool {
	return stderrors.Is(err, windows.ERROR_DISK_FULL) || stderrors.Is(err, windows.ERROR_HANDLE_DISK_FULL) ||
		stderrors.Is(err, windows.ERROR_DISK_QUOTA_EXCEEDED)
}
