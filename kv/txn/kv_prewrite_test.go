package txn

import (
	"strings"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
)

type pessimisticAction = kvrpcpb.PrewriteRequest_PessimisticAction

// pessimisticPrewrite returns the request of a pessimistic transaction, with an action for its only mutation.
func pessimisticPrewrite(start, forUpdate uint64, action pessimisticAction) *kvrpcpb.PrewriteRequest {
	req := prewriteOf(start, put("c", "new"))
	req.ForUpdateTs, req.PessimisticActions = forUpdate, []pessimisticAction{action}
	return req
}

func refusedPrewrite(errs ...*kvrpcpb.KeyError) *kvrpcpb.PrewriteResponse {
	return &kvrpcpb.PrewriteResponse{Errors: errs}
}

func conflictOn(start, with, commit uint64, reason kvrpcpb.WriteConflict_Reason) *kvrpcpb.PrewriteResponse {
	return refusedPrewrite(&kvrpcpb.KeyError{Conflict: &kvrpcpb.WriteConflict{
		StartTs: start, ConflictTs: with, ConflictCommitTs: commit, Key: b("c"), Primary: b("p"), Reason: reason,
	}})
}

func lockedKey(key string, start uint64) *kvrpcpb.KeyError {
	return &kvrpcpb.KeyError{Locked: &kvrpcpb.LockInfo{Key: b(key), PrimaryLock: b("p"), LockVersion: start, LockTtl: 100}}
}

// rollbackOf returns a request that rolls a transaction back, with a record that stays forever.
func rollbackOf(start uint64, key string) request.Request {
	return &kvrpcpb.CleanupRequest{Key: b(key), StartVersion: start}
}

// The clients for Rust and Python send the actions of the whole transaction with each part of its mutations.
func TestSurplusPessimisticActions(t *testing.T) {
	s := lockedInMemory(t)
	prewrite := func(start uint64, surplus pessimisticAction) string {
		req := lockedPrewrite(start, start, "p")
		req.PessimisticActions = append(req.PessimisticActions, surplus)
		return s.run(req).(*kvrpcpb.PrewriteResponse).String()
	}
	require.Contains(t, prewrite(10, kvrpcpb.PrewriteRequest_SKIP_PESSIMISTIC_CHECK), "2 pessimistic actions")
	require.Contains(t, prewrite(11, kvrpcpb.PrewriteRequest_DO_PESSIMISTIC_CHECK), "has lost its lock")
	require.Empty(t, prewrite(10, kvrpcpb.PrewriteRequest_DO_PESSIMISTIC_CHECK))
	require.Equal(t, "p:P10", s.state())
}

