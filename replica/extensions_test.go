package replica_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/replica"
)

// echo returns the extensions of each command.
type echo struct{}

func (*echo) Apply(e replica.Entry) []byte { return e.Extensions }

func echoing(c *replica.Config) {
	c.InMemory, c.New = false, func(uint64) replica.StateMachine { return replica.JSON(new(echo)) }
}

func (r *rig) echo(m member, options ...replica.Option) {
	result, err := m.Group.Apply(r.ctx, []byte("x"), append(options, replica.WithExtensions([]byte("trace")))...)
	require.NoError(r.t, err)
	require.Equal(r.t, "trace", string(result.Data))
}

func TestExtensionsReachTheMachine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		b, c := r.startOn("b:1", echoing), r.startOn("c:1", echoing)
		a := r.foundOn(echoing, b, c)
		r.lead(a)
		client, err := a.RegisterClient(r.ctx)
		require.NoError(t, err)
		r.echo(a)
		r.echo(b, replica.Once(client, 1))
		_, err = a.Group.Apply(r.ctx, make([]byte, replica.MaxCommand), replica.WithExtensions([]byte{1}))
		require.ErrorIs(t, err, replica.ErrTooLarge)

		for _, m := range []member{a, b, c} {
			require.NoError(t, m.Close())
		}
		r.startOn("b:1", echoing)
		r.echo(r.startOn("a:1", echoing)) // both remember that c supports extensions
	})
}

func TestExtensionsWaitForAllMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		b, c := r.startOn("b:1", echoing), r.startOn("c:1", echoing)
		a := r.foundOn(echoing, b, c)
		r.lead(a)
		r.echo(a)
		require.NoError(t, a.Close())
		require.NoError(t, b.Close())
		require.NoError(t, c.Close())

		// A server without the method for profiles stands for a host of an earlier release.
		listener, err := r.config.Network.Listen("c:1")
		require.NoError(t, err)
		old := grpc.NewServer()
		go old.Serve(listener)
		defer old.Stop()
		a, b = r.startOn("a:1", echoing), r.startOn("b:1", echoing)
		r.lead(a)
		for _, m := range []member{a, b} {
			_, err = m.Group.Apply(r.ctx, nil, replica.WithExtensions([]byte("trace")))
			require.ErrorIs(t, err, replica.ErrUnsupported)
			require.ErrorContains(t, err, "upgrade or start c:1")
			require.Equal(t, replica.Rejected, replica.OutcomeOf(err))
			require.ErrorIs(t, m.RestoreAbove(r.ctx, strings.NewReader("{}"), 9), replica.ErrUnsupported)
			r.apply(m, "without extensions")
		}

		old.Stop()
		r.startOn("c:1", echoing)
		r.until("the upgrade is known", func() bool {
			_, err := b.Group.Apply(context.Background(), nil, replica.WithExtensions([]byte("trace")))
			return err == nil
		})
	})
}

// Go cannot wait for the profile of a new member, so the leader must have it before the change.
func TestNewMemberDoesNotInterruptExtensions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		a := r.foundOn(echoing)
		r.echo(a)
		for _, addr := range []string{"b:1", "c:1", "d:1"} {
			r.startOn(addr, echoing)
			added, done := a.Host().Observe(r.ctx, replica.MemberAdded), make(chan error, 1)
			go func() {
				for range added {
					a.Go(r.ctx, nil, func(_ replica.Result, err error) { done <- err }, replica.WithExtensions([]byte{1}))
					return
				}
			}()
			r.change(a, replica.Member{Addr: addr, Role: replica.Learner})
			require.NoError(t, <-done)
		}
	})
}
