package txn

import (
	"math"
	"strings"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
)

// These tests cover the commands that end a transaction, or return its outcome.

func TestCommit(t *testing.T) {
	ok, locked := &kvrpcpb.CommitResponse{CommitVersion: 12}, []any{prewriteOf(10, put("c", "1"))}
	gone := &kvrpcpb.CommitResponse{Error: &kvrpcpb.KeyError{
		Retryable: "TxnLockNotFound: transaction 10 has no lock on key 63: it was rolled back",
	}}
	pushed := prewriteOf(10, put("c", "1"))
	pushed.MinCommitTs = 13
	runCases(t, []kvCase{
		{"locked", locked, commitOf(10, 12, "c", "c"), ok, "c:P10@12"},
		{"may not commit so early", []any{pushed}, commitOf(10, 12, "c"), &kvrpcpb.CommitResponse{
			Error: &kvrpcpb.KeyError{CommitTsExpired: &kvrpcpb.CommitTsExpired{
				StartTs: 10, AttemptedCommitTs: 12, Key: b("c"), MinCommitTs: 13,
			}},
		}, ""},
		{
			"a pessimistic lock",
			[]any{pessimistic("c", 10, 10), prewriteOf(10, put("d", "1"))},
			commitOf(10, 12, "c", "d"), ok, "d:P10@12",
		},
		{"committed", []any{write(10, 12, "c", "1")}, commitOf(10, 12, "c"), ok, ""},
		{
			"committed, locked by another",
			[]any{write(10, 12, "c", "1"), prewriteOf(14, put("c", "2"))},
			commitOf(10, 12, "c"), ok, "",
		},
		{"rolled back", []any{rollbackOf(10, "c")}, commitOf(10, 12, "c"), gone, ""},
		{
			"nothing, and no other key is committed",
			[]any{prewriteOf(10, put("d", "1"))},
			commitOf(10, 12, "d", "c"),
			gone, "",
		},
		{"locked by another", []any{prewriteOf(9, put("c", "1"))}, commitOf(10, 12, "c"), gone, ""},
		{
			"where another was rolled back",
			[]any{
				rollbackOf(12, "c"), pessimistic("c", 10, 12),
				pessimisticPrewrite(10, 12, kvrpcpb.PrewriteRequest_DO_PESSIMISTIC_CHECK),
			},
			commitOf(10, 12, "c"), ok, "c:P10@12*",
		},
	})
}

func TestBatchRollback(t *testing.T) {
	ok, req := &kvrpcpb.BatchRollbackResponse{},
		&kvrpcpb.BatchRollbackRequest{StartVersion: 10, Keys: [][]byte{b("c"), b("c")}}
	primary := &kvrpcpb.BatchRollbackRequest{StartVersion: 10, Keys: [][]byte{b("p")}}
	runCases(t, []kvCase{
		{"locked", []any{prewriteOf(10, put("c", "1"))}, req, ok, "c:R10"},
		{"locked, primary key", []any{prewriteOf(10, put("p", "1"))}, primary, ok, "p:R10!"},
		{"a pessimistic lock", []any{pessimistic("c", 10, 10)}, req, ok, "c:R10"},
		{"rolled back", []any{rollbackOf(10, "c")}, req, ok, ""},
		{"nothing", nil, req, ok, "c:R10"},
		{"locked by another", []any{prewriteOf(9, put("c", "1"))}, req, ok, "c:P9 c:R10"},
		{"committed", []any{write(10, 12, "c", "1")}, req, &kvrpcpb.BatchRollbackResponse{Error: &kvrpcpb.KeyError{
			Abort: "Committed: transaction 10 was committed at 12 on key 63",
		}}, ""},
	})
}

func TestCleanup(t *testing.T) {
	ok, locked := &kvrpcpb.CleanupResponse{}, []any{prewriteOf(10, put("c", "1"))}
	cleanup := func(now uint64) request.Request {
		return &kvrpcpb.CleanupRequest{Key: b("c"), StartVersion: 10, CurrentTs: now}
	}
	runCases(t, []kvCase{
		{"locked", locked, cleanup(0), ok, "c:R10!"},
		{"alive", locked, cleanup(100 << keys.LogicalBits), &kvrpcpb.CleanupResponse{Error: lockedKey("c", 10)}, ""},
		{"expired", locked, cleanup(101 << keys.LogicalBits), ok, "c:R10!"},
		{"committed", []any{write(10, 12, "c", "1")}, cleanup(0), &kvrpcpb.CleanupResponse{CommitVersion: 12}, ""},
		{"rolled back", []any{rollbackOf(10, "c")}, cleanup(0), ok, ""},
		{"nothing", nil, cleanup(0), ok, "c:R10!"},
		{"another was committed at this start", []any{write(8, 10, "c", "1")}, cleanup(0), ok, "c:P8@10*"},
	})
}