func TestOptimisticPrewrite(t *testing.T) {
	ok, one := &kvrpcpb.PrewriteResponse{}, []any{write(4, 5, "c", "old")}
	op := func(op kvrpcpb.Op) *kvrpcpb.PrewriteRequest {
		return prewriteOf(10, &kvrpcpb.Mutation{Op: op, Key: b("c"), Value: b("new")})
	}
	assert := func(key string, a kvrpcpb.Assertion, level kvrpcpb.AssertionLevel) *kvrpcpb.PrewriteRequest {
		req := prewriteOf(10, &kvrpcpb.Mutation{Key: b(key), Value: b("new"), Assertion: a})
		req.AssertionLevel = level
		return req
	}
	onePC, async := prewriteOf(10, put("c", "new")), prewriteOf(10, put("c", "new"))
	onePC.TryOnePc, onePC.UseAsyncCommit, async.UseAsyncCommit = true, true, true
	committedBelow := []any{write(10, 12, "c", "new"), write(14, 16, "c", "other")}
	absent := prewriteOf(10, &kvrpcpb.Mutation{Op: kvrpcpb.Op_CheckNotExists, Key: b("b")}, put("c", "new"))
	absent.UseAsyncCommit = true
	exists := refusedPrewrite(&kvrpcpb.KeyError{AlreadyExist: &kvrpcpb.AlreadyExist{Key: b("c")}})
	runCases(t, []kvCase{
		{"free", one, prewriteOf(10, put("c", "new")), ok, "c:P10 c:P4@5"},
		{"delete", one, prewriteOf(10, put("c", "")), ok, "c:D10 c:P4@5"},
		{"lock", one, op(kvrpcpb.Op_Lock), ok, "c:L10 c:P4@5"},
		{
			"the last mutation of a key counts", nil, prewriteOf(10, put("c", "1"), put("d", "2"), put("c", "")),
			ok, "c:D10 d:P10",
		},
		{
			"all locks of others are listed, and nothing is written",
			[]any{prewriteOf(8, put("c", "1"), put("e", "1"))},
			prewriteOf(10, put("c", "2"), put("d", "2"), put("e", "2")), refusedPrewrite(lockedKey("c", 8), lockedKey("e", 8)),
			"",
		},
		{
			"another error stands alone",
			[]any{prewriteOf(8, put("c", "1")), write(11, 12, "d", "1")},
			prewriteOf(10, put("c", "2"), put("d", "2")),
			refusedPrewrite(&kvrpcpb.KeyError{Conflict: &kvrpcpb.WriteConflict{
				StartTs: 10, ConflictTs: 11, ConflictCommitTs: 12, Key: b("d"), Primary: b("p"),
				Reason: kvrpcpb.WriteConflict_Optimistic,
			}}), "",
		},
		{"repeated", []any{prewriteOf(10, put("c", "new"))}, prewriteOf(10, put("c", "new")), ok, ""},
		{
			"a newer commit",
			[]any{write(8, 12, "c", "other")},
			prewriteOf(10, put("c", "new")),
			conflictOn(10, 8, 12, kvrpcpb.WriteConflict_Optimistic), "",
		},
		{
			"a newer rollback",
			[]any{rollbackOf(12, "c")},
			prewriteOf(10, put("c", "new")),
			conflictOn(10, 12, 12, kvrpcpb.WriteConflict_Optimistic), "",
		},
		{
			"rolled back",
			[]any{rollbackOf(10, "c")},
			prewriteOf(10, put("c", "new")),
			conflictOn(10, 10, 10, kvrpcpb.WriteConflict_SelfRolledBack), "",
		},
		{
			"rolled back where another was committed",
			[]any{write(8, 10, "c", "other"), rollbackOf(10, "c")},
			prewriteOf(10, put("c", "new")), conflictOn(10, 8, 10, kvrpcpb.WriteConflict_SelfRolledBack), "",
		},
		{
			"another was committed at this start",
			[]any{write(8, 10, "c", "other")},
			prewriteOf(10, put("c", "new")),
			ok, "c:P10 c:P8@10",
		},
		{"committed", []any{write(10, 12, "c", "new")}, prewriteOf(10, put("c", "new")), ok, ""},
		{"committed below another", committedBelow, prewriteOf(10, put("c", "new")), ok, ""},
		{"committed in one phase", committedBelow, onePC, &kvrpcpb.PrewriteResponse{OnePcCommitTs: 12}, ""},
		{"committed asynchronously", committedBelow, async, &kvrpcpb.PrewriteResponse{MinCommitTs: 12}, ""},
		{
			"committed, locked by another",
			[]any{write(10, 12, "c", "new"), prewriteOf(14, put("c", "other"))},
			async,
			&kvrpcpb.PrewriteResponse{MinCommitTs: 12}, "",
		},
		{
			"committed, and another has inserted a key that was absent",
			[]any{write(10, 12, "c", "new"), write(14, 16, "b", "other")},
			absent, &kvrpcpb.PrewriteResponse{MinCommitTs: 12}, "",
		},
		{
			"committed, and another has locked a key that was absent",
			[]any{write(10, 12, "c", "new"), prewriteOf(14, put("b", "other"))},
			absent, &kvrpcpb.PrewriteResponse{MinCommitTs: 12}, "",
		},
		{
			"not committed, and another has inserted a key that must be absent",
			[]any{write(14, 16, "b", "other")},
			absent, refusedPrewrite(&kvrpcpb.KeyError{Conflict: &kvrpcpb.WriteConflict{
				StartTs: 10, ConflictTs: 14, ConflictCommitTs: 16, Key: b("b"), Primary: b("p"),
				Reason: kvrpcpb.WriteConflict_Optimistic,
			}}), "",
		},
		{"asynchronous commits become ordinary ones", nil, onePC, ok, "c:P10"},
		{
			"insert, absent",
			[]any{write(4, 5, "c", "old"), write(6, 7, "c", "")},
			op(kvrpcpb.Op_Insert),
			ok, "c:P10 c:D6@7 c:P4@5",
		},
		{"insert, present", one, op(kvrpcpb.Op_Insert), exists, ""},
		{"must not exist, present", one, op(kvrpcpb.Op_CheckNotExists), exists, ""},
		{"must not exist, absent", nil, op(kvrpcpb.Op_CheckNotExists), ok, ""},
		{
			"asserted to exist, absent", one, assert("d", kvrpcpb.Assertion_Exist, kvrpcpb.AssertionLevel_Fast),
			refusedPrewrite(&kvrpcpb.KeyError{AssertionFailed: &kvrpcpb.AssertionFailed{
				StartTs: 10, Key: b("d"), Assertion: kvrpcpb.Assertion_Exist,
			}}), "",
		},
		{
			"asserted to be absent, exists", one, assert("c", kvrpcpb.Assertion_NotExist, kvrpcpb.AssertionLevel_Strict),
			refusedPrewrite(&kvrpcpb.KeyError{AssertionFailed: &kvrpcpb.AssertionFailed{
				StartTs: 10, Key: b("c"), Assertion: kvrpcpb.Assertion_NotExist, ExistingStartTs: 4, ExistingCommitTs: 5,
			}}), "",
		},
		{
			"assertions are off", one, assert("d", kvrpcpb.Assertion_Exist, kvrpcpb.AssertionLevel_Off),
			ok, "d:P10 c:P4@5",
		},
		{
			"asserted to exist, does", one, assert("c", kvrpcpb.Assertion_Exist, kvrpcpb.AssertionLevel_Strict),
			ok, "c:P10 c:P4@5",
		},
		{
			"a pessimistic lock of its own",
			[]any{pessimistic("c", 10, 10)},
			prewriteOf(10, put("c", "new")),
			refusedPrewrite(&kvrpcpb.KeyError{
				Abort: "LockTypeNotMatch: optimistic transaction 10 has a pessimistic lock on key 63",
			}), "",
		},
	})
}

