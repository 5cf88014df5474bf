package replica_test

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/replica"
)

// A group gets a fourth member, replaces one that has lost its disk, and loses its leader.
func TestMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, addrs := t.TempDir(), addresses(t, 4)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		hosts := openAll(t, dir, addrs[:3], addrs[:3])
		var want []string
		apply := func(h host) {
			want = append(want, fmt.Sprint(len(want)))
			_, err := h.Apply(ctx, []byte(want[len(want)-1]))
			require.NoError(t, err)
		}
		check := func(h host) replica.Status {
			s, err := h.Read(ctx, replica.Linearizable, func() { require.Equal(t, want, h.list.All) })
			require.NoError(t, err)
			return s
		}
		// join starts a new host at an address, and adds it to the group.
		join := func(addr string) host {
			joined := make(chan host)
			go func() { joined <- openAll(t, dir, []string{addr}, nil)[0] }()
			config, err := hosts[1].Change(ctx, 0, replica.Member{Addr: addr})
			require.NoError(t, err)
			require.Equal(t, config, check(hosts[1]).Config)
			return <-joined
		}
		apply(hosts[0])
		old := check(hosts[1]).Config
		hosts = append(hosts, join(addrs[3]))
		apply(hosts[3])
		require.Len(t, check(hosts[3]).Members, 4)
		_, err := hosts[2].Change(ctx, old, replica.Member{Addr: addrs[0], Role: replica.Gone})
		require.ErrorIs(t, err, replica.ErrConfigChanged)

		require.NoError(t, hosts[0].Close())
		require.NoError(t, os.RemoveAll(filepath.Join(dir, addrs[0])))
		_, err = replica.OpenInBubble(filepath.Join(dir, addrs[0]), addrs[0], addrs, replica.JSON(new(list)))
		require.ErrorContains(t, err, "Group.Change")
		hosts[0] = join(addrs[0])
		require.Len(t, check(hosts[0]).Members, 4)

		require.NoError(t, hosts[0].Transfer(ctx, addrs[2]))
		config, err := hosts[2].Change(ctx, check(hosts[2]).Config, replica.Member{Addr: addrs[2], Role: replica.Gone})
		require.NoError(t, err)
		require.NotZero(t, config)
		apply(hosts[1])
		var left []string
		for _, m := range check(hosts[3]).Members {
			require.Equal(t, replica.Voter, m.Role)
			left = append(left, m.Addr)
		}
		require.ElementsMatch(t, []string{addrs[0], addrs[1], addrs[3]}, left)
		for _, h := range hosts {
			require.NoError(t, h.Close())
		}
	})
}

// The work of the leader moves with the leadership, and the former leader's commands are rejected.
func TestLead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, addrs := t.TempDir(), addresses(t, 2)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		hosts := openAll(t, dir, addrs, addrs)
		type turn struct {
			host int
			term uint64
		}
		turns, ended := make(chan turn), make(chan error)
		for i, h := range hosts {
			go func() {
				ended <- h.Lead(ctx, func(ctx context.Context, term uint64) error {
					if _, err := h.Apply(ctx, []byte("x"), replica.InTerm(term)); err == nil {
						select {
						case turns <- turn{i, term}:
						case <-ctx.Done():
						}
					}
					<-ctx.Done()
					return nil
				})
			}()
		}
		first := <-turns
		other := 1 - first.host
		require.NoError(t, hosts[other].Transfer(ctx, addrs[other]))
		second := <-turns
		require.Equal(t, other, second.host)
		require.Greater(t, second.term, first.term)
		for _, h := range hosts {
			_, err := h.Apply(ctx, nil, replica.InTerm(first.term))
			require.ErrorIs(t, err, replica.ErrTermChanged)
			require.Equal(t, replica.Rejected, replica.OutcomeOf(err))
		}
		for _, h := range hosts {
			require.NoError(t, h.Close())
			require.Error(t, <-ended)
		}
	})
}

// Of two changes that expect the same members, one is made.
func TestConcurrentChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		nodes := memoryHosts(t, ctx, 3, func(*replica.Config) {})
		_, err := nodes[0].Group(1).Read(ctx, replica.Linearizable, nil)
		require.NoError(t, err)
		now := nodes[0].Group(1).Status()
		errs := make(chan error)
		for _, m := range now.Members {
			if m != now.Leader {
				go func() {
					_, err := nodes[0].Group(1).Change(ctx, now.Config, replica.Member{Addr: m.Addr, Role: replica.Learner})
					errs <- err
				}()
			}
		}
		first, second := <-errs, <-errs
		if first == nil {
			first, second = second, first
		}
		require.ErrorIs(t, first, replica.ErrConfigChanged)
		require.NoError(t, second)
		for _, n := range nodes {
			require.NoError(t, n.Close())
		}
	})
}

// The member that was asked is cut off between adding the new host and promoting it.
func TestJoinOutlivesTheAskedMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		network := &cuttable{Network: r.config.Network, conns: make(map[net.Conn][2]string)}
		r.network = func(addr string) replica.Network { return from{network, addr} }
		all, d := r.found("a:1", "b:1", "c:1"), r.start("d:1")
		r.lead(all[0])
		joined := make(chan error, 1)
		go func() { joined <- d.Join(r.ctx, "a:1") }()
		r.until("the new host is a member", func() bool { return len(d.Status().Members) == 4 })
		network.cut("a:1")

		require.NoError(t, <-joined)
		r.expect(d)
		require.Contains(t, d.Status().Members, replica.Member{Addr: "d:1", Role: replica.Voter})
	})
}

// A group can go between the survey of a recovery and its order.
func TestRecoveryOfAGroupThatHasGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		require.ErrorContains(t, r.start("a:1").Host().OrderRecovery(r.ctx, 7), "no longer has the group")
	})
}
