package log

import (
	"bytes"
	"io"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
)

// destination calls before ahead of each write, which fails with its error.
type destination struct {
	before func() error
	mu     sync.Mutex
	text   bytes.Buffer
}

func (d *destination) Write(line []byte) (int, error) {
	if err := d.before(); err != nil {
		return 0, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.text.Write(line)
}

func (d *destination) String() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.text.String()
}

// A destination that blocks delays one caller a little. Each line is then written or counted.
func TestABlockedLogStopsNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		open := make(chan struct{})
		to := &destination{before: func() error { <-open; return nil }}
		l, err := newLogger(Default(), to, new(Recent), io.NopCloser(nil))
		require.NoError(t, err)
		const lines = 100
		begun, long := time.Now(), strings.Repeat("x", queueLimit/50-1)+"\n"
		for range lines {
			_, err := l.queue.Write([]byte(long))
			require.NoError(t, err)
		}
		require.Equal(t, linePatience, time.Since(begun))
		require.True(t, l.Recent.Blocked())
		require.ErrorIs(t, l.Close(), errBlocked)
		registry := prometheus.NewRegistry()
		registry.MustRegister(l.Metric())
		metrics, err := registry.Gather()
		require.NoError(t, err)
		require.EqualValues(t, 50, metrics[0].Metric[0].Counter.GetValue())

		close(open)
		require.NoError(t, l.Sync())
		require.Equal(t, lines-50, strings.Count(to.String(), long))
		require.Equal(t, 1, strings.Count(to.String(), "[dropped=50]"))
	})
}

// A destination that is slow takes only a small part of the callers' time.
func TestASlowLogDelaysLittle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		to := &destination{before: func() error { <-time.After(2 * linePatience); return nil }}
		l, err := newLogger(Default(), to, new(Recent), nil)
		require.NoError(t, err)
		waited := time.Duration(0)
		for range 20 {
			begun := time.Now()
			l.Info("line")
			waited += time.Since(begun)
			require.NoError(t, l.Sync())
		}
		require.Equal(t, linePatience, waited)
		require.Equal(t, 20, strings.Count(to.String(), "[line]"))
	})
}

// While the destination is fast, a line is written before the call returns, so that a crash does not lose it.
func TestALineIsWrittenAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		to := &destination{before: func() error { <-time.After(linePatience / 2); return nil }}
		l, err := newLogger(Default(), to, new(Recent), nil)
		require.NoError(t, err)
		l.Info("last words")
		require.Contains(t, to.String(), "last words")
	})
}

func TestAFullLogDiskIsNamedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var full error = syscall.ENOSPC
		to := &destination{before: func() error { return full }}
		l, err := newLogger(Default(), to, new(Recent), nil)
		require.NoError(t, err)
		var stderr bytes.Buffer
		l.queue.failed = complaint(&stderr, "store.log")
		for range 3 {
			l.Info("lost")
		}
		require.Equal(t, 1, strings.Count(stderr.String(), "store.log"))
		require.Contains(t, stderr.String(), "no space left on device")
		full = nil
		l.Info("kept")
		require.Regexp(t, `(?s)^[^\n]*\[kept\]\n[^\n]*\[WARN\].*\[dropped=3\]\n$`, to.String())
	})
}

func TestALogReportsThatItIsBlocked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		results := make(chan error, 10)
		l, err := newLogger(Default(), &destination{before: func() error { return <-results }}, new(Recent), nil)
		require.NoError(t, err)
		l.Info("hangs")
		require.False(t, l.Recent.Blocked(), "one slow write")
		time.Sleep(blockedAfter)
		require.True(t, l.Recent.Blocked())
		results <- syscall.ENOSPC
		synctest.Wait()
		require.True(t, l.Recent.Blocked(), "until a write succeeds")
		results <- nil
		results <- nil // the notice of the dropped line
		l.Info("passes")
		synctest.Wait()
		require.False(t, l.Recent.Blocked())
	})
}
