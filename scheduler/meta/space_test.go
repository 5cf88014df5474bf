package meta_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/shoal-kv/shoal/scheduler/meta"
)

const mib = 1 << 20

// etcd's history fills the quota first, and is removed without help. Then stored data fills it again, until
// the data is deleted and Defragment is called. The leader can always write.
func TestTheQuotaIsUsedUp(t *testing.T) {
	cfg := config(t, &clock{})
	cfg.Quota, cfg.Lease = 8*mib, time.Minute
	n := start(t, cfg)
	defer n.Close()
	l := campaign(t, n)
	defer l.Resign()
	etcd := etcdClient(t, n)
	fill := func(key func(i int) string) error {
		for i := range 256 {
			if _, err := etcd.Put(t.Context(), key(i), strings.Repeat("x", mib/16)); err != nil {
				return err
			}
		}
		return nil
	}
	require.ErrorIs(t, fill(func(int) string { return "/same" }), rpctypes.ErrNoSpace)
	require.NoError(t, l.Store().Write(meta.Put("a", []byte("1"))))
	require.Eventually(t, func() bool { return !n.Space().Full }, soon, poll)
	require.Less(t, n.Space().Size, int64(4*mib))

	require.ErrorIs(t, fill(func(i int) string { return fmt.Sprint("/other/", i) }), rpctypes.ErrNoSpace)
	require.True(t, n.Space().Full)
	// The file reaches the quota with some free pages, whose removal alone could make room.
	require.NoError(t, l.Store().Write(meta.Put("a", make([]byte, 2*mib))))
	require.NoError(t, n.Defragment(t.Context()))
	require.True(t, n.Space().Full, "all of it is in use")
	_, err := etcd.Get(t.Context(), "/same")
	require.NoError(t, err)

	_, err = etcd.Delete(t.Context(), "/other/", clientv3.WithPrefix())
	require.NoError(t, err)
	require.NoError(t, n.Defragment(t.Context()))
	require.False(t, n.Space().Full)
	_, err = etcd.Put(t.Context(), "/other/0", "y")
	require.NoError(t, err)
	require.True(t, l.Holds())
}

// A member does not defragment while another one does, however long that takes.
func TestDefragmentationWaitsForItsTurn(t *testing.T) {
	n := start(t, config(t, &clock{}))
	defer n.Close()
	etcd := n.Etcd()
	session, err := concurrency.NewSession(etcd)
	require.NoError(t, err)
	turns := fmt.Sprintf("/pd/%d/defragment", n.ClusterID())
	other := concurrency.NewMutex(session, turns)
	require.NoError(t, other.Lock(t.Context()))

	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- n.Defragment(ctx) }()
	require.Eventually(t, func() bool {
		waiting, err := etcd.Get(t.Context(), turns, clientv3.WithPrefix())
		return err == nil && len(waiting.Kvs) == 2
	}, soon, poll)
	cancel()
	require.ErrorContains(t, <-done, "not this member's turn")

	require.NoError(t, session.Close())
	require.NoError(t, n.Defragment(t.Context()))
}

// A start defragments a file that is mostly unused.
func TestDefragmentationAtTheStart(t *testing.T) {
	cfg := config(t, &clock{})
	n := start(t, cfg)
	etcd := etcdClient(t, n)
	for range 20 {
		_, err := etcd.Put(t.Context(), "/same", strings.Repeat("x", mib))
		require.NoError(t, err)
	}
	res, err := etcd.Delete(t.Context(), "/same")
	require.NoError(t, err)
	_, err = etcd.Compact(t.Context(), res.Header.Revision, clientv3.WithCompactPhysical())
	require.NoError(t, err)
	require.Greater(t, n.Space().Size, int64(16*mib))
	n.Close()
	n = start(t, cfg)
	defer n.Close()
	require.Less(t, n.Space().Size, int64(mib))
}