func TestPessimisticPrewrite(t *testing.T) {
	const (
		skip      = kvrpcpb.PrewriteRequest_SKIP_PESSIMISTIC_CHECK
		wasLocked = kvrpcpb.PrewriteRequest_DO_PESSIMISTIC_CHECK
		unique    = kvrpcpb.PrewriteRequest_DO_CONSTRAINT_CHECK
	)
	ok := &kvrpcpb.PrewriteResponse{}
	lost := refusedPrewrite(&kvrpcpb.KeyError{
		Abort: "PessimisticLockNotFound: transaction 10 has lost its lock on key 63",
	})
	constrained := pessimisticPrewrite(10, 20, wasLocked)
	constrained.ForUpdateTsConstraints = []*kvrpcpb.PrewriteRequest_ForUpdateTSConstraint{{ExpectedForUpdateTs: 15}}
	expiredKey := lockedKey("c", 8)
	expiredKey.Locked.LockTtl = 0
	late := pessimistic("c", 10, 18)
	late.LockedWithConflict = true
	runCases(t, []kvCase{
		{"locked", []any{pessimistic("c", 10, 15)}, pessimisticPrewrite(10, 20, wasLocked), ok, "c:P10"},
		{"locked for the expected version", []any{pessimistic("c", 10, 15)}, constrained, ok, "c:P10"},
		{"locked for another version", []any{pessimistic("c", 10, 16)}, constrained, lost, ""},
		{"locked by another", []any{prewriteOf(8, put("c", "1"))}, pessimisticPrewrite(10, 20, wasLocked), lost, ""},
		{
			"never locked, locked by another",
			[]any{prewriteOf(8, put("c", "1"))},
			pessimisticPrewrite(10, 20, skip),
			refusedPrewrite(expiredKey), "",
		},
		{
			"the lock is lost",
			[]any{write(4, 5, "c", "old")},
			pessimisticPrewrite(10, 20, wasLocked),
			ok, "c:P10 c:P4@5",
		},
		{
			"the lock is lost, a newer commit",
			[]any{write(8, 12, "c", "old")},
			pessimisticPrewrite(10, 20, wasLocked),
			lost, "",
		},
		{
			"never locked, changed before",
			[]any{write(8, 12, "c", "old")},
			pessimisticPrewrite(10, 20, skip),
			ok, "c:P10 c:P8@12",
		},
		{"never locked, changed since", []any{write(8, 22, "c", "old")}, pessimisticPrewrite(10, 20, skip), lost, ""},
		{
			"never locked, changed since below a rollback",
			[]any{write(8, 22, "c", "old"), rollbackOf(24, "c")},
			pessimisticPrewrite(10, 20, skip), lost, "",
		},
		{
			"never locked, a rollback since",
			[]any{rollbackOf(24, "c")},
			pessimisticPrewrite(10, 20, skip),
			ok, "c:P10 c:R24!",
		},
		{
			"never locked, must be unique",
			[]any{write(8, 12, "c", "old")},
			pessimisticPrewrite(10, 20, unique),
			conflictOn(10, 8, 12, kvrpcpb.WriteConflict_LazyUniquenessCheck), "",
		},
		{
			"never locked, rolled back",
			[]any{rollbackOf(10, "c")},
			pessimisticPrewrite(10, 20, skip),
			conflictOn(10, 10, 10, kvrpcpb.WriteConflict_SelfRolledBack), "",
		},
		{"committed", []any{write(10, 25, "c", "new")}, pessimisticPrewrite(10, 20, wasLocked), ok, ""},
		{
			"committed, locked again by a late request",
			[]any{write(10, 18, "c", "new"), late},
			pessimisticPrewrite(10, 20, wasLocked), ok, "",
		},
	})
}

