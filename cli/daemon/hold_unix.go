//go:build unix

package daemon

import (
	"io"
	"os"
	"path/filepath"
	"syscall"

	"github.com/pingcap/errors"
)

// holdFile is the file in a data directory that the process of a service locks until it ends. A store and a
// scheduler may use the same directory.
func holdFile(dir, service string) string { return filepath.Join(dir, service+".lock") }

// Hold locks a service's data directory, and creates it if necessary. The kernel releases the lock when the
// process ends, so the lock also shows which process uses the directory. Errors of the lock are ignored
// unless another process has it, because not every file system supports locks.
func Hold(dir, service string) (io.Closer, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, errors.Annotate(err, "cannot make the data directory")
	}
	f, err := os.OpenFile(holdFile(dir, service), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, errors.Annotate(err, "cannot lock the data directory")
	}
	err = syscall.FcntlFlock(f.Fd(), syscall.F_SETLK, &syscall.Flock_t{Type: syscall.F_WRLCK})
	if err == syscall.EAGAIN || err == syscall.EACCES {
		_ = f.Close() // nothing was written
		return nil, errors.Errorf("process %d uses the data directory %s already", Holder(dir, service), dir)
	}
	return f, nil
}

// Holder returns the id of the process that holds a data directory for a service; 0 if there is none on this
// machine.
func Holder(dir, service string) int {
	f, err := os.Open(holdFile(dir, service))
	if err != nil {
		return 0
	}
	defer func() { _ = f.Close() }() // only asks
	lock := syscall.Flock_t{Type: syscall.F_WRLCK}
	err = syscall.FcntlFlock(f.Fd(), syscall.F_GETLK, &lock)
	if err != nil || lock.Type == syscall.F_UNLCK || lock.Pid <= 0 { // negative: a process of another machine
		return 0
	}
	return int(lock.Pid)
}
