package txn

import (
	"context"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
)

func getAt(version uint64, c *kvrpcpb.Context) *kvrpcpb.GetRequest {
	return &kvrpcpb.GetRequest{Context: c, Key: b("p"), Version: version}
}

// The primary key p was written at 5 and 20, and transaction 10 has a lock on it.
func TestReadersAndLocks(t *testing.T) {
	old := &kvrpcpb.GetResponse{Value: b("old")}
	lock := kvLock{"p", keys.Lock{Kind: keys.KindPut, Primary: b("p"), StartTS: 10, Value: b("new")}}
	with := func(change func(*keys.Lock)) []any {
		l := lock
		change(&l.Lock)
		return []any{write(4, 5, "p", "old"), l}
	}
	plainLock := with(func(*keys.Lock) {})
	blocked := &kvrpcpb.GetResponse{Error: &kvrpcpb.KeyError{Locked: lockInfo(b("p"), &lock.Lock)}}
	async := lock
	async.AsyncCommit = true
	conflict := func(ts, at uint64, primary []byte) *kvrpcpb.GetResponse {
		return &kvrpcpb.GetResponse{Error: &kvrpcpb.KeyError{Conflict: &kvrpcpb.WriteConflict{
			StartTs: 12, ConflictTs: ts, ConflictCommitTs: at, Key: b("p"), Primary: primary,
			Reason: kvrpcpb.WriteConflict_RcCheckTs,
		}}}
	}
	rc := &kvrpcpb.Context{IsolationLevel: kvrpcpb.IsolationLevel_RC}
	check := &kvrpcpb.Context{IsolationLevel: kvrpcpb.IsolationLevel_RCCheckTS}
	committed := &kvrpcpb.Context{CommittedLocks: []uint64{10}}
	runCases(t, []kvCase{
		{"locked", plainLock, getAt(12, nil), blocked, ""},
		{"locked at the reader's own version", plainLock, getAt(10, nil), blocked, ""},
		{"began later", plainLock, getAt(9, nil), old, ""},
		{"changes nothing", with(func(l *keys.Lock) { l.Kind = keys.KindLock }), getAt(12, nil), old, ""},
		{"pessimistic", with(func(l *keys.Lock) { l.Kind = keys.KindPessimistic }), getAt(12, nil), old, ""},
		{"cannot commit so early", with(func(l *keys.Lock) { l.MinCommitTS = 13 }), getAt(12, nil), old, ""},
		{"resolved", plainLock, getAt(12, &kvrpcpb.Context{ResolvedLocks: []uint64{10}}), old, ""},
		{"committed", plainLock, getAt(12, committed), &kvrpcpb.GetResponse{Value: b("new")}, ""},
		{
			"committed deletion", with(func(l *keys.Lock) { l.Kind, l.Value = keys.KindDelete, nil }), getAt(12, committed),
			&kvrpcpb.GetResponse{NotFound: true}, "",
		},
		{
			"committed, at which timestamp", plainLock,
			&kvrpcpb.GetRequest{Key: b("p"), Version: 12, Context: committed, NeedCommitTs: true}, blocked, "",
		},
		{"newest data, primary key", plainLock, getAt(keys.MaxTimestamp, nil), old, ""},
		{
			"newest data, on a replica", plainLock, getAt(keys.MaxTimestamp, &kvrpcpb.Context{ReplicaRead: true}), blocked, "",
		},
		{
			"newest data, async commit",
			[]any{async},
			getAt(keys.MaxTimestamp, nil),
			&kvrpcpb.GetResponse{Error: &kvrpcpb.KeyError{Locked: lockInfo(b("p"), &async.Lock)}}, "",
		},
		{"read committed", plainLock, getAt(12, rc), old, ""},
		{"read committed with a check, locked", plainLock, getAt(12, check), conflict(10, 0, b("p")), ""},
		{
			"read committed with a check, changed",
			[]any{write(4, 5, "p", "old"), write(14, 15, "p", "new")},
			getAt(12, check), conflict(14, 15, nil), "",
		},
		{"read committed with a check", []any{write(4, 5, "p", "old")}, getAt(12, check), old, ""},
		{
			"when it was committed",
			[]any{write(4, 5, "p", "old")},
			&kvrpcpb.GetRequest{Key: b("p"), Version: 12, NeedCommitTs: true},
			&kvrpcpb.GetResponse{Value: b("old"), CommitTs: 5}, "",
		},
	})
}

