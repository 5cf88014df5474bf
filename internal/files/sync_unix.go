//go:build !windows

package files

import (
	stderrors "errors"
	"os"
	"syscall"

	"github.com/pingcap/errors"
)

// SyncDir makes the names in a directory durable. Some network file systems cannot sync directories; there it
// does nothing.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	err = d.Sync()
	if stderrors.Is(err, syscall.EINVAL) || stderrors.Is(err, stderrors.ErrUnsupported) {
		err = nil
	}
	return errors.Join(err, d.Close())
}

// IsFull reports whether a write failed because the disk, or the user's quota on it, is full.
func IsFull(err error) bool {
	return stderrors.Is(err, syscall.ENOSPC) || stderrors.Is(err, syscall.EDQUOT)
}
