package server

import (
	"context"
	"testing"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/proto/gc"
)

// The asynchronous commit of these tests began at one second, and its locks live for another.
const (
	asyncStart, asyncTTL      = 1000 << keys.LogicalBits, 1000
	beforeExpiry, afterExpiry = 1500 << keys.LogicalBits, 3000 << keys.LogicalBits
	// asyncCommitTS is the min_commit_ts of its primary lock, which is the greatest one.
	asyncCommitTS = asyncStart + 9
)

// abandonAsync returns a store with some locks of an asynchronous commit of the keys a, b and c. The store's
// sweeps end with an error, unless that is nil.
func abandonAsync(t *testing.T, sweepErr error, locked ...string) (store tikvpb.TikvClient) {
	_, conn := startServer(t, newStandalone(t, memdb.New()), Dependencies{
		Timestamp: func(context.Context) (uint64, error) { return asyncStart, nil },
		Sweep: func(ctx context.Context, sweep *gc.Sweep) error {
			err := sweepErr
			for err == nil && sweep.Next() != nil {
				var resp gc.Response
				if resp, err = sweep.Next().Send(ctx, store, &kvrpcpb.Context{}); err == nil {
					err = sweep.Answer(resp, nil)
				}
			}
			return err
		},
	})
	store = tikvpb.NewTikvClient(conn)
	for _, key := range locked {
		req := &kvrpcpb.PrewriteRequest{
			PrimaryLock: []byte("a"), StartVersion: asyncStart, LockTtl: asyncTTL, UseAsyncCommit: true,
			Mutations: []*kvrpcpb.Mutation{{Key: []byte(key), Value: []byte("v")}},
		}
		if key == "a" {
			req.Secondaries, req.MinCommitTs = [][]byte{[]byte("b"), []byte("c")}, asyncCommitTS
		}
		resp, err := store.KvPrewrite(t.Context(), req)
		require.NoError(t, err)
		require.NotZero(t, resp.MinCommitTs)
	}
	return store
}

func asyncStatus(t *testing.T, store tikvpb.TikvClient, now uint64) *kvrpcpb.CheckTxnStatusResponse {
	resp, err := store.KvCheckTxnStatus(t.Context(), &kvrpcpb.CheckTxnStatusRequest{
		PrimaryKey: []byte("a"), LockTs: asyncStart, CurrentTs: now,
	})
	require.NoError(t, err)
	return resp
}

// T35: TiKV's clients for Rust, Python and Java get the outcome instead of the lock.
func TestAStoreEndsAnAsynchronousCommitForASingleCall(t *testing.T) {
	for want, locked := range map[uint64][]string{asyncCommitTS: {"a", "b", "c"}, 0: {"a", "b"}} {
		for name, now := range map[string]uint64{"a read": afterExpiry, "gc": keys.MaxTimestamp} {
			store := abandonAsync(t, nil, locked...)
			require.NotNil(t, asyncStatus(t, store, beforeExpiry).LockInfo, "the transaction is alive")
			require.Equal(t, &kvrpcpb.CheckTxnStatusResponse{CommitVersion: want}, asyncStatus(t, store, now), name)
		}
		resp, err := abandonAsync(t, nil, locked...).KvCleanup(t.Context(),
			&kvrpcpb.CleanupRequest{Key: []byte("a"), StartVersion: asyncStart})
		require.NoError(t, err)
		require.Equal(t, &kvrpcpb.CleanupResponse{CommitVersion: want}, resp)
	}
}

// T35: the client must not see the lock either if the region of another key does not answer.
func TestAnAsynchronousCommitThatCannotEndStaysHidden(t *testing.T) {
	resp := asyncStatus(t, abandonAsync(t, errors.New("no leader"), "a", "b"), keys.MaxTimestamp)
	require.NotNil(t, resp.RegionError)
	require.Nil(t, resp.LockInfo)
}