// A locked key is in the answer with its error: a client assumes that a missing key does not exist.
func TestBatchGet(t *testing.T) {
	d := newKVData(t)
	d.given(write(4, 5, "c", "1"), write(4, 5, "d", "2"), write(6, 7, "d", ""), prewriteOf(8, put("e", "3")))
	got := d.do(&kvrpcpb.BatchGetRequest{Keys: [][]byte{b("e"), b("d"), b("x"), b("c")}, Version: 9, NeedCommitTs: true})
	lock := &kvrpcpb.LockInfo{PrimaryLock: b("p"), Key: b("e"), LockVersion: 8, LockTtl: 100}
	require.Equal(t, &kvrpcpb.BatchGetResponse{Pairs: []*kvrpcpb.KvPair{
		{Key: b("e"), Error: &kvrpcpb.KeyError{Locked: lock}}, {Key: b("c"), Value: b("1"), CommitTs: 5},
	}}, got)
}

// Scans return the same in both directions, in pages of any size, whatever is between the keys: old versions,
// rollbacks, deleted and locked keys.
func TestScanPages(t *testing.T) {
	d, long := newKVData(t), strings.Repeat("x", keys.MaxShortValue+1)
	for ts := uint64(10); ts < 60; ts += 2 { // many versions, the last ones too new
		d.given(write(ts, ts+1, "c", fmt.Sprint(ts)), write(ts, ts+1, "e", long))
	}
	d.given(write(1, 2, "b", "1"), write(3, 4, "b", ""), write(1, 2, "d", "1"), prewriteOf(20, put("d", "2")),
		&kvrpcpb.BatchRollbackRequest{StartVersion: 15, Keys: [][]byte{b("ca")}}, prewriteOf(20, put("f", "new")),
		write(1, 2, "x", "last"), write(70, 71, "xa", "too new"))
	want := []string{"c=28", "d locked", "e=" + long, "f locked", "x=last"}
	for limit := range uint32(7) {
		for _, reverse := range []bool{false, true} {
			for _, keyOnly := range []bool{false, true} {
				require.Equal(t, want, d.scan(limit+1, reverse, keyOnly, long), "%d %t %t", limit+1, reverse, keyOnly)
			}
		}
	}
}

// scan reads the region page by page, as a client does, and returns the pairs in ascending order.
func (d *kvData) scan(limit uint32, reverse, keyOnly bool, long string) (all []string) {
	req := &kvrpcpb.ScanRequest{
		StartKey: b("b"), EndKey: b("y"), Version: 30, Limit: limit, Reverse: reverse,
		KeyOnly: keyOnly,
	}
	if reverse {
		req.StartKey, req.EndKey = req.EndKey, req.StartKey
	}
	values := map[string]string{"c": "28", "e": long, "x": "last"}
	for {
		resp := d.do(req).(*kvrpcpb.ScanResponse)
		require.Nil(d.t, resp.Error)
		for _, p := range resp.Pairs {
			text := fmt.Sprintf("%s=%s", p.Key, p.Value)
			if p.Error != nil {
				text = fmt.Sprintf("%s locked", p.Key)
			} else if keyOnly {
				require.Empty(d.t, p.Value)
				text += values[string(p.Key)]
			}
			if req.StartKey = append(p.Key, 0); reverse {
				all, req.StartKey = append([]string{text}, all...), p.Key
			} else {
				all = append(all, text)
			}
		}
		if len(resp.Pairs) < int(limit) {
			return all
		}
	}
}

// A page is never truncated: if it would exceed a limit, the scan fails.
func TestReadLimits(t *testing.T) {
	d := newKVData(t)
	value := strings.Repeat("v", 100)
	d.given(write(1, 2, "c", value), write(1, 2, "d", value), write(1, 2, "e", value))
	d.rules = plain
	get, scan := &kvrpcpb.BatchGetRequest{Keys: [][]byte{b("c"), b("d"), b("e")}, Version: 3},
		&kvrpcpb.ScanRequest{StartKey: b("b"), Version: 3, Limit: 3}
	const size = "max response size exceeded, size: 303, limit: 300"
	require.Contains(t, d.refusal(get).Abort, size)
	require.Contains(t, d.refusal(scan).Abort, size)
	require.NotNil(t, d.do(&kvrpcpb.GetRequest{Key: b("a")}).GetRegionError().KeyNotInRegion)
	require.NotNil(t, d.do(&kvrpcpb.ScanRequest{StartKey: b("a"), Limit: 1}).GetRegionError().KeyNotInRegion)
}

