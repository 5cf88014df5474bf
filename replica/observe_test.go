package replica_test

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/raft"
	"github.com/shoal-kv/shoal/replica"
)

// diary has the events of one host.
type diary struct {
	r      *rig
	mu     sync.Mutex
	events []replica.Event
}

func (r *rig) observe(m member) *diary {
	d, events := &diary{r: r}, m.Host().Observe(r.ctx)
	go func() {
		for e := range events {
			d.mu.Lock()
			d.events = append(d.events, e)
			d.mu.Unlock()
		}
	}()
	return d
}

// await waits for an event, and forgets it and all before it.
func (d *diary) await(kind replica.EventKind, addr string) (found replica.Event) {
	d.r.until(fmt.Sprint(kind, " ", addr), func() bool {
		d.mu.Lock()
		defer d.mu.Unlock()
		i := slices.IndexFunc(d.events, func(e replica.Event) bool { return e.Kind == kind && e.Addr == addr })
		if i >= 0 {
			found, d.events = d.events[i], d.events[i+1:]
		}
		return i >= 0
	})
	require.EqualValues(d.r.t, 1, found.Group)
	return found
}

// named starts a host whose name is its address in capitals.
func (r *rig) named(addr string, network *cuttable) member {
	return r.startOn(addr, func(c *replica.Config) { c.Name, c.Network = strings.ToUpper(addr), from{network, addr} })
}

func (r *rig) cuttable() *cuttable {
	return &cuttable{Network: r.config.Network, conns: make(map[net.Conn][2]string)}
}

func TestEventsOfElections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		network, registry := r.cuttable(), prometheus.NewRegistry()
		b, c := r.named("b:1", network), r.named("c:1", network)
		a := r.foundOn(func(c *replica.Config) { c.Metrics, c.Network = registry, from{network, "a:1"} }, b, c)
		r.lead(b)
		r.expect(a)
		r.expect(c)
		atA, atB := r.observe(a), r.observe(b)
		r.lead(a)
		term := a.Status().Term
		atA.await(replica.BecameCandidate, "")
		require.Equal(t, term, atA.await(replica.BecameLeader, "").Term)
		require.Equal(t, term, atB.await(replica.VoteAsked, "a:1").Term)
		require.False(t, atB.await(replica.VoteGranted, "a:1").PreVote)
		atB.await(replica.BecameFollower, "")
		atB.await(replica.LeaderChanged, "a:1")
		require.EqualValues(t, 1, leaderships(t, registry))
	})
}

func leaderships(t *testing.T, registry *prometheus.Registry) float64 {
	all, err := registry.Gather()
	require.NoError(t, err)
	for _, family := range all {
		for _, m := range family.Metric {
			if family.GetName() == "shoal_replica_role_changes_total" && m.Label[0].GetValue() == "leader" {
				return m.Counter.GetValue()
			}
		}
	}
	return -1
}

// A member that cannot hear the leader campaigns, and the other follower explains its refusal.
func TestRefusedVoteHasItsReason(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		deaf := &pairCut{Network: r.config.Network}
		r.network = func(addr string) replica.Network { return deaf.from(addr) }
		all := r.found("a:1", "b:1", "c:1")
		r.lead(all[0])
		atB := r.observe(all[1])
		deaf.cut()
		r.apply(all[0], "wakes the group")
		e := atB.await(replica.VoteRefused, "c:1")
		require.True(t, e.PreVote)
		require.Contains(t, []raft.Refusal{raft.RefusedVoteHeld, raft.RefusedOldLog}, raft.Refusal(e.Reason))
	})
}

// pairCut is a network that can separate a:1 from c:1.
type pairCut struct {
	replica.Network
	mu    sync.Mutex
	isCut bool
	conns []net.Conn
}

func (n *pairCut) from(addr string) replica.Network { return pairEnd{n, addr} }

func (n *pairCut) cut() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.isCut = true
	for _, c := range n.conns {
		_ = c.Close()
	}
}

type pairEnd struct {
	*pairCut
	addr string
}

func (n pairEnd) Dial(ctx context.Context, to string) (net.Conn, error) {
	conn, err := n.Network.Dial(ctx, to)
	if err != nil || n.addr == "b:1" || to == "b:1" {
		return conn, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.isCut {
		_ = conn.Close()
		return nil, net.ErrClosed
	}
	n.conns = append(n.conns, conn)
	return conn, nil
}

func TestEventsAndStatusOfMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.config.SnapshotBytes = 1000
		network := r.cuttable()
		b, c := r.named("b:1", network), r.named("c:1", network)
		a := r.foundOn(func(c *replica.Config) { c.Network = from{network, "a:1"} }, b)
		r.lead(a)
		atA, atC := r.observe(a), r.observe(c)
		r.snapshot(a, strings.Repeat("x", 1000))
		require.EqualValues(t, 1, atA.await(replica.SnapshotWritten, "").Index)
		r.change(a, replica.Member{Addr: "c:1"})
		atA.await(replica.MemberAdded, "c:1")
		require.EqualValues(t, 1, atC.await(replica.SnapshotInstalled, "").Index)
		peer := func(i int) replica.Peer { return a.Status().Peers[i] }
		r.until("c is known and has everything", func() bool { return peer(2).Name == "C:1" && peer(2).Lag == 0 })
		require.Equal(t, replica.Peer{Addr: "a:1"}, peer(0))
		r.until("a follower knows only names", func() bool { return c.Status().Peers[1] == replica.Peer{Addr: "b:1", Name: "B:1"} })

		network.cut("c:1")
		for range 7 {
			r.apply(a, "x")
		}
		require.Equal(t, "C:1", atA.await(replica.MemberDown, "c:1").Name)
		require.GreaterOrEqual(t, peer(2).Lag, uint64(7))
		require.Greater(t, peer(2).LastContact, 4*time.Second)
		require.Zero(t, peer(1).Lag)
		require.Less(t, peer(1).LastContact, time.Second)
		network.cut("")
		atA.await(replica.MemberBack, "c:1")
		r.until("c has caught up", func() bool { return peer(2).Lag == 0 && peer(2).LastContact < time.Second })

		r.change(a, replica.Member{Addr: "c:1", Role: replica.Gone})
		atA.await(replica.MemberRemoved, "c:1")
		atC.await(replica.MemberRemoved, "c:1")
	})
}

func TestSlowObserverLosesEventsAndLearnsHowMany(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		m := r.found("a:1")[0]
		events := m.Host().Observe(r.ctx, replica.VoteAsked)
		m.Publish(replica.VoteGranted)
		for range 1030 {
			m.Publish(replica.VoteAsked)
		}
		var dropped []uint64
		for e := range events {
			require.Equal(t, replica.VoteAsked, e.Kind)
			dropped = append(dropped, e.Dropped)
			if len(dropped) == 2 {
				m.Publish(replica.VoteAsked)
				m.Publish(replica.VoteAsked)
				require.NoError(t, m.Close())
			}
		}
		require.Equal(t, append(make([]uint64, 1024), 6, 0), dropped)
	})
}