func TestHeartBeat(t *testing.T) {
	locked := []any{prewriteOf(10, put("p", "1"))}
	beat := func(start, ttl uint64) request.Request {
		return &kvrpcpb.TxnHeartBeatRequest{PrimaryLock: b("p"), StartVersion: start, AdviseLockTtl: ttl}
	}
	runCases(t, []kvCase{
		{"longer", append(locked, beat(10, 200)), beat(10, 150), &kvrpcpb.TxnHeartBeatResponse{LockTtl: 200}, ""},
		{"shorter", locked, beat(10, 50), &kvrpcpb.TxnHeartBeatResponse{LockTtl: 100}, ""},
		{"another's lock", locked, beat(11, 50), &kvrpcpb.TxnHeartBeatResponse{Error: &kvrpcpb.KeyError{
			TxnNotFound: &kvrpcpb.TxnNotFound{StartTs: 11, PrimaryKey: b("p")},
		}}, ""},
	})
}

func TestCheckSecondaryLocks(t *testing.T) {
	req := &kvrpcpb.CheckSecondaryLocksRequest{StartVersion: 10, Keys: [][]byte{b("c"), b("d")}}
	rolledBack, first := &kvrpcpb.CheckSecondaryLocksResponse{}, prewriteOf(10, put("c", "1"))
	runCases(t, []kvCase{
		{"locked", []any{prewriteOf(10, put("c", "1"), put("d", "1"))}, req, &kvrpcpb.CheckSecondaryLocksResponse{
			Locks: []*kvrpcpb.LockInfo{lockedKey("c", 10).Locked, lockedKey("d", 10).Locked},
		}, ""},
		{
			"committed",
			[]any{first, write(10, 12, "d", "1")},
			req,
			&kvrpcpb.CheckSecondaryLocksResponse{CommitTs: 12}, "",
		},
		{"rolled back", []any{first, rollbackOf(10, "d")}, req, rolledBack, ""},
		{"nothing", []any{first}, req, rolledBack, "c:P10 d:R10!"},
		{"a pessimistic lock", []any{first, pessimistic("d", 10, 10)}, req, rolledBack, "c:P10 d:R10!"},
	})
}

// check requests the status of the transaction that began at 10, for a reader at 20.
func check(now uint64, change func(*kvrpcpb.CheckTxnStatusRequest)) request.Request {
	req := &kvrpcpb.CheckTxnStatusRequest{
		PrimaryKey: b("p"), LockTs: 10, CallerStartTs: 20, CurrentTs: now, VerifyIsPrimary: true,
	}
	if change != nil {
		change(req)
	}
	return req
}

