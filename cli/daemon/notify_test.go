package daemon

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"runtime/debug"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/pingcap/errors"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
)

// systemdSocket replaces systemd: next returns the next message, or fails the test.
func systemdSocket(t *testing.T) (next func() string) {
	t.Helper()
	// A socket's name is limited to about a hundred bytes; the path of a test directory may be longer.
	dir, err := os.MkdirTemp("", "sd")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	name := filepath.Join(dir, "notify")
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: name, Net: "unixgram"})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, conn.Close()) })
	t.Setenv("NOTIFY_SOCKET", name)
	return func() string {
		t.Helper()
		buf := make([]byte, 256)
		require.NoError(t, conn.SetReadDeadline(time.Now().Add(30*time.Second)))
		n, err := conn.Read(buf)
		require.NoError(t, err)
		return string(buf[:n])
	}
}

func TestSystemdIsTold(t *testing.T) {
	next := systemdSocket(t)
	s, d := newService(), &Daemon{}
	starting, proceed := make(chan struct{}), make(chan struct{})
	outcome, _ := run(t, d, func(context.Context) (Service, error) {
		close(starting)
		<-proceed
		return s, nil
	})
	<-starting
	close(proceed)
	require.Equal(t, "READY=1", next(), "and not before the service stood")
	d.signals <- syscall.SIGTERM
	require.Equal(t, "STOPPING=1", next())
	require.Equal(t, "EXTEND_TIMEOUT_USEC=65000000", next(), "the unit's timeout may be shorter than the configuration's")
	<-s.closing
	close(s.release)
	require.NoError(t, <-outcome)
}

func TestAFailedStartIsNotReady(t *testing.T) {
	next := systemdSocket(t)
	outcome, _ := run(t, &Daemon{}, func(context.Context) (Service, error) { return nil, errors.New("address in use") })
	require.Error(t, <-outcome)
	s, d := newService(), &Daemon{}
	outcome, _ = run(t, d, func(context.Context) (Service, error) { return s, nil })
	require.Equal(t, "READY=1", next(), "the second one's; nothing came from the first")
	s.fatal <- errors.New("disk")
	require.Error(t, <-outcome)
}

// moody is a service that is stuck after wellFor checks. It does not wait for the test to say so, because
// further messages could fill the socket's queue, which blocks their sender.
type moody struct {
	*service
	asked atomic.Int64
}

const wellFor = 3

func (m *moody) Stuck(limit time.Duration) error {
	asked := m.asked.Add(1)
	if limit != 20*time.Millisecond {
		return errors.Errorf("asked about %v", limit)
	}
	if asked > wellFor {
		return errors.New("the log writer hangs")
	}
	return nil
}

func TestTheWatchdogIsFedWhileNothingIsStuck(t *testing.T) {
	next := systemdSocket(t)
	t.Setenv("WATCHDOG_USEC", "20000")
	t.Setenv("WATCHDOG_PID", strconv.Itoa(os.Getpid()))
	s, d := &moody{service: newService()}, &Daemon{}
	outcome, _ := run(t, d, func(context.Context) (Service, error) { return s, nil })
	require.Equal(t, "READY=1", next())
	for range wellFor {
		require.Equal(t, "WATCHDOG=1", next())
	}
	require.Eventually(t, func() bool { return s.asked.Load() > wellFor+5 }, time.Minute, time.Millisecond)
	d.signals <- syscall.SIGTERM
	require.Equal(t, "STOPPING=1", next(), "fed once for each time that nothing was stuck")
	close(s.release)
	require.NoError(t, <-outcome)
}

func TestHangupReopensTheLog(t *testing.T) {
	reopened := make(chan struct{})
	s, d := newService(), &Daemon{hangups: make(chan os.Signal, 1), Reopen: func() error {
		reopened <- struct{}{}
		return errors.New("gone")
	}}
	close(s.release)
	outcome, _ := run(t, d, func(context.Context) (Service, error) { return s, nil })
	for range 2 { // it continues to handle signals after a failure
		d.hangups <- syscall.SIGHUP
		<-reopened
	}
	select {
	case <-s.closing:
		t.Fatal("a hangup stopped a service that has a log file")
	default:
	}
	d.signals <- syscall.SIGTERM
	require.NoError(t, <-outcome)
}

// TestRealHangups sends SIGHUP to this process. The signal ends the service only if it belongs to a terminal
// and logs there.
func TestRealHangups(t *testing.T) {
	for name, tc := range map[string]struct {
		file, terminal, ends bool
	}{
		"a service with a log file":             {file: true},
		"a service that logs to standard error": {},
		"a terminal and a log file":             {file: true, terminal: true},
		"a terminal":                            {terminal: true, ends: true},
	} {
		t.Run(name, func(t *testing.T) {
			s, outcome := newService(), make(chan error, 1)
			close(s.release)
			reopened, reloaded := make(chan struct{}, 1), make(chan Service, 1)
			d := &Daemon{
				Name: "store", Logger: zap.NewNop(), CloseLimit: time.Minute,
				Reload:     func(s Service) error { reloaded <- s; return nil },
				ofTerminal: func() bool { return tc.terminal },
			}
			if tc.file {
				d.Reopen = func() error { reopened <- struct{}{}; return nil }
			}
			go func() {
				outcome <- d.Run(func(context.Context) (Service, error) { return s, nil })
			}()
			require.Eventually(t, func() bool { return d.running.Load() != nil }, time.Minute, time.Millisecond)
			require.NoError(t, syscall.Kill(os.Getpid(), syscall.SIGHUP))
			if tc.ends {
				require.NoError(t, <-outcome)
				return
			}
			require.Equal(t, Service(s), <-reloaded)
			require.Len(t, reopened, map[bool]int{true: 1}[tc.file])
			s.fatal <- errors.New("enough")
			require.ErrorContains(t, <-outcome, "enough")
		})
	}
}

func TestLimitMemory(t *testing.T) {
	before := debug.SetMemoryLimit(-1)
	t.Cleanup(func() { debug.SetMemoryLimit(before) })
	t.Setenv(memoryVariable, "")
	LimitMemory(0, zap.NewNop())
	require.Equal(t, before, debug.SetMemoryLimit(-1))
	LimitMemory(5<<30, zap.NewNop())
	require.EqualValues(t, 5<<30, debug.SetMemoryLimit(-1))
	t.Setenv(memoryVariable, "5GiB")
	LimitMemory(7<<30, zap.NewNop())
	require.EqualValues(t, 5<<30, debug.SetMemoryLimit(-1), "the environment goes before")
}
