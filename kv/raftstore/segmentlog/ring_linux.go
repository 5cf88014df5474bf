package segmentlog

import (
	"cmp"
	"os"
	"runtime"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"github.com/pingcap/errors"
	"golang.org/x/sys/unix"
)

// ring is an io_uring that makes a batch durable and notes this, in one system call that does not block.
//
// The obvious way needs three blocking calls: write, fdatasync, and the note's write. For each of them Go's
// scheduler wakes its monitor thread and hands the processor to another thread, which takes a quarter of a
// store's CPU time under small writes. Here a thread of the kernel performs the steps, and the goroutine
// waits in the runtime's poller, as for a socket. Libraries for io_uring wait in blocking calls of their own.
//
// Three rules keep this safe:
//
//   - Both writes are sqeAsync. Otherwise the kernel begins them in the submitting call, where they can wait
//     for the file system's journal. The garbage collector waits for that call, and the process freezes.
//   - The batch is written with RWF_DSYNC. A separate fsync that fails does not cancel the request linked to
//     it, so the note would claim that lost data is durable.
//   - The batch is written through the page cache. A direct write is completed by the submitting thread,
//     which may by then wait for another file, such as a table of the data engine.
type ring struct {
	fd     uintptr
	file   *os.File // fd, in the runtime's poller
	poller syscall.RawConn
	mapped [][]byte

	// The kernel shares these queues of submissions and completions.
	sqHead, sqTail, cqHead, cqTail *uint32
	sq                             []sqe
	cq                             []cqe

	// awaited is the value of cqTail at which all requests are complete. complete is the method value of
	// isComplete, which is allocated once.
	awaited  uint32
	complete func(uintptr) bool
	// note is on the heap, because a stack may move while the kernel reads it.
	note noteBytes
}

// The constants and structures of linux/io_uring.h that a ring needs.
const (
	opNop, opWrite    = 0, 23
	sqeLink, sqeAsync = 1 << 2, 1 << 4
	offsetSQEs        = 0x10000000
	// setupCoopTaskrun lets the kernel release a finished request without interrupting the submitting thread.
	setupCoopTaskrun = 1 << 8
	// featureLinux63 is IORING_FEAT_REG_REG_RING. It only marks the oldest kernel that the log trusts.
	featureLinux63 = 1 << 13
)

type ringParams struct {
	sqEntries, cqEntries, flags, _, _, features uint32
	_                                           [4]uint32
	sqHead, sqTail, _, _, _, _, sqArray         uint32
	_                                           [3]uint32
	cqHead, cqTail, _, _, _, cqes               uint32
	_                                           [4]uint32
}

type sqe struct {
	op, flags       uint8
	_               uint16
	fd              int32
	offset, address uint64
	length, rwFlags uint32
	id              uint64
	_               [3]uint64
}

type cqe struct {
	id     uint64
	result int32 // the number of bytes, or a negated errno
	_      uint32
}

// ringRequests is the number of requests of one batch: its write and the note's.
const ringRequests = 2

// openRing returns a ring, or the reason why this system has none.
func openRing() (durableWriter, error) {
	p := ringParams{flags: setupCoopTaskrun}
	fd, _, errno := unix.Syscall(unix.SYS_IO_URING_SETUP, ringRequests, uintptr(unsafe.Pointer(&p)), 0)
	if errno != 0 {
		return nil, os.NewSyscallError("io_uring_setup", errno)
	}
	err := unix.SetNonblock(int(fd), true) // makes NewFile add it to the poller
	r := &ring{fd: fd, file: os.NewFile(fd, "io_uring")}
	if err = cmp.Or(err, r.prepare(&p)); err != nil {
		_ = r.close() // nothing was written
		return nil, err
	}
	return r, nil
}

// prepare maps the queues, and tests the ring.
func (r *ring) prepare(p *ringParams) (err error) {
	if p.features&featureLinux63 == 0 {
		return errors.New("the kernel is older than Linux 6.3")
	}
	queues, err := r.mmap(0, max(p.sqArray+4*p.sqEntries, p.cqes+p.cqEntries*uint32(unsafe.Sizeof(cqe{}))))
	if err != nil {
		return err
	}
	entries, err := r.mmap(offsetSQEs, p.sqEntries*uint32(unsafe.Sizeof(sqe{})))
	if err != nil {
		return err
	}
	word := func(at uint32) *uint32 { return (*uint32)(unsafe.Pointer(&queues[at])) }
	r.sqHead, r.sqTail, r.cqHead, r.cqTail = word(p.sqHead), word(p.sqTail), word(p.cqHead), word(p.cqTail)
	r.sq = unsafe.Slice((*sqe)(unsafe.Pointer(&entries[0])), p.sqEntries)
	r.cq = unsafe.Slice((*cqe)(unsafe.Pointer(&queues[p.cqes])), p.cqEntries)
	for i := range p.sqEntries {
		*word(p.sqArray + 4*i) = i
	}
	r.complete = r.isComplete
	if r.poller, err = r.file.SyscallConn(); err != nil {
		return errors.Trace(err)
	}
	if err := r.file.SetDeadline(time.Time{}); err != nil { // fails for a file that is not in the poller
		return errors.Trace(err)
	}
	nop := sqe{op: opNop, flags: sqeAsync}
	results, err := r.run(nop, nop)
	if failed := min(results[0], results[1]); err == nil && failed < 0 {
		return os.NewSyscallError("io_uring_enter", syscall.Errno(-failed))
	}
	return err
}

