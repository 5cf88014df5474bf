package replica_test

import (
	"context"
	"math"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/replica"
)

// until waits for a condition.
func until(t *testing.T, ctx context.Context, what string, condition func() bool) {
	for !condition() {
		require.NoError(t, ctx.Err(), what)
		time.Sleep(time.Millisecond)
	}
}

// Each host knows when it has heard the leader, also while the group hibernates, and what it has itself. The
// leader knows who does not answer.
func TestStatus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		const election = 100 * time.Millisecond
		var network *cuttable
		nodes := memoryHosts(t, ctx, 3, func(c *replica.Config) {
			if network == nil {
				network = &cuttable{Network: c.Network, conns: make(map[net.Conn][2]string)}
			}
			c.Network, c.ElectionTimeout, c.SnapshotBytes = from{network, c.Addr}, election, 1
		})
		a := nodes[0].Group(1)
		applied := uint64(0)
		apply := func() {
			_, err := a.Apply(ctx, []byte("x"))
			require.NoError(t, err)
			applied++
		}
		apply()
		for _, n := range nodes {
			until(t, ctx, "the host has applied its log and has a snapshot", func() bool {
				s := n.Group(1).Status()
				require.LessOrEqual(t, s.Snapshot, s.Applied)
				require.LessOrEqual(t, s.Log.Applied, s.Log.Committed)
				require.LessOrEqual(t, s.Log.Committed, s.Log.Last)
				if s.Snapshot == 0 {
					apply() // a written snapshot becomes the latest one with the next command
				}
				return s.Applied == applied && s.Snapshot > 0 && s.Log.Applied == s.Log.Last && s.Log.First > 0
			})
		}
		anyHost := func(is func(*replica.Group) bool) func() bool { // the leader may change on a slow machine
			return func() bool { return slices.ContainsFunc(nodes, func(n *node) bool { return is(n.Group(1)) }) }
		}
		until(t, ctx, "a follower that hibernates hears the leader's host", anyHost(func(g *replica.Group) bool {
			before := g.Status()
			// A short look could miss each message, because both come at fixed intervals of the virtual time.
			asleep := g.Asleep()
			time.Sleep(election)
			return asleep && before.Leader != before.Self && g.Status().LastContact < election && g.Asleep()
		}))
		until(t, ctx, "a leader always knows its group", anyHost(func(g *replica.Group) bool {
			s := g.Status()
			return s.Leader == s.Self && s.LastContact == 0 && len(s.Down) == 0
		}))

		c := nodes[2].Group(1)
		network.cut("c:1")
		until(t, ctx, "the host that is cut off misses the leader", func() bool { return c.Status().LastContact > 3*election })
		until(t, ctx, "the leader misses the host", anyHost(func(g *replica.Group) bool {
			return slices.Equal(g.Status().Down, []string{"c:1"})
		}))
		network.cut("")
		until(t, ctx, "the host hears the leader again", func() bool { return c.Status().LastContact < election })
		until(t, ctx, "and the leader the host", func() bool {
			return !anyHost(func(g *replica.Group) bool { return len(g.Status().Down) > 0 })()
		})

		require.Equal(t, time.Duration(math.MaxInt64), nodes[1].Group(2).Status().LastContact)
		for _, n := range nodes {
			require.NoError(t, n.Close())
		}
	})
}
