package replica_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"log/slog" //nolint:depguard // the user's program passes its logger
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/replica"
)

// CanonicalSnapshot writes the commands with spaces between them.
func (m *hooked) CanonicalSnapshot() (func(io.Writer) error, error) {
	text := strings.Join(m.list.All, " ")
	return func(w io.Writer) error {
		err := m.before("hash")
		if err == nil {
			_, err = io.WriteString(w, text)
		}
		return err
	}, m.before("CanonicalSnapshot")
}

// damage changes the first command in the state of one member.
func (r *rig) damage(m member, command string) {
	_, err := m.Read(r.ctx, replica.Linearizable, func() { m.list.All[0] = command })
	require.NoError(r.t, err)
}

// expectSums checks each member's checksum against its state, or its error against a text after "!".
func expectSums(t *testing.T, c replica.Comparison, want map[string]string) {
	t.Helper()
	require.Len(t, c.Replicas, len(want))
	for _, r := range c.Replicas {
		if reason, failed := strings.CutPrefix(want[r.Addr], "!"); failed {
			require.ErrorContains(t, r.Err, reason, r.Addr)
			require.Nil(t, r.Sum)
			continue
		}
		sum := sha256.Sum256([]byte(want[r.Addr]))
		require.Equal(t, replica.Checksum{Addr: r.Addr, Sum: sum[:]}, r)
	}
}

// divergences is a log that keeps the lines about diverged replicas.
type divergences chan string

func (d divergences) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("diverged")) {
		d <- string(line)
	}
	return len(line), nil
}

func TestCompareNamesADivergedReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, logged := newRig(t), make(divergences, 10)
		r.config.Logger = slog.New(slog.NewTextHandler(logged, nil))
		all := r.found("a:1", "b:1", "c:1")
		r.lead(all[0])
		r.apply(all[0], "x")
		r.apply(all[0], "y")
		for _, m := range all {
			c, err := m.Compare(r.ctx)
			require.NoError(t, err)
			require.EqualValues(t, 2, c.Index)
			require.Empty(t, c.Diverged)
			expectSums(t, c, map[string]string{"a:1": "x y", "b:1": "x y", "c:1": "x y"})
		}
		require.Empty(t, logged)

		r.damage(all[2], "wrong")
		r.apply(all[0], "z")
		c, err := all[1].Compare(r.ctx)
		require.ErrorIs(t, err, replica.ErrDiverged)
		require.EqualError(t, err, "the replicas have diverged at command 3: the majority differs from c:1")
		require.Equal(t, []string{"c:1"}, c.Diverged)
		expectSums(t, c, map[string]string{"a:1": "x y z", "b:1": "x y z", "c:1": "wrong y z"})
		require.Contains(t, <-logged, err.Error())

		// The manual's repair.
		r.change(all[0], replica.Member{Addr: "c:1", Role: replica.Gone})
		require.NoError(t, all[2].Close())
		r.start("c:1")
		r.change(all[0], replica.Member{Addr: "c:1"})
		r.until("the new host is compared", func() bool {
			c, err = all[0].Compare(r.ctx)
			return !errors.Is(err, replica.ErrNotCompared)
		})
		require.NoError(t, err)
		expectSums(t, c, map[string]string{"a:1": "x y z", "b:1": "x y z", "c:1": "x y z"})
	})
}

func TestCompareWithAMemberDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, logged := newRig(t), make(divergences, 10)
		r.config.Logger = slog.New(slog.NewTextHandler(logged, nil))
		all := r.found("a:1", "b:1", "c:1")
		r.lead(all[0])
		r.apply(all[0], "x")
		require.NoError(t, all[2].Close())
		c, err := all[0].Compare(r.ctx)
		require.ErrorIs(t, err, replica.ErrNotCompared)
		require.ErrorContains(t, err, "a member was not compared: c:1: ")
		require.NotContains(t, err.Error(), "rpc error")
		require.NotErrorIs(t, err, replica.ErrDiverged)
		expectSums(t, c, map[string]string{"a:1": "x", "b:1": "x", "c:1": "!"})

		r.damage(all[1], "wrong")
		c, err = all[0].Compare(r.ctx)
		require.ErrorIs(t, err, replica.ErrNotCompared)
		require.ErrorIs(t, err, replica.ErrDiverged)
		require.ErrorContains(t, err, "diverged at command 1, and no state has a majority; a member was not compared: c:1")
		require.Empty(t, c.Diverged, "the manual's repair would delete the right state too")
		require.Len(t, logged, 1)
	})
}

func TestCompareBesideWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		all := r.found("a:1", "b:1", "c:1")
		var writers sync.WaitGroup
		defer writers.Wait()
		ctx, stop := context.WithCancel(r.ctx)
		defer stop()
		more := make(chan struct{}, 30) // keeps the state small
		for _, m := range all {
			writers.Go(func() {
				for range more {
					_, _ = m.Group.Apply(ctx, []byte(m.addr))
				}
			})
		}
		defer close(more)
		for i := range 12 {
			for range cap(more) {
				more <- struct{}{}
			}
			c, err := all[i%3].Compare(r.ctx)
			require.NoError(t, err)
			var want string
			_, err = all[0].Read(r.ctx, replica.Linearizable, func() { want = strings.Join(all[0].list.All[:c.Index], " ") })
			require.NoError(t, err)
			expectSums(t, c, map[string]string{"a:1": want, "b:1": want, "c:1": want})
		}
	})
}

// Commands continue beside slow checksums. Their callers can leave, but the frozen states still count.
func TestSlowChecksums(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		m := r.found("a:1")[0]
		hashing, release := make(chan struct{}), make(chan struct{})
		m.on(func(call string) error {
			if call == "hash" {
				hashing <- struct{}{}
				<-release
			}
			return nil
		})
		for range 8 {
			ctx, cancel := context.WithCancel(r.ctx)
			go func() { <-hashing; cancel() }()
			_, err := m.Compare(ctx)
			require.ErrorIs(t, err, replica.ErrNotCompared)
			require.ErrorIs(t, err, context.Canceled)
		}
		r.apply(m, "x")
		_, err := m.Compare(r.ctx)
		require.ErrorContains(t, err, "busy with other comparisons; the limit is 8")
		m.on(nil)
		close(release)
		r.until("the states are released", func() bool { _, err := m.Compare(r.ctx); return err == nil })
	})
}

func TestCompareWithAFailingMachine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		all := r.found("a:1", "b:1")
		r.lead(all[0])
		for _, failing := range []string{"CanonicalSnapshot", "hash"} {
			all[1].on(func(call string) error {
				if call == failing {
					return errors.New("no memory")
				}
				return nil
			})
			c, err := all[0].Compare(r.ctx)
			require.EqualError(t, err, "a member was not compared: b:1: no memory")
			expectSums(t, c, map[string]string{"a:1": "", "b:1": "!no memory"})
		}
		all[1].on(func(string) error { panic("a bug") })
		_, err := all[0].Compare(r.ctx)
		require.ErrorContains(t, err, "b:1: the replica on this host has stopped: the state machine panics: a bug")
	})
}

func TestCompareNeedsAComparableMachine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type plain struct{ replica.StateMachine }
		r := newRig(t)
		c := r.config
		c.Addr, c.New = "a:1", func(uint64) replica.StateMachine { return plain{replica.JSON(new(list))} }
		h, err := replica.StartInBubble(c)
		require.NoError(t, err)
		defer func() { require.NoError(t, h.Close()) }()
		g, err := h.Create(r.ctx, 1, []string{"a:1"})
		require.NoError(t, err)
		_, err = g.Compare(r.ctx)
		require.EqualError(t, err, "a member was not compared: a:1: its replica_test.plain is no replica.ComparableMachine")
	})
}
