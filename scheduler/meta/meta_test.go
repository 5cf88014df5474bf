package meta_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest"

	"github.com/shoal-kv/shoal/scheduler/meta"
	"github.com/shoal-kv/shoal/scheduler/schedulertest"
	"github.com/shoal-kv/shoal/test/testkit/leaks"
)

const soon, poll = 20 * time.Second, 5 * time.Millisecond

func TestMain(m *testing.M) { leaks.Main(m) }

// clock is a monotonic clock that a test can move forward.
type clock struct{ ahead atomic.Int64 }

func (c *clock) now() time.Time { return time.Now().Add(time.Duration(c.ahead.Load())) }

func config(t *testing.T, mono *clock) meta.Config {
	client, peer := []string{schedulertest.FreeURL(t)}, []string{schedulertest.FreeURL(t)}
	return meta.Config{
		Name: "one", DataDir: t.TempDir(),
		ClientURLs: client, AdvertiseClientURLs: client, PeerURLs: peer, AdvertisePeerURLs: peer,
		Lease: time.Second, Wall: time.Now, Monotonic: mono.now,
		Logger: zaptest.NewLogger(t, zaptest.Level(zap.ErrorLevel)),
	}
}

func start(t *testing.T, cfg meta.Config) *meta.Member {
	ctx, cancel := context.WithTimeout(context.Background(), soon)
	defer cancel()
	n, err := meta.Start(ctx, cfg)
	require.NoError(t, err)
	return n
}

func campaign(t *testing.T, n *meta.Member) *meta.Leadership {
	ctx, cancel := context.WithTimeout(context.Background(), soon)
	defer cancel()
	l, err := n.Campaign(ctx)
	require.NoError(t, err)
	return l
}

