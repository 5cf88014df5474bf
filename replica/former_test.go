package replica_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/replica"
	"github.com/shoal-kv/shoal/rpc"
)

func TestRemovedFounderFoundsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.config.InMemory = false
		a, b, c := r.found("a:1")[0], r.start("b:1"), r.start("c:1")
		remove := func(m, by member) {
			r.change(m, replica.Member{Addr: by.addr})
			r.change(by, replica.Member{Addr: m.addr, Role: replica.Gone})
			r.until("the replica is destroyed", func() bool { return m.Removed() && m.Host().Used(t) == 0 })
		}
		remove(a, b)
		require.NoError(t, a.Close())
		a = r.start("a:1")
		create := func() error {
			_, err := a.Host().Found(r.ctx, 1)
			return err
		}
		require.ErrorContains(t, create(), "continues at b:1")
		remove(b, c)
		require.ErrorContains(t, create(), "continues at c:1")
		require.NoError(t, c.Delete(r.ctx))
		require.NoError(t, create(), "the number is free again")
	})
}

func TestRemovedFounderDoesNotGuess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		all := []member{r.found("a:1")[0], r.start("b:1")}
		r.change(all[0], replica.Member{Addr: "b:1"})
		r.change(all[1], replica.Member{Addr: "a:1", Role: replica.Gone})
		r.until("the replica is destroyed", func() bool { return all[0].Removed() && all[0].Host().Used(t) == 0 })
		require.NoError(t, all[1].Close())
		_, err := all[0].Host().Found(r.ctx, 1)
		require.ErrorContains(t, err, "b:1 does not answer")
	})
}

func TestWipedFounderStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.config.ElectionTimeout = 200 * time.Millisecond
		a, b := r.found("a:1")[0], r.start("b:1")
		r.change(a, replica.Member{Addr: "b:1"})
		require.NoError(t, a.Close())
		a = r.start("a:1") // in memory, so without its data
		_, _ = a.Host().Found(r.ctx, 1)
		r.until("the second group stops", func() bool { return a.Err() != nil })
		_, err := a.Group.Apply(r.ctx, []byte("x"))
		require.ErrorIs(t, err, replica.ErrStopped)
		require.ErrorContains(t, err, "b:1 belongs to another group 1")
		require.NoError(t, b.Err())
	})
}

// A host with an empty directory cannot know whether its group is new, so it acknowledges nothing by default.
func TestOnlyFoundCreatesAGroupOfOne(t *testing.T) {
	addrs, err := rpc.FreeAddresses("127.0.0.1", 1)
	require.NoError(t, err)
	dir := t.TempDir()
	_, err = replica.Open(dir, addrs[0], addrs, replica.JSON(new(list)))
	require.ErrorContains(t, err, "call Found once")

	g, err := replica.Found(dir, addrs[0], replica.JSON(new(list)))
	require.NoError(t, err)
	require.NoError(t, g.Close())
	_, err = replica.Found(dir, addrs[0], replica.JSON(new(list)))
	require.ErrorContains(t, err, "Call Found only once")

	g, err = replica.Open(dir, addrs[0], addrs, replica.JSON(new(list)))
	require.NoError(t, err)
	require.NoError(t, g.Close())
}
