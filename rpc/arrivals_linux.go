//go:build !race

package rpc

import (
	"net"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"
)

// stamper reads from a socket together with the time at which the kernel received the bytes.
type stamper struct {
	Arrivals
	enabled atomic.Bool
	// The arguments of the system call are here, so that a call allocates nothing.
	header  unix.Msghdr
	vector  unix.Iovec
	control struct {
		unix.Cmsghdr
		at unix.Timespec
	}
}

// arrivalsAt returns the arrivals at a connection of newSocket, or nil.
func arrivalsAt(conn net.Conn) *Arrivals {
	s, ok := conn.(*socket)
	if !ok {
		return nil
	}
	st := &stamper{}
	st.enable = func() {
		// After a failure the times stay unknown, which affects only measurements.
		_ = s.raw.Control(func(fd uintptr) {
			st.enabled.Store(unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_TIMESTAMPNS, 1) == nil)
		})
	}
	s.reading.stamper = st
	return &st.Arrivals
}

// receive is rawCall for a read. It records when the bytes have arrived.
func (s *stamper) receive(fd uintptr, b []byte) (int, unix.Errno) {
	s.vector.Base = unsafe.SliceData(b)
	s.vector.SetLen(min(len(b), maxTransfer))
	s.header = unix.Msghdr{Iov: &s.vector, Iovlen: 1, Control: (*byte)(unsafe.Pointer(&s.control))}
	s.header.SetControllen(int(unsafe.Sizeof(s.control)))
	n, errno := uintptr(0), unix.EINTR
	for errno == unix.EINTR {
		n, _, errno = unix.RawSyscall(unix.SYS_RECVMSG, fd, uintptr(unsafe.Pointer(&s.header)), 0)
	}
	s.vector.Base = nil
	if errno != 0 {
		return 0, errno
	}
	at := int64(0)
	if s.header.Controllen != 0 && s.control.Level == unix.SOL_SOCKET && s.control.Type == unix.SCM_TIMESTAMPNS {
		at = s.control.at.Nano()
	}
	s.latest.Store(at)
	return int(n), 0
}