func (r *ring) mmap(offset int64, size uint32) ([]byte, error) {
	b, err := unix.Mmap(int(r.fd), offset, int(size), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_POPULATE)
	if err == nil {
		r.mapped = append(r.mapped, b)
	}
	return b, os.NewSyscallError("mmap", err)
}

// writeDurably implements durableWriter.
func (r *ring) writeDurably(segment File, b []byte, at int64, note File, content noteBytes) (done bool, err error) {
	noteFile, ok := note.(osFile)
	if !ok {
		return false, nil
	}
	r.note = content
	switch f := segment.(type) {
	case osFile:
		return r.write(f, b, at, noteFile)
	case *directFile:
		buf := directBuffers.Get().(*[directPiece]byte)
		defer directBuffers.Put(buf)
		// Whole pages: a direct write has removed the first one from the cache, and the kernel would read it.
		_, err = f.writePiece(buf[:], b, at, func(pages []byte, at int64) (_ int, err error) {
			done, err = r.write(f.osFile, pages, at, noteFile)
			return len(pages), err
		})
	}
	return done, err
}

func (r *ring) write(segment osFile, b []byte, at int64, note osFile) (done bool, err error) {
	request := func(f osFile, b []byte, at int64, rwFlags uint32) sqe {
		return sqe{
			op: opWrite, flags: sqeAsync, fd: int32(f.Fd()), offset: uint64(at), rwFlags: rwFlags,
			address: uint64(uintptr(unsafe.Pointer(&b[0]))), length: uint32(len(b)),
		}
	}
	var pinner runtime.Pinner
	pinner.Pin(&b[0])
	defer pinner.Unpin()
	results, err := r.run(request(segment, b, at, unix.RWF_DSYNC), request(note, r.note[:], 0, 0))
	if err != nil {
		return false, err
	}
	if errno := syscall.Errno(-results[0]); results[0] < 0 && !repeatable(errno) {
		return false, os.NewSyscallError("io_uring write", errno)
	}
	return int(results[0]) == len(b) && int(results[1]) == len(r.note), nil
}

// repeatable reports whether a write that ended with errno may be done again. The kernel cancels a request if
// it cannot start a thread for it, or if the submitting thread exits. On a full disk, the ordinary write
// makes room; it writes every page again that was not durable, so its sync cannot hide a loss. Any other
// error is final, because it may be that of the sync.
func repeatable(errno syscall.Errno) bool {
	return errno == unix.ECANCELED || errno == unix.EINTR || errno == unix.EAGAIN ||
		errno == unix.ENOSPC || errno == unix.EDQUOT
}

// run performs the first request and, if that succeeds completely, the second. It returns their results.
func (r *ring) run(first, second sqe) (results [ringRequests]int32, err error) {
	first.flags, second.id = first.flags|sqeLink, 1
	tail, size := *r.sqTail, uint32(len(r.sq))
	r.sq[tail%size], r.sq[(tail+1)%size] = first, second
	atomic.StoreUint32(r.sqTail, tail+ringRequests)
	_, _, errno := unix.RawSyscall6(unix.SYS_IO_URING_ENTER, r.fd, ringRequests, 0, 0, 0, 0)

	// Each request that the kernel has taken gets a completion. The others fail like the call, or are cancelled.
	taken := atomic.LoadUint32(r.sqHead) - tail
	atomic.StoreUint32(r.sqTail, tail+taken)
	head := *r.cqHead
	r.awaited = head + taken
	if err := r.poller.Read(r.complete); err != nil {
		return results, errors.Annotate(err, "wait for io_uring")
	}
	for i := range results {
		results[i] = -int32(cmp.Or(errno, unix.ECANCELED))
	}
	for ; head != r.awaited; head++ {
		c := &r.cq[head%uint32(len(r.cq))]
		results[c.id] = c.result
	}
	atomic.StoreUint32(r.cqHead, head)
	return results, nil
}

func (r *ring) isComplete(uintptr) bool { return atomic.LoadUint32(r.cqTail) == r.awaited }

func (r *ring) close() error {
	for _, b := range r.mapped {
		_ = unix.Munmap(b) // fails only for memory that is not mapped
	}
	r.mapped = nil
	return r.file.Close()
}