func TestCheckTxnStatus(t *testing.T) {
	const alive, late = 100 << keys.LogicalBits, 101 << keys.LogicalBits
	lock := func(change func(*keys.Lock)) kvLock {
		l := kvLock{"p", keys.Lock{Kind: keys.KindPut, Primary: b("p"), StartTS: 10, TTL: 100, Value: b("1")}}
		change(&l.Lock)
		return l
	}
	answer := func(l kvLock, action kvrpcpb.Action) request.Response {
		return &kvrpcpb.CheckTxnStatusResponse{LockTtl: 100, LockInfo: lockInfo(b("p"), &l.Lock), Action: action}
	}
	acted := func(a kvrpcpb.Action) request.Response { return &kvrpcpb.CheckTxnStatusResponse{Action: a} }
	common, async := lock(func(*keys.Lock) {}), lock(func(l *keys.Lock) { l.AsyncCommit = true })
	pushable := lock(func(l *keys.Lock) { l.MinCommitTS = 11 })
	other := lock(func(l *keys.Lock) { l.Primary = b("c") })
	otherPessimistic := lock(func(l *keys.Lock) { l.Primary, l.Kind, l.Value = b("c"), keys.KindPessimistic, nil })
	early, held := pessimistic("p", 10, 15), pessimistic("p", 10, 15)
	early.LockedWithConflict = true
	notFound := &kvrpcpb.CheckTxnStatusResponse{Error: &kvrpcpb.KeyError{
		TxnNotFound: &kvrpcpb.TxnNotFound{StartTs: 10, PrimaryKey: b("p")},
	}}
	mismatch := func(l kvLock) request.Response {
		return &kvrpcpb.CheckTxnStatusResponse{Error: &kvrpcpb.KeyError{
			PrimaryMismatch: &kvrpcpb.PrimaryMismatch{LockInfo: lockInfo(b("p"), &l.Lock)},
		}}
	}
	forPessimistic := func(r *kvrpcpb.CheckTxnStatusRequest) { r.ResolvingPessimisticLock = true }
	rollBack := func(r *kvrpcpb.CheckTxnStatusRequest) { r.RollbackIfNotExist = true }
	committed := &kvrpcpb.CheckTxnStatusResponse{CommitVersion: 12}
	runCases(t, []kvCase{
		{"another primary", []any{other}, check(alive, nil), mismatch(other), ""},
		{
			"another primary, pessimistic, met as such",
			[]any{otherPessimistic},
			check(alive, forPessimistic),
			mismatch(otherPessimistic), "",
		},
		{
			"another primary, pessimistic",
			[]any{otherPessimistic},
			check(alive, rollBack),
			acted(kvrpcpb.Action_LockNotExistRollback), "p:R10!",
		},
		{"async commit, expired", []any{async}, check(late, nil), answer(async, kvrpcpb.Action_NoAction), ""},
		{
			"async commit, forced",
			[]any{async},
			check(late, func(r *kvrpcpb.CheckTxnStatusRequest) { r.ForceSyncCommit = true }),
			acted(kvrpcpb.Action_TTLExpireRollback), "p:R10!",
		},
		{
			"locked again after the commit",
			[]any{write(10, 12, "p", "1"), early},
			check(alive, nil),
			committed, "p:P10@12",
		},
		{
			"pessimistic, expired, met as such",
			[]any{held},
			check(late, forPessimistic),
			acted(kvrpcpb.Action_TTLExpirePessimisticRollback), " ",
		},
		{"pessimistic, expired", []any{held}, check(late, nil), acted(kvrpcpb.Action_TTLExpireRollback), "p:R10!"},
		{"expired", []any{common}, check(late, nil), acted(kvrpcpb.Action_TTLExpireRollback), "p:R10!"},
		{
			"expired for a client that says so",
			[]any{common},
			check(keys.MaxTimestamp, nil),
			acted(kvrpcpb.Action_TTLExpireRollback), "p:R10!",
		},
		{"alive", []any{common}, check(alive, nil), answer(common, kvrpcpb.Action_NoAction), ""},
		{
			"alive, a reader of the newest data",
			[]any{common},
			check(alive, func(r *kvrpcpb.CheckTxnStatusRequest) { r.CallerStartTs = keys.MaxTimestamp }),
			answer(common, kvrpcpb.Action_MinCommitTSPushed), "",
		},
		{
			"alive, pushed",
			[]any{pushable},
			check(alive, nil),
			answer(lock(func(l *keys.Lock) { l.MinCommitTS = alive }), kvrpcpb.Action_MinCommitTSPushed), "",
		},
		{
			"alive, pushed before",
			[]any{pushable, check(15, nil)},
			check(15, nil),
			answer(lock(func(l *keys.Lock) { l.MinCommitTS = 21 }), kvrpcpb.Action_MinCommitTSPushed), "",
		},
		{
			"alive, for a lock request",
			[]any{pushable},
			check(alive, func(r *kvrpcpb.CheckTxnStatusRequest) { r.CallerStartTs = 0 }),
			answer(pushable, kvrpcpb.Action_NoAction), "",
		},
		{"committed", []any{write(10, 12, "p", "1")}, check(alive, rollBack), committed, ""},
		{"rolled back", []any{rollbackOf(10, "p")}, check(alive, rollBack), acted(kvrpcpb.Action_NoAction), ""},
		{"nothing yet", nil, check(alive, nil), notFound, ""},
		{"nothing", nil, check(alive, rollBack), acted(kvrpcpb.Action_LockNotExistRollback), "p:R10!"},
		{
			"nothing, for a pessimistic lock", nil,
			check(alive, func(r *kvrpcpb.CheckTxnStatusRequest) { forPessimistic(r); rollBack(r) }),
			acted(kvrpcpb.Action_LockNotExistDoNothing), "",
		},
	})
	d := newKVData(t)
	d.given(lock(func(l *keys.Lock) { l.TTL = 0 }))
	got := d.do(check(10, nil)).(*kvrpcpb.CheckTxnStatusResponse)
	require.NotZero(t, got.LockTtl, "without a lifetime a living lock would read as a rollback")
}

