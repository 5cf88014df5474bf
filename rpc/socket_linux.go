//go:build !race

package rpc

import (
	stderrors "errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"unsafe"

	"google.golang.org/grpc/mem"
)

// socket is a TCP connection whose system calls bypass Go's scheduler.
//
// Package net announces each read and write to the scheduler as a call that may block. In a
// process that was idle a moment ago, this wakes the runtime's monitor thread, which then polls every 20 µs.
// A store that answers thousands of small messages a second spends a tenth of its CPU time on this. But a
// socket never blocks: the call fails with EAGAIN, and the goroutine waits in the runtime's poller, here as
// in package net. Deadlines and Close work as usual.
//
// The race detector learns from package net that a read follows a write, so builds with it use that package.
type socket struct {
	*net.TCPConn
	raw              syscall.RawConn
	reading, writing transfer
}

// transfer is the read or the write in progress. It is reused, so that a call allocates nothing.
type transfer struct {
	mu sync.Mutex
	// try is the function for RawConn. It returns false if it must be called again when the socket is ready.
	try func(fd uintptr) bool
	buf []byte
	// pool, if not nil, lends buf with this size to each attempt of a read. lent is kept if data has arrived.
	pool mem.BufferPool
	size int
	lent *[]byte

	n     int
	errno syscall.Errno
}

// maxTransfer is the largest number of bytes in one system call. The garbage collector waits for such a call.
const maxTransfer = 256 << 10

// plainReadBuffer is the size of grpc's reads without TLS. Only a read in progress has such a buffer.
const plainReadBuffer = maxTransfer

// newSocket returns a connection that replaces conn.
func newSocket(conn net.Conn) net.Conn {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return conn
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return conn
	}
	s := &socket{TCPConn: tcp, raw: raw}
	s.reading.try, s.writing.try = s.reading.read, s.writing.write
	return s
}

// Read implements net.Conn.
func (s *socket) Read(b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	t := &s.reading
	t.mu.Lock()
	defer t.mu.Unlock()
	t.buf = b
	return s.read()
}

// ReadOnReady implements readyReader.
func (s *socket) ReadOnReady(size int, pool mem.BufferPool) (*[]byte, int, error) {
	t := &s.reading
	t.mu.Lock()
	defer t.mu.Unlock()
	t.pool, t.size = pool, size
	n, err := s.read()
	lent := t.lent
	t.pool, t.lent = nil, nil
	return lent, n, err
}

func (s *socket) read() (int, error) {
	n, err := s.end("read", &s.reading, s.raw.Read(s.reading.try))
	if n == 0 && err == nil {
		return 0, io.EOF
	}
	return n, err
}

// Write implements net.Conn.
func (s *socket) Write(b []byte) (int, error) {
	t := &s.writing
	t.mu.Lock()
	defer t.mu.Unlock()
	t.buf = b
	return s.end("write", t, s.raw.Write(t.try))
}

// end resets a transfer, and returns its result with the errors of package net. waited is RawConn's error.
func (s *socket) end(op string, t *transfer, waited error) (int, error) {
	n, errno := t.n, t.errno
	t.buf, t.n, t.errno = nil, 0, 0
	var cause error
	switch {
	case waited != nil:
		cause = stderrors.Unwrap(waited)
	case errno != 0:
		cause = os.NewSyscallError(op, errno)
	default:
		return n, nil
	}
	return n, &net.OpError{Op: op, Net: "tcp", Source: s.LocalAddr(), Addr: s.RemoteAddr(), Err: cause}
}

func (t *transfer) read(fd uintptr) bool {
	if t.pool != nil {
		t.lent = t.pool.Get(t.size)
		t.buf = *t.lent
	}
	t.n, t.errno = rawCall(syscall.SYS_READ, fd, t.buf)
	if t.pool != nil && t.n == 0 {
		t.pool.Put(t.lent)
		t.lent, t.buf = nil, nil
	}
	return t.errno != syscall.EAGAIN
}

func (t *transfer) write(fd uintptr) bool {
	for t.errno = 0; t.n < len(t.buf) && t.errno == 0; {
		var n int
		n, t.errno = rawCall(syscall.SYS_WRITE, fd, t.buf[t.n:])
		t.n += n
	}
	return t.errno != syscall.EAGAIN
}

// rawCall reads or writes the beginning of b, and returns the number of bytes.
func rawCall(call, fd uintptr, b []byte) (int, syscall.Errno) {
	for {
		n, _, errno := syscall.RawSyscall(call, fd, uintptr(unsafe.Pointer(unsafe.SliceData(b))),
			uintptr(min(len(b), maxTransfer)))
		if errno == 0 {
			return int(n), 0
		}
		if errno != syscall.EINTR {
			return 0, errno
		}
	}
}
