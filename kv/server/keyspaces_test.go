package server

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
)

// holding makes a server serve a cluster that holds data of a kind. If that is empty, the first write
// determines it.
func holding(held *registration.Data) func(context.Context, registration.Data, bool) (registration.Data, error) {
	return func(_ context.Context, kind registration.Data, write bool) (registration.Data, error) {
		if *held == "" && write {
			*held = kind
		}
		if *held != "" && !held.Serves(kind) {
			return *held, errors.New("one kind of data only")
		}
		return *held, nil
	}
}

const (
	rawPrefix = "r\x00\x00\x00"
	txnPrefix = "x\x00\x00\x00"
)

// Each cell of the table of clusters and requests: served, or rejected with an error that names the reason.
func TestWhichRequestsAreServed(t *testing.T) {
	const (
		served  = ""
		other   = "one kind of data only"
		version = "Api version in request does not match with TiKV storage, cmd: "
		mode    = "Key mode mismatched with the request mode, cmd: "
	)
	v1, v2 := &kvrpcpb.Context{}, &kvrpcpb.Context{ApiVersion: keyspace.V2}
	for _, tc := range []struct {
		held           registration.Data
		raw1, txn1     string
		raw2, txn2     string
		txn1r, txn1x   string // with keys that begin with r and x
		raw2ww, txn2ww string // with keys of the other mode
	}{
		{"", served, served, served, served, served, served, mode, mode},
		{registration.RawData, served, other, version, version, other, other, version, version},
		{registration.TxnData, other, served, version, version, served, served, version, version},
		{registration.KeyspaceData, version, served, served, served, mode, mode, mode, mode},
	} {
		for _, q := range []struct {
			name, key string
			raw       bool
			c         *kvrpcpb.Context
			want      string
		}{
			{"V1 raw", "k", true, v1, tc.raw1},
			{"V1 transaction", "k", false, v1, tc.txn1},
			{"V2 raw", rawPrefix + "k", true, v2, tc.raw2},
			{"V2 transaction", txnPrefix + "k", false, v2, tc.txn2},
			{"V1 transaction with r", rawPrefix + "k", false, v1, tc.txn1r},
			{"V1 transaction with x", txnPrefix + "k", false, v1, tc.txn1x},
			{"V2 raw with x", txnPrefix + "k", true, v2, tc.raw2ww},
			{"V2 transaction without mode", "k", false, v2, tc.txn2ww},
		} {
			t.Run(string(tc.held)+"/"+q.name, func(t *testing.T) {
				for _, write := range []bool{false, true} {
					held := tc.held
					s := NewServer(newStandalone(t, memdb.New()), Dependencies{Serves: holding(&held)})
					err, cmd := point(t, s, q.c, q.key, q.raw, write)
					switch {
					case q.want == served:
						require.Empty(t, err)
					case q.want == other:
						require.Contains(t, err, other)
					default:
						require.Contains(t, err, q.want+cmd+", storage: ")
					}
				}
			})
		}
	}
}

// point reads or writes one key, and returns the error's text and the name of the command.
func point(t *testing.T, s *Server, c *kvrpcpb.Context, key string, raw, write bool) (failed, cmd string) {
	ctx := t.Context()
	switch {
	case raw && write:
		resp, err := s.RawPut(ctx, &kvrpcpb.RawPutRequest{Context: c, Key: []byte(key), Value: []byte("v")})
		require.NoError(t, err)
		return resp.Error, "raw_put"
	case raw:
		resp, err := s.RawGet(ctx, &kvrpcpb.RawGetRequest{Context: c, Key: []byte(key)})
		require.NoError(t, err)
		return resp.Error, "raw_get"
	case write:
		resp, err := s.KvPrewrite(ctx, &kvrpcpb.PrewriteRequest{
			Context: c, Mutations: []*kvrpcpb.Mutation{{Op: kvrpcpb.Op_Put, Key: []byte(key), Value: []byte("v")}},
			PrimaryLock: []byte(key), StartVersion: 7, LockTtl: 1000,
		})
		require.NoError(t, err)
		for _, e := range resp.Errors {
			failed += e.Abort
		}
		return failed, "prewrite"
	}
	resp, err := s.KvGet(ctx, &kvrpcpb.GetRequest{Context: c, Key: []byte(key), Version: 9})
	require.NoError(t, err)
	return resp.GetError().GetAbort(), "get"
}

