//go:build e2e

package meta_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/shoal-kv/shoal/scheduler/meta"
)

// P1: followers give up a leader whose connections are broken, but still wait for the lease that its key
// names.
func TestFollowersReplaceALeaderThatHasCrashed(t *testing.T) {
	core, logs := observer.New(zap.DebugLevel)
	mono := &clock{}
	all := startThree(t, func(cfg *meta.Config) { cfg.Logger, cfg.Monotonic = zap.New(core), mono.now })
	first, others := etcdLeader(t, all...)
	defer others[0].Close()
	defer others[1].Close()
	l := campaign(t, first)
	end := l.End().Add(time.Second) // meanwhile the followers notice that they are connected
	require.Eventually(t, func() bool { return l.End().After(end) || !l.Holds() }, soon, poll)
	l.Resign()
	first.LeaveKey(t, time.Hour)
	first.Crash()

	var second *meta.Member
	require.Eventually(t, func() bool {
		for _, n := range others {
			if leader, _ := n.EtcdLeader(); leader.ID == n.Self().ID {
				second = n
			}
		}
		return second != nil
	}, soon, poll)
	require.NotZero(t, logs.FilterMessageSnippet("forgetting leader").Len(), "raft has waited for its timeout")
	for range 2 {
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		early, _ := second.Campaign(ctx)
		cancel()
		require.Nil(t, early)
		mono.ahead.Add(int64(time.Hour))
	}
	campaign(t, second).Resign()
}

// Followers give up a silent leader before etcd's own timeout, and never one that they hear.
func TestFollowersReplaceASilentLeader(t *testing.T) {
	core, logs := observer.New(zap.InfoLevel)
	all := startThree(t, func(cfg *meta.Config) { cfg.Logger = zap.New(core) })
	first, others := etcdLeader(t, all...)
	for _, n := range all {
		t.Cleanup(n.Crash) // Close would try to transfer the leadership to the silent member
	}
	suspicions := func() int { return logs.FilterMessageSnippet("is silent").Len() }
	l := campaign(t, first)
	defer l.Resign()
	require.NotZero(t, l.AwaitEnd(l.End().Add(2*time.Second)))
	require.Zero(t, suspicions())

	first.Mute(t)
	written := make(chan error, 1)
	go func() { written <- l.Store().Write(meta.Put("a", nil)) }()
	require.Eventually(t, func() bool {
		leader, known := others[0].EtcdLeader()
		return known && leader.ID != first.Self().ID
	}, soon, poll)
	require.NotZero(t, suspicions(), "raft has waited for its timeout")
	require.Zero(t, l.AwaitEnd(time.Now()), "the former leader has renewed its lease")
	l.Resign()
	require.ErrorContains(t, <-written, "cancel", "the write has waited for its timeout")
}
