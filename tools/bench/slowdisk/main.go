//go:build linux

// Slowdisk runs a command, and delays each of its positioned reads of a file, as a cloud volume would. The
// reads of different threads overlap, and those of the command's children are delayed too.
//
// strace can inject such a delay, but then needs more CPU time than the measured database. Slowdisk uses
// seccomp's notifications: the thread sleeps in the kernel until this program lets its call continue.
package main

import (
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "slowdisk:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) < 2 {
		return fmt.Errorf("usage: %s 1ms COMMAND [ARGUMENT...]", os.Args[0])
	}
	delay, err := time.ParseDuration(args[0])
	if err != nil {
		return err
	}
	runtime.LockOSThread() // only this thread gets the filter, and the command inherits it from here
	listener, err := filterReads()
	if err != nil {
		return fmt.Errorf("cannot install a filter of seccomp: %w", err)
	}
	held := make(chan heldRead, 1<<16)
	go hold(listener, delay, held)
	go release(listener, held)

	cmd := exec.Command(args[1], args[2:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, unix.SIGINT, unix.SIGTERM, unix.SIGQUIT)
	if err := cmd.Start(); err != nil {
		return err
	}
	go func() {
		for s := range signals {
			_ = cmd.Process.Signal(s) // it may have ended
		}
	}()
	return cmd.Wait()
}

// filterReads makes the calling thread's reads wait for an answer on the returned descriptor.
func filterReads() (listener uintptr, _ error) {
	const isCall = unix.BPF_JMP | unix.BPF_JEQ
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the system call
		{Code: isCall, K: unix.SYS_PREAD64, Jt: 3},
		{Code: isCall, K: unix.SYS_PREADV, Jt: 2},
		{Code: isCall, K: unix.SYS_PREADV2, Jt: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return 0, err
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	listener, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER,
		unix.SECCOMP_FILTER_FLAG_NEW_LISTENER, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return 0, errno
	}
	return listener, nil
}

type heldRead struct {
	id  uint64
	due time.Time
}

// hold receives the reads. One that fails here was interrupted, and arrives again.
func hold(listener uintptr, delay time.Duration, held chan<- heldRead) {
	for {
		var notification [10]uint64 // struct seccomp_notif, which begins with the ID
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_RECV,
			uintptr(unsafe.Pointer(&notification)))
		if errno == 0 {
			held <- heldRead{notification[0], time.Now().Add(delay)}
		}
	}
}

// release lets each read continue when it is due. Go's own timers may be a millisecond late.
func release(listener uintptr, held <-chan heldRead) {
	for read := range held {
		for wait := time.Until(read.due); wait > 0; wait = time.Until(read.due) {
			_ = unix.Nanosleep(new(unix.NsecToTimespec(int64(wait))), nil) // a signal only ends it early
		}
		response := struct { // struct seccomp_notif_resp
			id           uint64
			value        int64
			errno, flags uint32
		}{id: read.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
		_, _, _ = unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_SEND,
			uintptr(unsafe.Pointer(&response))) // it fails if the read was interrupted
	}
}