// A lock expires whatever TTL a client has sent, or an earlier release has stored.
func TestEveryLockExpires(t *testing.T) {
	const endless = math.MaxUint64
	stored := kvLock{"p", keys.Lock{Kind: keys.KindPut, Primary: b("p"), StartTS: 10, TTL: endless}}
	longLock := lockOf(10, 10, "p")
	longLock.LockTtl = endless
	longPrewrite := prewriteOf(10, put("p", "1"))
	longPrewrite.LockTtl = endless
	storedPessimistic := pessimistic("p", 10, 10)
	storedPessimistic.TTL = endless
	second := prewriteOf(10, put("p", "1"))
	second.ForUpdateTs, second.PessimisticActions = 10, []pessimisticAction{kvrpcpb.PrewriteRequest_DO_PESSIMISTIC_CHECK}
	heartBeat := &kvrpcpb.TxnHeartBeatRequest{PrimaryLock: b("p"), StartVersion: 10, AdviseLockTtl: endless}
	for name, given := range map[string][]any{
		"prewrite": {longPrewrite}, "pessimistic lock": {longLock}, "heartbeat": {prewriteOf(10, put("p", "1")), heartBeat},
		"stored by an earlier release": {stored}, "stored, with a heartbeat": {stored, heartBeat},
		"stored, then prewritten": {storedPessimistic, second},
	} {
		for _, now := range []uint64{(request.MaxLockTTL + 1) << keys.LogicalBits, keys.MaxTimestamp} {
			d := newKVData(t)
			d.given(given...)
			alive := d.do(check(request.MaxLockTTL<<keys.LogicalBits, nil)).(*kvrpcpb.CheckTxnStatusResponse)
			require.Equal(t, request.MaxLockTTL, alive.LockTtl, name)
			require.Equal(t, request.MaxLockTTL, alive.LockInfo.LockTtl, name)
			ended := d.do(check(now, nil)).(*kvrpcpb.CheckTxnStatusResponse)
			require.Equal(t, &kvrpcpb.CheckTxnStatusResponse{Action: kvrpcpb.Action_TTLExpireRollback}, ended, name)
		}
	}
}

func TestResolveLock(t *testing.T) {
	ok := &kvrpcpb.ResolveLockResponse{}
	both := []any{
		prewriteOf(10, put("c", "1"), put("d", "1")), prewriteOf(11, put("e", "1")),
		prewriteOf(12, put("f", "1")),
	}
	infos := []*kvrpcpb.TxnInfo{{Txn: 10, Status: 15}, {Txn: 11}}
	runCases(t, []kvCase{
		{
			"keys, committed", both,
			&kvrpcpb.ResolveLockRequest{StartVersion: 10, CommitVersion: 15, Keys: [][]byte{b("d")}}, ok,
			"c:P10 e:P11 f:P12 d:P10@15",
		},
		{
			"keys, rolled back", both, &kvrpcpb.ResolveLockRequest{StartVersion: 10, Keys: [][]byte{b("d")}},
			ok, "c:P10 e:P11 f:P12 d:R10",
		},
		{
			"region", both, &kvrpcpb.ResolveLockRequest{StartVersion: 10, CommitVersion: 15},
			ok, "e:P11 f:P12 c:P10@15 d:P10@15",
		},
		{
			"region, many transactions", both, &kvrpcpb.ResolveLockRequest{TxnInfos: infos},
			ok, "f:P12 c:P10@15 d:P10@15 e:R11",
		},
		{"nothing given", both, &kvrpcpb.ResolveLockRequest{}, ok, ""},
	})
}

// T12: if a region has more locks than one write may resolve, they are resolved in several writes.
//
// Each page begins at a version of a key. If a region is split there because of its load, the boundary is the
// key.
func TestResolveManyLocks(t *testing.T) {
	d, req := newKVData(t), prewriteOf(10)
	for i := range 2*resolveKeys + 1 {
		req.Mutations = append(req.Mutations, put(string(rune('c'+i%20))+strings.Repeat("x", i/20), "1"))
	}
	d.given(req, prewriteOf(11, put("x", "1")))
	writes := 0
	next := Command(d.rules, &kvrpcpb.ResolveLockRequest{StartVersion: 10})
	for next != nil {
		result, err := d.execute(t.Context(), next)
		require.NoError(t, err)
		if d.apply(result.Writes); len(result.Writes) > 0 {
			writes++
		}
		next = result.Next
		if page, ok := next.(findLocks); ok {
			_, err := keys.DecodeKey(keys.SplitKey(page.from))
			require.NoError(t, err)
		}
	}
	require.Equal(t, 3, writes)
	require.True(t, strings.HasPrefix(d.state(), "x:P11 c:R10 "))
}

