package replica_test

import (
	"context"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/replica"
)

// The leader is removed while the first of the other voters is down.
func TestLeadershipAvoidsAHostThatIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.config.ElectionTimeout = 300 * time.Millisecond
		all := r.found("a:1", "b:1", "c:1", "d:1", "e:1")
		r.lead(all[1])
		require.NoError(t, all[0].Close())
		r.until("a host is down", func() bool {
			return slices.ContainsFunc(all[1:], func(m member) bool { return slices.Contains(m.Status().Down, "a:1") })
		})
		require.ErrorContains(t, all[2].Transfer(r.ctx, "a:1"), "does not answer")
		r.change(all[2], replica.Member{Addr: "b:1", Role: replica.Gone})
		r.apply(all[3], "x")
	})
}

func TestCloseDoesNotWaitForAHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.config.HangTimeout = 100 * time.Millisecond
		m := r.found("a:1")[0]
		r.apply(m, "first")
		entered, release := m.block("x")
		defer release()
		_, err := m.Group.Apply(r.ctx, []byte("x"))
		require.Equal(t, replica.Undetermined, replica.OutcomeOf(err))
		<-entered
		require.ErrorContains(t, m.Close(), "the state machine of group 1 has not returned")
	})
}

// freezing is a network in which the host a:1 falls silent, while its connections stay open.
type freezing struct {
	replica.Network
	from   string
	frozen *atomic.Bool
}

type freezingConn struct {
	net.Conn
	frozen *atomic.Bool
}

func (n freezing) Dial(ctx context.Context, addr string) (net.Conn, error) {
	c, err := n.Network.Dial(ctx, addr)
	if err == nil && (addr == "a:1" || n.from == "a:1") {
		c = freezingConn{c, n.frozen}
	}
	return c, err
}

func (c freezingConn) Write(p []byte) (int, error) {
	if c.frozen.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func TestForwardedCommandFollowsANewLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, frozen := newRig(t), new(atomic.Bool)
		r.network = func(addr string) replica.Network { return freezing{r.config.Network, addr, frozen} }
		all := r.found("a:1", "b:1", "c:1")
		r.lead(all[0])
		client, err := all[1].RegisterClient(r.ctx)
		require.NoError(t, err)
		r.apply(all[2], "first")
		frozen.Store(true)
		plain := make(chan error)
		go func() {
			_, err := all[2].Group.Apply(r.ctx, []byte("plain"))
			plain <- err
		}()
		_, err = all[1].Group.Apply(r.ctx, []byte("once"), replica.Once(client, 1))
		require.NoError(t, err)
		err = <-plain
		require.ErrorContains(t, err, "another host leads")
		require.Equal(t, replica.Undetermined, replica.OutcomeOf(err))
		r.expect(all[1], "first", "once")
	})
}

// One member hangs before the comparison, and one within it. Neither delays the result without end.
func TestCompareDoesNotWaitForAHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.config.HangTimeout = 3 * time.Second
		all := r.found("a:1", "b:1", "c:1")
		r.lead(all[0])
		entered, release := all[1].block("x")
		defer release()
		_, release = all[2].block("CanonicalSnapshot")
		defer release()
		r.apply(all[0], "x")
		<-entered
		c, err := all[0].Compare(r.ctx)
		require.ErrorIs(t, err, replica.ErrNotCompared)
		expectSums(t, c, map[string]string{"a:1": "x", "b:1": "!not ready within 5s", "c:1": "!makes no progress"})
	})
}
