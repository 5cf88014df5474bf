//go:build e2e

package meta_test

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/scheduler/meta"
)

// P1: if a leader has not resigned, the next one waits as long as the old leader may believe that it leads.
// It does not wait for etcd's lease, which is longer. The lease is longer than this test, so only the moved
// clock can end the wait.
func TestTheNextLeaderWaitsForTheLeaseOfTheLast(t *testing.T) {
	t.Parallel()
	const lease = time.Minute
	mono := &clock{}
	all := startThree(t, func(cfg *meta.Config) { cfg.Lease, cfg.Monotonic = lease, mono.now })
	defer func() {
		for _, n := range all {
			n.Close()
		}
	}()
	first, others := etcdLeader(t, all...)
	l := campaign(t, first)
	require.NoError(t, l.Store().Write(meta.Put("a", []byte("1"))))
	ctx, cancel := context.WithTimeout(context.Background(), soon)
	defer cancel()
	require.ErrorIs(t, others[0].MoveLead(ctx, others[1].Self().ID), meta.ErrNotLeader)
	require.NoError(t, first.MoveLead(ctx, others[0].Self().ID))
	lost(t, l) // but it does not resign, so its key stays
	require.False(t, l.Holds())
	second, _ := etcdLeader(t, all...)
	require.Equal(t, others[0].Self(), second.Self())

	tryFor := func(d time.Duration) *meta.Leadership {
		ctx, cancel := context.WithTimeout(context.Background(), d)
		defer cancel()
		next, _ := second.Campaign(ctx)
		return next
	}
	require.Nil(t, tryFor(500*time.Millisecond), "it has only just seen the key")
	mono.ahead.Add(int64(lease))
	require.Nil(t, tryFor(500*time.Millisecond), "clocks may drift")
	mono.ahead.Add(int64(lease / 10))
	next := tryFor(soon)
	require.NotNil(t, next)
	value, err := next.Store().Load(ctx, "a")
	require.NoError(t, err)
	require.Equal(t, "1", string(value))
	next.Resign()
}

// A removed member stops and reports the reason, also when it is started again.
func TestARemovedMemberStops(t *testing.T) {
	t.Parallel()
	cfgs := map[string]meta.Config{}
	all := startThree(t, func(c *meta.Config) { cfgs[c.Name] = *c })
	leader, others := etcdLeader(t, all...)
	ctx, cancel := context.WithTimeout(context.Background(), soon)
	defer cancel()
	require.ErrorContains(t, leader.Remove(ctx, leader.Self().ID), "hand the lead over first")
	require.Eventually(t, func() bool { // etcd removes no member until all have been connected for some seconds
		return leader.Remove(ctx, others[0].Self().ID) == nil
	}, soon, 100*time.Millisecond)
	select {
	case err := <-others[0].Err():
		require.ErrorContains(t, err, "removed from its group")
	case <-ctx.Done():
		require.Fail(t, "the removed member goes on")
	}
	require.Len(t, leader.Members(), 2)
	defer leader.Close()
	defer others[1].Close()

	removed := others[0]
	require.Never(t, removed.FileIsClosed, 2*time.Second, poll, "a read would panic")
	brief, stop := context.WithTimeout(ctx, 200*time.Millisecond)
	defer stop()
	_, err := removed.Campaign(brief)
	require.ErrorIs(t, err, context.DeadlineExceeded, "the member's readers work until it is closed")
	removed.Close()
	_, err = removed.ReadLocal(ctx, "a")
	require.ErrorContains(t, err, "has stopped")
	_, err = meta.Start(ctx, cfgs[removed.Self().Name])
	require.ErrorContains(t, err, "removed from its group")
}