// Ranges must lie in their mode. Commands that end transactions serve both versions.
func TestRangesStayInTheirMode(t *testing.T) {
	held := registration.KeyspaceData
	s, ctx := NewServer(newStandalone(t, memdb.New()), Dependencies{Serves: holding(&held)}), context.Background()
	v2 := &kvrpcpb.Context{ApiVersion: keyspace.V2}
	for _, tc := range []struct {
		start, end string
		reverse    bool
		raw, txn   bool
	}{
		{rawPrefix, "r\x00\x00\x01", false, true, false},
		{"r\x00\x00\x01", rawPrefix, true, true, false},
		{rawPrefix, "s", false, true, false},
		{rawPrefix, "", false, false, false},
		{txnPrefix, "y", false, false, true},
		{txnPrefix, "z", false, false, false},
		{"a", "b", false, false, false},
	} {
		start, end := []byte(tc.start), []byte(tc.end)
		raw, err := s.RawScan(ctx, &kvrpcpb.RawScanRequest{
			Context: v2, StartKey: start, EndKey: end, Limit: 9, Reverse: tc.reverse,
		})
		require.NoError(t, err)
		require.Equal(t, tc.raw, raw.RegionError == nil, "%q to %q: %v", start, end, raw.RegionError)
		txn, err := s.KvScan(ctx, &kvrpcpb.ScanRequest{
			Context: v2, StartKey: start, EndKey: end, Limit: 9, Reverse: tc.reverse, Version: 9,
		})
		require.NoError(t, err)
		require.Equal(t, tc.txn, txn.Error == nil, "%q to %q: %v", start, end, txn.Error)
		if tc.reverse {
			continue
		}
		deleted, err := s.KvDeleteRange(ctx, &kvrpcpb.DeleteRangeRequest{Context: v2, StartKey: start, EndKey: end})
		require.NoError(t, err)
		require.Equal(t, tc.txn, deleted.Error == "", "%q to %q: %v", start, end, deleted.Error)
	}
	for _, tc := range []struct {
		start, end string
		served     bool
	}{{"a", "r", true}, {"s", "t", true}, {"a", "s", false}, {"", "", false}, {"w", "y", false}} {
		deleted, err := s.KvDeleteRange(ctx, &kvrpcpb.DeleteRangeRequest{StartKey: []byte(tc.start), EndKey: []byte(tc.end)})
		require.NoError(t, err)
		require.Equal(t, tc.served, deleted.Error == "", "%q to %q: %v", tc.start, tc.end, deleted.Error)
	}
	locks, err := s.KvScanLock(ctx, &kvrpcpb.ScanLockRequest{MaxVersion: 9})
	require.NoError(t, err)
	require.Nil(t, locks.Error)
}

// A raw key, a key of a transaction, and a key of version 1 differ, although their users chose the same name.
// Scans of version 1 omit the keys of keyspaces.
func TestKeyspacesBesideVersion1(t *testing.T) {
	held := registration.KeyspaceData
	s, ctx := NewServer(newStandalone(t, memdb.New()), Dependencies{Serves: holding(&held)}), context.Background()
	v2 := &kvrpcpb.Context{ApiVersion: keyspace.V2}
	write := func(c *kvrpcpb.Context, key string, ts uint64) {
		keys := [][]byte{[]byte(key)}
		prewritten, err := s.KvPrewrite(ctx, &kvrpcpb.PrewriteRequest{
			Context: c, Mutations: []*kvrpcpb.Mutation{{Op: kvrpcpb.Op_Put, Key: keys[0], Value: []byte(key)}},
			PrimaryLock: keys[0], StartVersion: ts, LockTtl: 1000,
		})
		require.NoError(t, err)
		require.Empty(t, prewritten.Errors)
		committed, err := s.KvCommit(ctx, &kvrpcpb.CommitRequest{
			Context: c, Keys: keys, StartVersion: ts, CommitVersion: ts + 1,
		})
		require.NoError(t, err)
		require.Nil(t, committed.Error)
	}
	write(nil, "a", 1)
	write(v2, txnPrefix+"a", 3)
	write(nil, "y", 5)
	put, err := s.RawPut(ctx, &kvrpcpb.RawPutRequest{Context: v2, Key: []byte(rawPrefix + "a"), Value: []byte("raw")})
	require.NoError(t, err)
	require.Empty(t, put.Error)

	got, err := s.RawGet(ctx, &kvrpcpb.RawGetRequest{Context: v2, Key: []byte(rawPrefix + "a")})
	require.NoError(t, err)
	require.Equal(t, "raw", string(got.Value))
	scan := func(c *kvrpcpb.Context, start, end string, reverse bool) (found []string) {
		resp, err := s.KvScan(ctx, &kvrpcpb.ScanRequest{
			Context: c, StartKey: []byte(start), EndKey: []byte(end), Limit: 9, Version: 9, Reverse: reverse,
		})
		require.NoError(t, err)
		for _, pair := range resp.Pairs {
			found = append(found, string(pair.Key))
		}
		return found
	}
	require.Equal(t, []string{"a", "y"}, scan(nil, "", "", false))
	require.Equal(t, []string{"y", "a"}, scan(nil, "", "", true))
	require.Equal(t, []string{txnPrefix + "a"}, scan(v2, txnPrefix, "y", false))
}

