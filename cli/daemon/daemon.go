// Package daemon (internal) runs a service until it receives a stop signal or fails. If systemd started the
// process, daemon reports the service's state to systemd (notify.go).
//
// SIGTERM or SIGINT asks for a graceful stop. A second signal, or a stop that takes too long, ends the
// process at once with exit code 1. A fatal error of the service also ends the process, and the service is
// *not* closed first: its disk can no longer be trusted, and recovery is made for the state after a crash.
//
// SIGHUP makes the service read its configuration again and reopen its log file, which an administrator may
// have renamed. Certificates need no signal, because each connection reads them. If the process belongs to a
// terminal and logs to standard error, SIGHUP means that the terminal was closed, and the process stops
// gracefully.
package daemon

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pingcap/errors"
	"go.uber.org/zap"
)

// Service is a running service.
type Service interface {
	// Fatal delivers the error that ends the service.
	Fatal() <-chan error
	// Stuck returns an error if a part of the service has worked on one task for longer than limit.
	Stuck(limit time.Duration) error
	// Close stops the service gracefully.
	Close()
}

// exitTime is enough for the process to end after CloseLimit. systemd would kill it if the unit's
// TimeoutStopSec did not fit the configuration.
const exitTime = 5 * time.Second

// Daemon is one run of a service.
type Daemon struct {
	// Name is the service's name in the log.
	Name   string
	Logger *zap.Logger
	// CloseLimit is the maximum duration of Close.
	CloseLimit time.Duration
	// Reopen reopens the log file at SIGHUP; nil if the log goes to standard error.
	Reopen func() error
	// Reload reads the configuration again at SIGHUP. It gets nil while the service starts.
	Reload func(Service) error
	// Watch, if not nil, runs beside the service until its context ends. Its error ends the service.
	Watch func(context.Context) error
	// NextStart, if not nil, runs beside the service too.
	NextStart *NextStart

	// signals, hangups, exit and ofTerminal replace the operating system in tests.
	signals, hangups chan os.Signal
	exit             func(code int)
	ofTerminal       func() bool

	running atomic.Pointer[Service] // nil until the service has started
}

// Run starts a service and returns after it has stopped. The result is nil after a graceful stop, else the
// reason why the service did not start or did not continue. The first signal ends the context of start, so
// that a start that waits for other processes can be cancelled.
func (d *Daemon) Run(start func(ctx context.Context) (Service, error)) error {
	if d.ofTerminal == nil {
		d.ofTerminal = ofTerminal
	}
	if d.signals == nil {
		defer d.listen()()
	}
	if d.exit == nil {
		d.exit = os.Exit
	}
	running, stop := context.WithCancel(context.Background())
	var beside sync.WaitGroup
	defer beside.Wait()
	defer stop()
	beside.Go(func() { d.handleHangups(running) })

	service, err := d.start(start)
	if service == nil || err != nil {
		return err
	}
	d.running.Store(&service)
	d.notify(ready)
	beside.Go(func() { d.feedWatchdog(running, service) })
	if d.NextStart != nil {
		beside.Go(func() { d.NextStart.watch(running, service, d.Logger) })
	}
	watched := make(chan error, 1)
	if d.Watch != nil {
		beside.Go(func() { watched <- d.Watch(running) })
	}
	select {
	case err = <-service.Fatal():
	case err = <-watched:
	case s := <-d.signals:
		d.Logger.Info("stopping; a second signal ends at once", zap.Stringer("signal", s))
		return d.stop(service)
	}
	d.Logger.Error("the "+d.Name+" cannot go on", zap.Error(err))
	return errors.Annotatef(err, "the %s cannot go on", d.Name)
}

// listen subscribes to the signals.
func (d *Daemon) listen() (stop func()) {
	d.signals, d.hangups = make(chan os.Signal, 2), make(chan os.Signal, 1)
	signal.Notify(d.signals, syscall.SIGTERM, syscall.SIGINT)
	// Otherwise the Go runtime ends the process when the reader of standard error has gone. This stays in effect
	// for the last lines, after Run.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	if d.Reopen == nil && d.ofTerminal() {
		signal.Notify(d.signals, syscall.SIGHUP)
	} else {
		signal.Notify(d.hangups, syscall.SIGHUP)
	}
	return func() {
		signal.Stop(d.signals)
		signal.Stop(d.hangups)
	}
}

// ofTerminal reports whether the process must end with its terminal. Processes of a service manager have no
// terminal, and nohup makes its process ignore the signal.
func ofTerminal() bool {
	tty, err := os.Open("/dev/tty")
	if err != nil {
		return false
	}
	_ = tty.Close() // nothing was written
	return !signal.Ignored(syscall.SIGHUP)
}

// handleHangups reopens the log file and reads the configuration again at each SIGHUP, until ctx ends.
func (d *Daemon) handleHangups(ctx context.Context) {
	for {
		select {
		case <-d.hangups:
		case <-ctx.Done():
			return
		}
		if d.Reopen != nil {
			if err := d.Reopen(); err != nil {
				d.Logger.Warn("the log file was not reopened", zap.Error(err))
			} else {
				d.Logger.Info("the log file is reopened")
			}
		}
		if d.Reload == nil {
			continue
		}
		var service Service
		if running := d.running.Load(); running != nil {
			service = *running
		}
		if err := d.Reload(service); err != nil {
			d.Logger.Warn("the configuration stays as it was", zap.Error(err))
			continue
		}
		d.Logger.Info("the configuration was read again")
	}
}

// start returns nil if a signal came before the service was ready.
func (d *Daemon) start(start func(ctx context.Context) (Service, error)) (Service, error) {
	type outcome struct {
		service Service
		err     error
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	started := make(chan outcome, 1)
	go func() {
		s, err := start(ctx)
		started <- outcome{s, err}
	}()
	var o outcome
	select {
	case o = <-started:
		return o.service, errors.Annotatef(advise(o.err), "the %s cannot start", d.Name)
	case s := <-d.signals:
		d.Logger.Info("stopping before the start was over; a second signal ends at once", zap.Stringer("signal", s))
		cancel()
	}
	select {
	case o = <-started:
	case <-d.signals:
		d.exit(1)
		return nil, nil
	}
	if o.err == nil {
		return nil, d.stop(o.service)
	}
	return nil, nil
}

func (d *Daemon) stop(service Service) error {
	d.notify(stopping)
	d.notify(fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d", (d.CloseLimit + exitTime).Microseconds()))
	closed := make(chan struct{})
	go func() {
		defer close(closed)
		service.Close()
	}()
	limit := time.NewTimer(d.CloseLimit)
	defer limit.Stop()
	select {
	case <-closed:
		d.Logger.Info("stopped")
		return nil
	case <-d.signals:
		d.Logger.Warn("a second signal: ending at once")
		d.exit(1)
		return nil
	case <-limit.C:
		return errors.Errorf("the %s did not stop within %v", d.Name, d.CloseLimit)
	}
}
