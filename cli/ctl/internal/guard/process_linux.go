package guard

import (
	"encoding/gob"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/pingcap/errors"
	"golang.org/x/sys/unix"
)

var forwarded = []os.Signal{unix.SIGINT, unix.SIGTERM, unix.SIGHUP, unix.SIGQUIT, unix.SIGUSR1, unix.SIGUSR2}

// The holder and its guard share a socket. The holder sends a request and then orders, and the guard sends
// one answer.

type request struct {
	Args    []string
	TTL     time.Duration
	Renewed time.Time
	// Group is the holder's process group.
	Group int
}

type answer struct {
	Result
	// Error is set if the command has not started.
	Error string
}

// rebase returns a moment of the same age whose monotonic and wall clock readings agree. Only the wall clock
// reading reaches another process, so both the sender and the receiver rebase a moment.
func rebase(moment time.Time) time.Time { return time.Now().Add(-max(Age(moment), 0)) }

// run is the holder's side.
func run(j *Job, renewed time.Time, orders <-chan order) (Result, error) {
	defer preventStops()()
	// If somebody kills the guard, this process adopts the command's processes. It may have had children
	// before.
	if err := adoptOrphans(true); err != nil {
		return Result{}, err
	}
	defer func() { _ = adoptOrphans(false) }() // it has just worked
	unrelated := descendants(nil)
	guard, socket, err := startGuard(j)
	if err != nil {
		return Result{}, errors.Annotate(err, "the guard of the command cannot start")
	}
	defer socket.Close()
	go func() { // it ends when Run closes orders; the answer shows whether the guard has died
		out := gob.NewEncoder(socket)
		_ = out.Encode(request{Args: j.Args, TTL: j.TTL, Renewed: rebase(renewed), Group: unix.Getpgrp()})
		for o := range orders {
			o.Renewed = rebase(o.Renewed)
			_ = out.Encode(o)
		}
	}()
	var a answer
	if err := gob.NewDecoder(socket).Decode(&a); err != nil {
		killDescendants(unrelated)
		return Result{}, errors.Errorf("the guard of the command has died (%v), and the command was killed", guard.Wait())
	}
	_ = guard.Wait() // the answer has its result
	if a.Error != "" {
		return Result{}, errors.New(a.Error)
	}
	return a.Result, nil
}

// startGuard gives the guard its own process group, so that it survives a SIGKILL for the holder's group.
func startGuard(j *Job) (guard *exec.Cmd, socket *os.File, err error) {
	ends, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, nil, err
	}
	// The guard inherits its end under the same number. ExtraFiles would replace a descriptor 3 that the user
	// has opened for the command.
	defer unix.Close(ends[1])
	unix.CloseOnExec(ends[0])
	socket = os.NewFile(uintptr(ends[0]), "guard")
	// An upgrade may have replaced the program's file, but not the target of this link.
	guard = exec.Command("/proc/self/exe", slices.Concat(j.Serve, []string{strconv.Itoa(ends[1])})...)
	guard.Args[0], guard.Env, guard.SysProcAttr = os.Args[0], j.Env, &syscall.SysProcAttr{Setpgid: true}
	guard.Stdin, guard.Stdout, guard.Stderr = j.Stdin, j.Stdout, j.Stderr
	if err := guard.Start(); err != nil {
		_ = socket.Close() // nothing was written
		return nil, nil, err
	}
	return guard, socket, nil
}

// Serve is the guard's side. Its argument is the number of the socket's descriptor.
func Serve(descriptor string) error {
	fd, err := strconv.Atoi(descriptor)
	if err != nil || fd <= unix.Stderr {
		return errors.New("only `shoal ctl lock` starts this command")
	}
	unix.CloseOnExec(fd)
	socket := os.NewFile(uintptr(fd), "holder")
	catchSignals() // a service manager signals all processes, and the guard must be the last to end
	in := gob.NewDecoder(socket)
	var q request
	if err := in.Decode(&q); err != nil {
		return errors.Annotate(err, "only `shoal ctl lock` starts this command")
	}
	var a answer
	if a.Result, err = supervise(&q, in); err != nil {
		a.Error = err.Error()
	}
	_ = gob.NewEncoder(socket).Encode(a) // the holder may have died
	return nil
}

func supervise(q *request, in *gob.Decoder) (Result, error) {
	w := watchdog{ttl: q.TTL, renewed: rebase(q.Renewed)}
	t, err := startTree(q.Args, q.Group)
	if err != nil {
		return Result{}, err
	}
	w.signal = t.signal
	orders, ended := make(chan order), make(chan Result, 1)
	go func() { ended <- t.wait() }()
	go func() { // it ends with the process
		defer close(orders)
		for {
			var o order
			if in.Decode(&o) != nil {
				return
			}
			o.Renewed = rebase(o.Renewed)
			orders <- o
		}
	}()
	return w.run(orders, ended), nil
}
