package server

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/gc"
)

// A client with the right read ends the transactions of dead clients by their true outcomes, and can change
// nothing else.
func TestAReaderEndsOnlyWhatIsOver(t *testing.T) {
	s := newGuarded(t, access.Enforced, access.Grant{Certificate: "reader", Right: access.Read})
	at := func(ms uint64) uint64 { return ms << keys.LogicalBits }
	s.deps.Wall = func() time.Time { return time.UnixMilli(10_000) }
	root, reader := calledBy(t, "root"), calledBy(t, "reader")
	s.deps.Sweep = func(_ context.Context, sweep *gc.Sweep) error {
		for sweep.Next() != nil {
			r := newReceived(otherMethod, sweep.Next().Body.(request.Request))
			s.newTask(r)
			if err := sweep.Answer(s.perform(root, r), nil); err != nil {
				return err
			}
		}
		return nil
	}
	lock := func(start, ttl uint64, primary string, all ...string) {
		req := &kvrpcpb.PrewriteRequest{PrimaryLock: []byte(primary), StartVersion: start, LockTtl: ttl}
		for _, key := range all {
			req.Mutations = append(req.Mutations, &kvrpcpb.Mutation{Key: []byte(key), Value: []byte("v")})
		}
		resp, err := s.KvPrewrite(root, req)
		require.NoError(t, err)
		require.Empty(t, resp.Errors)
	}
	state := func(key string) string {
		resp, err := s.MvccGetByKey(root, &kvrpcpb.MvccGetByKeyRequest{Key: []byte(key)})
		require.NoError(t, err)
		switch {
		case resp.Info.Lock != nil:
			return "locked"
		case len(resp.Info.Writes) > 0:
			return resp.Info.Writes[0].Type.String()
		}
		return "nothing"
	}
	status := func(key string, start uint64) *kvrpcpb.CheckTxnStatusResponse {
		resp, err := s.KvCheckTxnStatus(reader, &kvrpcpb.CheckTxnStatusRequest{
			PrimaryKey: []byte(key), LockTs: start, CurrentTs: keys.MaxTimestamp,
			RollbackIfNotExist: true, ForceSyncCommit: true,
		})
		require.NoError(t, err)
		return resp
	}
	resolve := func(start, commit uint64, all ...[]byte) string {
		resp, err := s.KvResolveLock(reader, &kvrpcpb.ResolveLockRequest{
			StartVersion: start, CommitVersion: commit, Keys: all,
		})
		require.NoError(t, err)
		require.Nil(t, resp.RegionError)
		return resp.Error.GetAbort()
	}

	lock(at(1000), 600_000, "alive", "alive")
	require.NotZero(t, status("alive", at(1000)).LockTtl)
	require.Contains(t, resolve(at(1000), 0), "may not end a transaction that is alive")
	require.Contains(t, resolve(at(1000), at(1001), []byte("alive")), "may not end a transaction that is alive")
	require.Equal(t, "locked", state("alive"))

	lock(at(2000), 100, "won", "won", "won2")
	_, err := s.KvCommit(root, &kvrpcpb.CommitRequest{Keys: [][]byte{[]byte("won")}, StartVersion: at(2000), CommitVersion: at(2001)})
	require.NoError(t, err)
	status("won2", at(2000))
	require.Equal(t, "locked", state("won2"), "a secondary key does not pass for the primary one")
	require.Empty(t, resolve(at(2000), 0))
	require.Equal(t, "Put", state("won2"))

	lock(at(3000), 100, "never", "lost")
	require.Equal(t, kvrpcpb.Action_LockNotExistDoNothing, status("never", at(3000)).Action)
	require.Empty(t, resolve(at(3000), at(3001), []byte("lost")))
	require.Equal(t, "Rollback", state("lost"))

	long := strings.Repeat("k", 64<<10)
	status(long, at(4000))
	require.Empty(t, resolve(at(4000), 0, []byte(long)))
	require.Equal(t, "nothing", state(long))
	secondary, err := s.KvCheckSecondaryLocks(reader, &kvrpcpb.CheckSecondaryLocksRequest{
		Keys: [][]byte{[]byte("other")}, StartVersion: at(1000),
	})
	require.NoError(t, err)
	require.Contains(t, secondary.Error.GetAbort(), "permission denied")
}