// A member that has run before cannot start with the name of another one. The check of the configuration also
// reports this, and accepts members that are running.
func TestANameBelongsToOneMember(t *testing.T) {
	t.Parallel()
	var cfgs []meta.Config
	all := startThree(t, func(c *meta.Config) { cfgs = append(cfgs, *c) })
	for _, cfg := range cfgs {
		require.ErrorIs(t, meta.Check(cfg), files.ErrNotChecked)
	}
	for _, n := range all {
		require.Eventually(t, func() bool { // members publish their names after they have started
			members := n.Members()
			return len(members) == 3 && members[0].Name != ""
		}, soon, poll)
	}
	i := slices.IndexFunc(all, func(n *meta.Member) bool { return n.Self().Name == cfgs[2].Name })
	all[i].Close()
	cfg := cfgs[2]
	cfg.Name = cfgs[0].Name
	_, err := meta.Start(t.Context(), cfg)
	require.ErrorContains(t, err, "the name m0 belongs to another member of the group ("+cfgs[0].PeerURLs[0]+
		`): this one was started as "m2" before`)
	require.Equal(t, err.Error(), meta.Check(cfg).Error())

	cfg.Name = "renamed"
	all[i] = start(t, cfg)
	for _, n := range all {
		n.Close()
	}
}

// A single member uses the election timeout of a group from its start. So when two others have joined, it
// remains the leader while both are silent for a second.
func TestAMemberThatBeganAloneBearsAPause(t *testing.T) {
	t.Parallel()
	first := config(t, &clock{})
	first.Lease, first.Logger = 10*time.Second, zap.NewNop()
	nodes := []*meta.Member{start(t, first)}
	for _, name := range []string{"two", "three"} {
		cfg := config(t, &clock{})
		cfg.Name, cfg.Join, cfg.Logger = name, first.ClientURLs[0], zap.NewNop()
		nodes = append(nodes, start(t, cfg))
	}
	leader, others := etcdLeader(t, nodes...)
	require.Equal(t, nodes[0].Self(), leader.Self())
	var stopping sync.WaitGroup
	for _, n := range others { // for the leader, a stopped and a paused member are equally silent
		stopping.Go(n.Close)
	}
	stopping.Wait()
	silent := time.Now()
	require.Never(t, func() bool {
		_, leads := leader.EtcdLeader()
		return !leads && time.Since(silent) < time.Second
	}, time.Second, poll)
	leader.Close()
}

// A member that has lost its data is rejected under its old identity, and also after its removal. It comes
// back by joining.
func TestAMemberWithoutItsData(t *testing.T) {
	t.Parallel()
	var cfgs []meta.Config
	all := startThree(t, func(c *meta.Config) { cfgs = append(cfgs, *c) })
	byName := map[string]*meta.Member{}
	var group []string
	for _, n := range all {
		byName[n.Self().Name] = n
		group = append(group, n.Self().Name+"="+n.Self().PeerURLs[0])
	}
	lost := cfgs[2]
	id := byName[lost.Name].Self().ID
	byName[lost.Name].Close()
	defer byName[cfgs[0].Name].Close()
	defer byName[cfgs[1].Name].Close()
	lost.DataDir, lost.InitialCluster = t.TempDir(), strings.Join(group, ",")
	ctx, cancel := context.WithTimeout(t.Context(), soon)
	defer cancel()
	_, err := meta.Start(ctx, lost)
	require.ErrorContains(t, err, "member delete name "+lost.Name)

	require.Eventually(t, func() bool { return byName[cfgs[0].Name].Remove(ctx, id) == nil }, soon, poll)
	require.Eventually(t, func() bool { return len(byName[cfgs[1].Name].Members()) == 2 }, soon, poll,
		"the start may ask the other member")
	_, err = meta.Start(ctx, lost)
	require.ErrorContains(t, err, "the group runs already, without "+lost.Name)

	lost.InitialCluster, lost.Join = "", cfgs[0].ClientURLs[0]
	n := start(t, lost)
	defer n.Close()
	require.Len(t, n.Members(), 3)
	require.False(t, n.Self().Learner)
}