// A lock never becomes weaker when it gets its value. A long value is stored separately.
func TestPrewriteKeepsALock(t *testing.T) {
	d, old, value := newKVData(t), pessimistic("c", 10, 30), strings.Repeat("x", keys.MaxShortValue+1)
	old.TTL, old.MinCommitTS = 500, 40
	req := pessimisticPrewrite(10, 20, kvrpcpb.PrewriteRequest_DO_PESSIMISTIC_CHECK)
	req.Mutations[0].Value, req.TxnSize = b(value), 7
	d.given(old, req)
	snap := d.db.NewSnapshot()
	defer func() { require.NoError(t, snap.Close()) }()
	key := keys.EncodeBytes(nil, b("c"))
	stored, err := snap.Get(engine.Lock, key)
	require.NoError(t, err)
	l, err := keys.DecodeLock(stored)
	require.NoError(t, err)
	require.Equal(t, keys.Lock{
		Kind: keys.KindPut, Primary: b("p"), StartTS: 10, TTL: 500, TxnSize: 7, ForUpdateTS: 30, MinCommitTS: 40,
	}, l)
	stored, err = snap.Get(engine.Default, keys.Version(key, 10))
	require.NoError(t, err)
	require.Equal(t, value, string(stored))
}

func TestInvalidRequests(t *testing.T) {
	actions := prewriteOf(10, put("c", "1"), put("d", "1"))
	actions.PessimisticActions = make([]pessimisticAction, 1)
	for _, tc := range []struct {
		req  request.Request
		want string
	}{
		{actions, "1 pessimistic actions for 2 mutations"},
		{prewriteOf(10, &kvrpcpb.Mutation{Op: kvrpcpb.Op_SharedLock}), "cannot perform SharedLock"},
		{prewriteOf(10, put("c", "01234567890123456789")), "max entry size exceeded"},
		{prewriteOf(keys.MaxTimestamp, put("c", "1")), "cannot be the timestamp of a transaction"},
		{commitOf(10, 10, "c"), "a transaction that began at 10 cannot be committed at 10"},
		{commitOf(10, keys.MaxTimestamp, "c"), "cannot be the timestamp of a transaction"},
		{&kvrpcpb.ResolveLockRequest{StartVersion: 10, CommitVersion: keys.MaxTimestamp}, "cannot be the timestamp"},
		{&kvrpcpb.DeleteRangeRequest{StartKey: b("d"), EndKey: b("c")}, "start key"},
	} {
		_, err := Command(plain, tc.req).Needs()
		require.ErrorContains(t, err, tc.want, "%T", tc.req)
	}
	d := newKVData(t)
	require.NotNil(t, d.do(prewriteOf(10, put("a", "1"))).GetRegionError().KeyNotInRegion)
}
