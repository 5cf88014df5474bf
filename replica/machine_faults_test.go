package replica_test

import (
	"context"
	"errors"
	"io"
	"runtime"
	"runtime/debug"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/replica"
)

func TestPanicEndsTheReplica(t *testing.T) {
	for name, fault := range map[string]func(){"panic": func() { panic("a fault") }, "Goexit": runtime.Goexit} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t)
				r.config.ElectionTimeout, r.config.HangTimeout = 300*time.Millisecond, time.Second
				all := r.found("a:1", "b:1", "c:1")
				r.lead(all[0])
				all[0].on(func(string) error { fault(); return nil })
				_, _ = all[0].Group.Apply(r.ctx, []byte("fatal")) // it succeeds only if another host leads by now
				<-all[0].Done()
				_, err := all[0].Read(r.ctx, replica.Stale, func() { t.Error("the state is not whole") })
				require.ErrorIs(t, err, replica.ErrStopped)
				require.ErrorContains(t, err, "panics")
				r.apply(all[1], "next")
				r.expect(all[2], "fatal", "next")
				require.NoError(t, all[0].Close())
			})
		})
	}
}

// The readers never pause, so this test needs real time.
func TestReadersApplyNothing(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	m := r.found("a:1")[0]
	m.on(func(string) error {
		assert.NotContains(t, string(debug.Stack()), "(*Group).Read")
		return nil
	})
	writing, stop := context.WithCancel(r.ctx)
	var readers sync.WaitGroup
	for _, level := range []replica.Consistency{replica.Linearizable, replica.Leased, replica.Stale} {
		readers.Go(func() {
			for writing.Err() == nil {
				_, _ = m.Read(writing, level, nil)
			}
		})
	}
	for range 100 {
		r.apply(m, "x")
	}
	stop()
	readers.Wait()
}

func TestCallsEndWithTheirContext(t *testing.T) {
	for _, call := range []string{"x", "Snapshot"} {
		t.Run(call, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t)
				m := r.found("a:1")[0]
				r.apply(m, "first")
				entered, release := m.block(call)
				defer release()
				ctx, cancel := context.WithCancel(r.ctx)
				go func() { <-entered; cancel() }()
				_, err := m.Group.Snapshot(ctx, replica.Stale, io.Discard)
				if call == "x" {
					_, err = m.Group.Apply(ctx, []byte(call))
				}
				require.ErrorIs(t, err, context.Canceled)
				for _, level := range []replica.Consistency{replica.Linearizable, replica.Leased, replica.Stale} {
					_, err := m.Read(r.soon(), level, nil)
					require.ErrorIs(t, err, context.DeadlineExceeded)
				}
			})
		})
	}
}

func TestCallerMayReuseItsBuffer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		m, want, buffer := r.found("a:1")[0], []string{"first"}, []byte(nil)
		r.apply(m, "first")
		for i := range 1000 {
			buffer = strconv.AppendInt(buffer[:0], int64(i), 10)
			want = append(want, string(buffer))
			m.Go(r.ctx, buffer, func(_ replica.Result, err error) { assert.NoError(t, err) })
		}
		r.apply(m, "last")
		r.expect(m, append(want, "last")...)
	})
}

// Not only Apply can hang.
func TestEveryHangEndsTheLeadership(t *testing.T) {
	for _, call := range []string{"Snapshot", "view"} {
		t.Run(call, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t)
				r.config.HangTimeout = 200 * time.Millisecond
				all := r.found("a:1", "b:1")
				m := all[0]
				r.lead(m)
				entered, release := m.block(call)
				var caller sync.WaitGroup
				defer caller.Wait()
				defer release()
				caller.Go(func() {
					_, _ = m.Read(r.ctx, replica.Stale, func() { _ = m.before("view") })
					_, _ = m.Group.Snapshot(r.ctx, replica.Stale, io.Discard)
				})
				<-entered
				r.until("the other host leads", func() bool { return m.Status().Leader.Addr == "b:1" })
			})
		})
	}
}

func TestCloseEndsASnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.config.SnapshotBytes = 1
		m, writing := r.found("a:1")[0], make(chan struct{})
		begun := sync.OnceFunc(func() { close(writing) })
		m.on(func(call string) error {
			if call != "write" {
				return nil
			}
			begun()
			return errors.New("there is more")
		})
		r.apply(m, "x")
		<-writing
		require.NoError(t, m.Close())
	})
}

func TestSnapshotEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		m := r.found("a:1")[0]
		ctx, cancel := context.WithCancel(r.ctx)
		defer cancel()
		m.on(func(call string) error {
			if call == "write" {
				cancel()
			}
			return nil
		})
		_, err := m.Group.Snapshot(ctx, replica.Stale, io.Discard)
		require.ErrorIs(t, err, context.Canceled)
	})
}

func TestLastingErrorsReturnAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		all := r.found("a:1", "b:1")
		for want, members := range map[string][]replica.Member{
			"never was a member": {{Addr: "x:1", Role: replica.Gone}},
			"without a voter":    {{Addr: "a:1", Role: replica.Gone}, {Addr: "b:1", Role: replica.Learner}},
			"cannot be both":     {{Addr: "a:1", Role: replica.Gone}, {Addr: "a:1"}},
			"Role(7)":            {{Addr: "a:1", Role: 7}},
			"no address":         {{}},
		} {
			for _, m := range all {
				_, err := m.Change(r.ctx, 0, members...)
				require.ErrorContains(t, err, want)
			}
		}
		require.Len(t, all[0].Status().Members, 2)
		for range 2 { // a change can be repeated
			r.change(all[0], replica.Member{Addr: "b:1", Role: replica.Gone})
		}
		r.until("the host learns of its removal", func() bool { return all[1].Removed() })
		_, err := all[1].Read(r.ctx, replica.Linearizable, nil)
		require.ErrorIs(t, err, replica.ErrRemoved)
		require.ErrorIs(t, all[1].Transfer(r.ctx, "b:1"), replica.ErrRemoved)
		require.NoError(t, r.ctx.Err())
	})
}

// The only voter gives its place to another host.
func TestReplaceTheOnlyVoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		a, b := r.found("a:1")[0], r.start("b:1")
		r.apply(a, "x")
		_, err := a.Change(r.ctx, 0, replica.Member{Addr: "a:1", Role: replica.Gone}, replica.Member{Addr: "b:1"})
		require.NoError(t, err)
		r.expect(b, "x")
		require.Equal(t, []replica.Member{{Addr: "b:1"}}, b.Status().Members)
	})
}
