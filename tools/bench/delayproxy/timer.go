//go:build linux

package main

import (
	"os"
	"time"

	"github.com/pingcap/errors"
	"golang.org/x/sys/unix"
)

// timer is a timer of the kernel. Go's own timers round a wait up to whole milliseconds, which would turn a
// delay of 1 ms into up to 2 ms.
type timer struct {
	fd   int
	file *os.File
}

func newTimer() (*timer, error) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return nil, errors.Annotate(err, "create a timer")
	}
	return &timer{fd, os.NewFile(uintptr(fd), "timer")}, nil
}

// sleep panics if the timer fails, because a measurement without its delay would be wrong.
func (t *timer) sleep(d time.Duration) {
	if err := unix.TimerfdSettime(t.fd, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(d))}, nil); err != nil {
		panic(err)
	}
	var expirations [8]byte
	if _, err := t.file.Read(expirations[:]); err != nil {
		panic(err)
	}
}
