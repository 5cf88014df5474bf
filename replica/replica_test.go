package replica_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/replica"
	"github.com/shoal-kv/shoal/rpc"
)

// list is a state machine that keeps all commands.
type list struct{ All []string }

func (l *list) Apply(e replica.Entry) []byte {
	l.All = append(l.All, string(e.Command))
	return strconv.AppendInt(nil, int64(len(l.All)), 10)
}

// addresses returns n free addresses.
func addresses(t testing.TB, n int) []string {
	free, err := rpc.FreeAddresses("127.0.0.1", n)
	require.NoError(t, err)
	return free
}

type host struct {
	*replica.Group
	list *list
	addr string
}

// openAll starts hosts in a bubble at these addresses, all at once.
func openAll(t *testing.T, dir string, addrs, members []string) []host {
	return openAllBy(t, replica.OpenInBubble, dir, addrs, members)
}

// opener is replica.Open or replica.OpenInBubble.
type opener func(dir, addr string, members []string, m replica.StateMachine) (*replica.Group, error)

func openAllBy(t *testing.T, open opener, dir string, addrs, members []string) []host {
	hosts, errs := make([]host, len(addrs)), make([]error, len(addrs))
	var all sync.WaitGroup
	for i, addr := range addrs {
		all.Go(func() {
			h := host{list: new(list), addr: addr}
			h.Group, errs[i] = open(filepath.Join(dir, addr), addr, members, replica.JSON(h.list))
			hosts[i] = h
		})
	}
	all.Wait()
	for _, err := range errs {
		require.NoError(t, err)
	}
	return hosts
}

// Three hosts found a group. Each applies commands and reads what the others have applied, also without one
// of them and after a restart.
func TestGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, addrs := t.TempDir(), addresses(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		hosts := openAll(t, dir, addrs, addrs)
		applied := 0
		apply := func(h host) {
			r, err := h.Apply(ctx, []byte(fmt.Sprint("command ", applied)))
			require.NoError(t, err)
			applied++
			require.Equal(t, strconv.Itoa(applied), string(r.Data))
			require.EqualValues(t, applied, r.Index)
		}
		check := func(h host, c replica.Consistency) replica.Status {
			seen := 0
			s, err := h.Read(ctx, c, func() { seen = len(h.list.All) })
			require.NoError(t, err)
			require.Equal(t, applied, seen, "%s at %s", c, h.addr)
			require.EqualValues(t, applied, s.Applied)
			return s
		}
		for _, h := range hosts {
			apply(h)
			for _, other := range hosts {
				check(other, replica.Linearizable)
				check(other, replica.Leased)
			}
		}
		s := check(hosts[0], replica.Linearizable)
		require.Len(t, s.Members, 3)
		leader := s.Leader.Addr
		var rest []host
		for _, h := range hosts {
			if h.addr != leader {
				rest = append(rest, h)
				continue
			}
			until(t, ctx, "the leader reads with its lease", func() bool { // it loses the lease, or the lead, in a pause
				require.NoError(t, h.Transfer(ctx, leader))
				return check(h, replica.Leased).Consistency == replica.Leased
			})
			require.NoError(t, h.Close())
			_, err := h.Apply(ctx, nil)
			require.ErrorIs(t, err, replica.ErrClosed)
			require.Equal(t, replica.Rejected, replica.OutcomeOf(err))
			_, err = h.Read(ctx, replica.Stale, nil)
			require.ErrorIs(t, err, replica.ErrClosed)
		}
		require.Len(t, rest, 2)
		apply(rest[0])
		apply(rest[1])
		back := openAll(t, dir, []string{leader}, nil)[0]
		check(back, replica.Linearizable)
		apply(back)
		var want []string
		for _, h := range []host{back, rest[0], rest[1]} {
			_, err := h.Read(ctx, replica.Linearizable, func() {
				if want == nil {
					want = slices.Clone(h.list.All)
				}
				require.Equal(t, want, h.list.All)
			})
			require.NoError(t, err)
		}

		// Without a majority nothing is applied, and every call ends.
		require.NoError(t, rest[0].Close())
		require.NoError(t, rest[1].Close())
		short, end := context.WithTimeout(ctx, 100*time.Millisecond)
		defer end()
		_, err := back.Apply(short, []byte("lonely"))
		require.Error(t, err)
		_, err = back.Read(short, replica.Linearizable, nil)
		require.Error(t, err)
		check(back, replica.Stale)
		require.NoError(t, back.Close())
	})
}

// A leader closes while the other hosts pass it commands. Each command is applied: no caller gets an error,
// or does not learn the outcome.
// The callers never pause, so this test needs real time.
func TestCloseUnderLoad(t *testing.T) {
	t.Parallel()
	dir, addrs := t.TempDir(), addresses(t, 3)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	hosts := openAllBy(t, replica.Open, dir, addrs, addrs)
	for range 3 {
		s, err := hosts[0].Read(ctx, replica.Linearizable, nil)
		require.NoError(t, err)
		leader := slices.Index(addrs, s.Leader.Addr)
		var callers, begun sync.WaitGroup
		var closed atomic.Bool
		for i := range 8 {
			h := hosts[(leader+1+i%2)%3]
			begun.Add(1)
			callers.Go(func() {
				_, err := h.Apply(ctx, []byte("first"))
				begun.Done()
				for ; err == nil && !closed.Load(); _, err = h.Apply(ctx, []byte("next")) {
				}
				assert.NoError(t, err, "%s", replica.OutcomeOf(err))
			})
		}
		begun.Wait()
		require.NoError(t, hosts[leader].Close())
		closed.Store(true)
		callers.Wait()
		hosts[leader] = openAllBy(t, replica.Open, dir, addrs[leader:leader+1], nil)[0]
	}
	for _, h := range hosts {
		require.NoError(t, h.Close())
	}
}

// restoring is a list that counts its restores, or fails in them.
type restoring struct {
	replica.StateMachine
	restores int
	err      error
}

func (m *restoring) Restore(r io.Reader) error {
	m.restores++
	if m.err != nil {
		return m.err
	}
	return m.StateMachine.Restore(r)
}

// A host starts from its last snapshot and the commands after it. If the state machine cannot restore the
// snapshot, every call returns the reason.
func TestRestartFromASnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, addrs := t.TempDir(), addresses(t, 1)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		applied, large := 0, strings.Repeat("x", 1<<20)
		for restores := 0; restores == 0; {
			l := new(list)
			m := &restoring{StateMachine: replica.JSON(l)}
			g, err := replica.OpenInBubble(dir, addrs[0], addrs, m)
			require.NoError(t, err)
			_, err = g.Read(ctx, replica.Linearizable, func() { require.Len(t, l.All, applied) })
			require.NoError(t, err)
			restores = m.restores
			for range 6 {
				applied++
				r, err := g.Apply(ctx, []byte(large))
				require.NoError(t, err)
				require.Equal(t, strconv.Itoa(applied), string(r.Data))
			}
			require.NoError(t, g.Close())
		}
		m := &restoring{StateMachine: replica.JSON(new(list)), err: errors.New("out of order")}
		g, err := replica.OpenInBubble(dir, addrs[0], addrs, m)
		require.NoError(t, err)
		_, err = g.Read(ctx, replica.Linearizable, nil)
		require.ErrorContains(t, err, "out of order")
		_, err = g.Apply(ctx, nil)
		require.ErrorContains(t, err, "out of order")
		require.NoError(t, g.Close())
	})
}