func etcdClient(t *testing.T, n *meta.Member) *clientv3.Client {
	c, err := clientv3.New(clientv3.Config{Endpoints: n.Self().ClientURLs, Logger: zap.NewNop()})
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func lost(t *testing.T, l *meta.Leadership) {
	t.Helper()
	select {
	case <-l.Lost():
	case <-time.After(soon):
		require.Fail(t, "the leadership is not lost")
	}
}

func TestClusterIDIsDrawnOnce(t *testing.T) {
	cfg := config(t, &clock{})
	n := start(t, cfg)
	id := n.ClusterID()
	require.NotZero(t, id)
	require.Equal(t, []meta.MemberInfo{n.Self()}, n.Members())
	n.Close()
	n = start(t, cfg)
	defer n.Close()
	require.Equal(t, id, n.ClusterID())
}

func TestStoreWritesLoadsAndScans(t *testing.T) {
	cfg := config(t, &clock{})
	cfg.Lease = soon // the largest write may take longer than a second
	n := start(t, cfg)
	l := campaign(t, n)
	s := l.Store()
	var ops []meta.Op
	for i := range meta.MaxWrite {
		ops = append(ops, meta.Put(fmt.Sprintf("many/%04d", i), []byte{byte(i)}))
	}
	require.NoError(t, s.Write(ops...))
	require.NoError(t, s.Write(meta.Put("many!", nil), meta.Put("other", []byte("x")), meta.Delete("many/0003")))
	l.Resign()
	n.Close()

	n = start(t, cfg)
	defer n.Close()
	l = campaign(t, n)
	defer l.Resign()
	s = l.Store()
	var keys []string
	require.NoError(t, s.Scan(context.Background(), "many/", func(key string, _ []byte) error {
		keys = append(keys, key)
		return nil
	}))
	require.Len(t, keys, meta.MaxWrite-1)
	require.Equal(t, "many/0000", keys[0])
	require.Equal(t, "many/0004", keys[3])
	value, err := s.Load(context.Background(), "other")
	require.NoError(t, err)
	require.Equal(t, "x", string(value))
	value, err = s.Load(context.Background(), "none")
	require.NoError(t, err)
	require.Nil(t, value)
	require.Error(t, s.Write(make([]meta.Op, meta.MaxWrite+1)...))
}

func TestWriteIfAbsent(t *testing.T) {
	cfg := config(t, &clock{})
	cfg.Lease = time.Minute
	n := start(t, cfg)
	defer n.Close()
	l := campaign(t, n)
	defer l.Resign()
	ok, err := l.Store().WriteIfAbsent("a", meta.Put("a", []byte("1")), meta.Put("b", []byte("1")))
	require.NoError(t, err)
	require.True(t, ok)
	ok, err = l.Store().WriteIfAbsent("a", meta.Put("a", []byte("2")), meta.Put("b", []byte("2")))
	require.NoError(t, err)
	require.False(t, ok)
	require.True(t, l.Holds(), "a refused condition does not end the term")
	value, err := l.Store().Load(context.Background(), "b")
	require.NoError(t, err)
	require.Equal(t, "1", string(value))
}

// P1, P2, P10: a write of a replaced leader never takes effect.
func TestGuardedWriteFailsAfterLossOfLeadership(t *testing.T) {
	cfg := config(t, &clock{})
	cfg.Lease = time.Hour // so that only the guard can reject the write
	n := start(t, cfg)
	defer n.Close()
	l := campaign(t, n)
	defer l.Resign()
	require.NoError(t, l.Store().Write(meta.Put("a", []byte("mine"))))

	key := fmt.Sprintf("/pd/%d/leader", n.ClusterID())
	_, err := n.Etcd().Delete(context.Background(), key)
	require.NoError(t, err)
	_, err = n.Etcd().Put(context.Background(), key, `{"id":7,"name":"other"}`)
	require.NoError(t, err)

	require.ErrorIs(t, l.Store().Write(meta.Put("a", []byte("late"))), meta.ErrNotLeader)
	lost(t, l)
	require.False(t, l.Holds())
	_, err = l.Store().WriteIfAbsent("b", meta.Put("b", nil))
	require.ErrorIs(t, err, meta.ErrNotLeader)
	value, err := l.Store().Load(context.Background(), "a")
	require.NoError(t, err)
	require.Equal(t, "mine", string(value))
}

// P1: a leader whose lease has expired does not lead, and its writes fail.
func TestLeadershipEndsWithItsLease(t *testing.T) {
	mono := &clock{}
	cfg := config(t, mono)
	cfg.Lease = 5 * time.Second // a slow sync must not end it
	n := start(t, cfg)
	defer n.Close()
	l := campaign(t, n)
	m, ok := n.Leader()
	require.True(t, ok)
	require.Equal(t, n.Self(), m)
	require.True(t, l.Holds())
	first := l.End()
	require.Eventually(t, func() bool { return l.End().After(first) }, soon, poll, "the lease is not renewed")

	mono.ahead.Add(int64(time.Minute)) // as after a suspension of the process
	require.False(t, l.Holds())
	l.Resign()
	lost(t, l)
	require.ErrorIs(t, l.Store().Write(meta.Put("a", nil)), meta.ErrNotLeader)

	l = campaign(t, n)
	defer l.Resign()
	require.True(t, l.Holds())
	require.NoError(t, l.Store().Write(meta.Put("a", nil)))
}

// P1: a lapsed lease delays decisions until the next renewal, and does not end the term.
func TestALapsedLeaseIsRenewed(t *testing.T) {
	mono := &clock{}
	cfg := config(t, mono)
	cfg.Lease = 5 * time.Second // a slow sync must not end the term
	n := start(t, cfg)
	defer n.Close()
	l := campaign(t, n)
	defer l.Resign()
	lapsed := l.End()
	require.True(t, l.AwaitEnd(lapsed).After(lapsed))
	require.True(t, l.Confirm())

	_, err := n.Etcd().Delete(t.Context(), fmt.Sprintf("/pd/%d/leader", n.ClusterID()))
	require.NoError(t, err)
	require.Zero(t, l.AwaitEnd(mono.now().Add(cfg.Lease)), "no later renewal succeeds")
	require.False(t, l.Confirm())
}

func TestLeadershipEndsWhenItsKeyIsDeleted(t *testing.T) {
	n := start(t, config(t, &clock{}))
	defer n.Close()
	l := campaign(t, n)
	_, err := n.Etcd().Delete(context.Background(), fmt.Sprintf("/pd/%d/leader", n.ClusterID()))
	require.NoError(t, err)
	lost(t, l)
	l.Resign()
	campaign(t, n).Resign()
}

func TestStartReportsBadConfig(t *testing.T) {
	for name, change := range map[string]func(*meta.Config){
		"no client url":   func(c *meta.Config) { c.ClientURLs = nil },
		"no scheme":       func(c *meta.Config) { c.ClientURLs = []string{"127.0.0.1:2379"} },
		"initial cluster": func(c *meta.Config) { c.InitialCluster = "one" },
	} {
		t.Run(name, func(t *testing.T) {
			cfg := config(t, &clock{})
			change(&cfg)
			_, err := meta.Start(context.Background(), cfg)
			require.Error(t, err)
		})
	}
}

// PD's recovery tool writes the cluster id as 8 bytes; both forms are accepted.
func TestClusterIDIsReadInBothForms(t *testing.T) {
	cfg := config(t, &clock{})
	n := start(t, cfg)
	for _, form := range []struct {
		value string
		id    uint64
	}{
		{"6938697654321098765", 6938697654321098765},
		{"12345678", 12345678},
		{"\x60\x4b\x2f\x01\x00\x00\x00\x09", 0x604b2f0100000009},
	} {
		_, err := n.Etcd().Put(context.Background(), "/pd/cluster_id", form.value)
		require.NoError(t, err)
		n.Close()
		n = start(t, cfg)
		require.Equal(t, form.id, n.ClusterID())
	}
	_, err := n.Etcd().Put(context.Background(), "/pd/cluster_id", "none")
	require.NoError(t, err)
	n.Close()
	_, err = meta.Start(context.Background(), cfg)
	require.ErrorContains(t, err, `cluster id "none" in etcd is not a number above 0`)
}