// refusal returns the error of a rejected response, which must be in both places where clients look for it.
func (d *kvData) refusal(req request.Request) *kvrpcpb.KeyError {
	resp := d.do(req).(interface {
		GetError() *kvrpcpb.KeyError
		GetPairs() []*kvrpcpb.KvPair
	})
	require.NotNil(d.t, resp.GetError())
	require.Equal(d.t, []*kvrpcpb.KvPair{{Error: resp.GetError()}}, resp.GetPairs())
	return resp.GetError()
}

// A rejected page also has its error in a pair, and none of the rows before it.
func TestRefusedPages(t *testing.T) {
	d := newKVData(t)
	d.given(write(1, 2, "c", "1"), write(7, 8, "d", "2"))
	check := &kvrpcpb.Context{IsolationLevel: kvrpcpb.IsolationLevel_RCCheckTS}
	get := &kvrpcpb.BatchGetRequest{Context: check, Keys: [][]byte{b("c"), b("d")}, Version: 5}
	scan := &kvrpcpb.ScanRequest{Context: check, StartKey: b("b"), Version: 5, Limit: 9}
	require.EqualValues(t, 8, d.refusal(get).Conflict.ConflictCommitTs)
	require.EqualValues(t, 8, d.refusal(scan).Conflict.ConflictCommitTs)
	scan.StartKey = b("a")
	require.Equal(t, &kvrpcpb.ScanResponse{RegionError: d.do(scan).GetRegionError()}, d.do(scan))
}

// A scan below a safe point that clients do not know yet is repeated until they know it.
func TestScansBelowANewSafePoint(t *testing.T) {
	d, isNew := newKVData(t), true
	d.rules.SafePoint, d.rules.NewSafePoint = func() uint64 { return 10 }, func() bool { return isNew }
	scan := &kvrpcpb.ScanRequest{StartKey: b("b"), Version: 9, Limit: 1}
	require.Contains(t, d.do(scan).GetRegionError().GetReadIndexNotReady().GetReason(), "GC life time is shorter")
	isNew = false
	require.Nil(t, d.do(scan).GetRegionError())
	isNew, scan.Version = true, 10
	require.Nil(t, d.do(scan).GetRegionError())
}

// A scan may ask for any number of rows. Short ones count with the memory that they need.
func TestScansOfAnyLength(t *testing.T) {
	d := newKVData(t)
	d.given(write(1, 2, "c", "1"), write(1, 2, "d", "1"), write(1, 2, "e", "1"))
	scan := &kvrpcpb.ScanRequest{StartKey: b("b"), Version: 5, Limit: math.MaxUint32}
	require.Len(t, d.do(scan).(*kvrpcpb.ScanResponse).Pairs, 3)
	d.rules = &request.Rules{Limits: request.Limits{MaxResponseSize: 3 * request.PairSize}.WithDefaults()}
	require.Len(t, d.do(scan).(*kvrpcpb.ScanResponse).Pairs, 3)
	d.given(write(1, 2, "f", "1"))
	require.Contains(t, d.refusal(scan).Abort, "max response size exceeded, size: 384, limit: 288")
}

// A long scan that finds nothing ends with its deadline.
func TestLongWalksEnd(t *testing.T) {
	d := newKVData(t)
	rollback := &kvrpcpb.BatchRollbackRequest{StartVersion: 5}
	for i := range 2 * request.DeadlineStride {
		rollback.Keys = append(rollback.Keys, fmt.Appendf(nil, "c%04d", i))
	}
	d.given(rollback, prewriteOf(9, func() (all []*kvrpcpb.Mutation) {
		for _, key := range rollback.Keys {
			all = append(all, put(string(key), "v"))
		}
		return all
	}()...))
	gone, cancel := context.WithCancel(context.Background())
	cancel()
	for _, req := range []request.Request{
		&kvrpcpb.ScanRequest{StartKey: b("b"), Version: 8, Limit: 1},
		&kvrpcpb.BatchGetRequest{Keys: rollback.Keys, Version: 8},
		&kvrpcpb.ScanLockRequest{StartKey: b("b"), MaxVersion: 8, Limit: 1},
		&kvrpcpb.ResolveLockRequest{StartVersion: 8},
		&kvrpcpb.MvccGetByStartTsRequest{StartTs: 8},
		&kvrpcpb.CommitRequest{Keys: rollback.Keys, StartVersion: 9, CommitVersion: 10},
	} {
		require.NotNil(t, d.try(gone, req).GetRegionError(), "%T", req)
		require.Nil(t, d.do(req).GetRegionError(), "%T", req)
	}
}