func TestScanLock(t *testing.T) {
	given := []any{prewriteOf(10, put("c", "1"), put("e", "1")), prewriteOf(11, put("d", "1")), pessimistic("f", 9, 9)}
	held := lockedKey("f", 9).Locked
	held.LockType, held.LockForUpdateTs = kvrpcpb.Op_PessimisticLock, 9
	c, e := lockedKey("c", 10).Locked, lockedKey("e", 10).Locked
	scan := func(limit uint32, end string) request.Request {
		return &kvrpcpb.ScanLockRequest{StartKey: b("b"), EndKey: b(end), MaxVersion: 10, Limit: limit}
	}
	runCases(t, []kvCase{
		{
			"all kinds up to the version", given, scan(0, ""),
			&kvrpcpb.ScanLockResponse{Locks: []*kvrpcpb.LockInfo{c, e, held}}, "",
		},
		{"limit", given, scan(2, ""), &kvrpcpb.ScanLockResponse{Locks: []*kvrpcpb.LockInfo{c, e}}, ""},
		{"end", given, scan(9, "e"), &kvrpcpb.ScanLockResponse{Locks: []*kvrpcpb.LockInfo{c}}, ""},
	})
}

func TestKVDeleteRange(t *testing.T) {
	long := strings.Repeat("x", keys.MaxShortValue+1)
	given, ok := []any{write(4, 5, "c", long), write(4, 5, "d", long), prewriteOf(6, put("d", long))},
		&kvrpcpb.DeleteRangeResponse{}
	runCases(t, []kvCase{
		{"range", given, &kvrpcpb.DeleteRangeRequest{StartKey: b("d"), EndKey: b("e")}, ok, "c:P4@5"},
		{"notify only", given, &kvrpcpb.DeleteRangeRequest{StartKey: b("d"), EndKey: b("e"), NotifyOnly: true}, ok, ""},
		{"empty", given, &kvrpcpb.DeleteRangeRequest{StartKey: b("d"), EndKey: b("d")}, ok, ""},
	})
	d := newKVData(t)
	d.given(given...)
	result, err := d.execute(t.Context(), Command(d.rules, &kvrpcpb.DeleteRangeRequest{StartKey: b("d"), EndKey: b("e")}))
	require.NoError(t, err)
	require.Len(t, result.Writes, len(engine.DataCFs))
}

func TestMvccInfo(t *testing.T) {
	long := strings.Repeat("x", keys.MaxShortValue+1)
	info := &kvrpcpb.MvccInfo{
		Lock: &kvrpcpb.MvccLock{Type: kvrpcpb.Op_Del, StartTs: 9, Primary: b("p"), Ttl: 100},
		Writes: []*kvrpcpb.MvccWrite{
			{Type: kvrpcpb.Op_Rollback, StartTs: 8, CommitTs: 8},
			{Type: kvrpcpb.Op_Put, StartTs: 6, CommitTs: 7, ShortValue: b("short")},
			{Type: kvrpcpb.Op_Put, StartTs: 4, CommitTs: 5},
		},
		Values: []*kvrpcpb.MvccValue{{StartTs: 4, Value: b(long)}},
	}
	given := []any{
		write(1, 2, "c", "1"), write(4, 5, "d", long), write(6, 7, "d", "short"), write(6, 7, "e", "1"), rollbackOf(8, "d"),
		prewriteOf(9, put("d", "")),
	}
	runCases(t, []kvCase{
		{"key", given, &kvrpcpb.MvccGetByKeyRequest{Key: b("d")}, &kvrpcpb.MvccGetByKeyResponse{Info: info}, ""},
		{
			"transaction", given, &kvrpcpb.MvccGetByStartTsRequest{StartTs: 6},
			&kvrpcpb.MvccGetByStartTsResponse{Key: b("d"), Info: info}, "",
		},
		{
			"no transaction", given, &kvrpcpb.MvccGetByStartTsRequest{StartTs: 7},
			&kvrpcpb.MvccGetByStartTsResponse{Info: &kvrpcpb.MvccInfo{}}, "",
		},
	})
}