// The flags of a value decide whether it expires, also on a store without TTL mode.
func TestTTLInKeyspaces(t *testing.T) {
	var held registration.Data
	w, ctx := wallAt(1000), context.Background()
	s := NewServer(newStandalone(t, memdb.New()), Dependencies{Serves: holding(&held), Wall: w.now})
	v2 := &kvrpcpb.Context{ApiVersion: keyspace.V2}
	for key, ttl := range map[string]uint64{"brief": 10, "lasting": 0} {
		put, err := s.RawPut(ctx, &kvrpcpb.RawPutRequest{Context: v2, Key: []byte(rawPrefix + key), Value: []byte("v"), Ttl: ttl})
		require.NoError(t, err)
		require.Empty(t, put.Error)
	}
	ttl := func(key string) *kvrpcpb.RawGetKeyTTLResponse {
		resp, err := s.RawGetKeyTTL(ctx, &kvrpcpb.RawGetKeyTTLRequest{Context: v2, Key: []byte(rawPrefix + key)})
		require.NoError(t, err)
		return resp
	}
	require.Equal(t, &kvrpcpb.RawGetKeyTTLResponse{Ttl: 10}, ttl("brief"))
	require.Equal(t, &kvrpcpb.RawGetKeyTTLResponse{}, ttl("lasting"))
	w.Store(1010)
	require.True(t, ttl("brief").NotFound)
	scanned, err := s.RawScan(ctx, &kvrpcpb.RawScanRequest{
		Context: v2, StartKey: []byte(rawPrefix), EndKey: []byte("s"), Limit: 9,
	})
	require.NoError(t, err)
	require.Equal(t, []*kvrpcpb.KvPair{{Key: []byte(rawPrefix + "lasting"), Value: []byte("v")}}, scanned.Kvs)
	require.Equal(t, time.Unix(1010, 999_999_999), s.now())
}

// A request that has waited for a lock since before the cluster reserved the keys of keyspaces writes none of
// them.
func TestWaitingWritesAreCheckedAgain(t *testing.T) {
	held, reserved := registration.TxnData, atomic.Bool{}
	s, ctx := NewServer(newStandalone(t, memdb.New()), Dependencies{
		Serves:   holding(&held),
		Reserved: reserved.Load,
	}), t.Context()
	defer func() { s.Drain(); s.Wait() }()
	s.executor.machine.After = func(time.Duration, func()) {} // or the wait would end after a second
	lock := func(start uint64) *kvrpcpb.PessimisticLockResponse {
		resp, err := s.KvPessimisticLock(ctx, &kvrpcpb.PessimisticLockRequest{
			Mutations:   []*kvrpcpb.Mutation{{Op: kvrpcpb.Op_PessimisticLock, Key: []byte("x1")}},
			PrimaryLock: []byte("x1"), StartVersion: start, ForUpdateTs: start, LockTtl: 60_000, WaitTimeout: 60_000,
			WakeUpMode: kvrpcpb.PessimisticLockWakeUpMode_WakeUpModeForceLock,
		})
		require.NoError(t, err)
		return resp
	}
	require.Empty(t, lock(10).Errors)
	second := make(chan *kvrpcpb.PessimisticLockResponse, 1)
	go func() { second <- lock(20) }()
	require.Eventually(t, func() bool { return s.metrics.conflicts.waiting.Load() == 1 }, time.Minute, time.Millisecond)
	reserved.Store(true)
	s.AwaitSubmitted()
	_, err := s.KVPessimisticRollback(ctx, &kvrpcpb.PessimisticRollbackRequest{StartVersion: 10, ForUpdateTs: 10, Keys: [][]byte{[]byte("x1")}})
	require.NoError(t, err)
	got := <-second
	require.Contains(t, got.RegionError.GetMessage(), "has begun to reserve", "%v", got)
	require.Contains(t, lock(30).Errors[0].Abort, "Key mode mismatched")
}
