package txn

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
)

// Stages 4B and 4C of the staged suites (docs/internals/course.md): the two phases of a commit, and the end
// of transactions whose client has died. Requests are repeated (T2), or late (T3).

// stage performs requests, then another one, and checks its answer and the stored data.
func stage(t *testing.T, given []request.Request, req request.Request, want request.Response, state string) {
	t.Helper()
	d := newKVData(t)
	d.do(given...)
	require.Equal(t, want, d.do(req))
	require.Equal(t, state, d.state())
}

// gets reads a key after a put of "1" at 12, and a second change at 22.
func gets(t *testing.T, second, key string, version uint64, want string) {
	t.Helper()
	resp := &kvrpcpb.GetResponse{Value: b(want)}
	if want == "" {
		resp = &kvrpcpb.GetResponse{NotFound: true}
	}
	d := newKVData(t)
	d.do(plan(write(10, 12, "c", "1"), write(20, 22, "c", second))...)
	require.Equal(t, resp, d.do(&kvrpcpb.GetRequest{Key: b(key), Version: version}))
}

func TestGetValue4B(t *testing.T)   { gets(t, "2", "c", 30, "2") }
func TestGetValueTs4B(t *testing.T) { gets(t, "2", "c", 12, "1") }
func TestGetNone4B(t *testing.T)    { gets(t, "2", "d", 30, "") }
func TestGetDeleted4B(t *testing.T) { gets(t, "", "c", 22, "") }

func TestGetEmpty4B(t *testing.T) {
	stage(t, nil, &kvrpcpb.GetRequest{Key: b("c"), Version: 9}, &kvrpcpb.GetResponse{NotFound: true}, "")
}

func TestGetVersions4B(t *testing.T) {
	for version, want := range map[uint64]string{11: "", 12: "1", 21: "1", 22: "2"} {
		gets(t, "2", "c", version, want)
	}
}

func TestGetLocked4B(t *testing.T) {
	given, state := plan(write(10, 12, "c", "1"), prewriteOf(20, put("c", "2"))), "c:P20 c:P10@12"
	stage(t, given, &kvrpcpb.GetRequest{Key: b("c"), Version: 19}, &kvrpcpb.GetResponse{Value: b("1")}, state)
	stage(t, given, &kvrpcpb.GetRequest{Key: b("c"), Version: 20},
		&kvrpcpb.GetResponse{Error: lockedKey("c", 20)}, state)
}

func TestEmptyPrewrite4B(t *testing.T) {
	stage(t, nil, prewriteOf(10), &kvrpcpb.PrewriteResponse{}, "")
}

func TestSinglePrewrite4B(t *testing.T) {
	stage(t, nil, prewriteOf(10, put("c", "1")), &kvrpcpb.PrewriteResponse{}, "c:P10")
}

func TestPrewriteLocked4B(t *testing.T) {
	stage(t, plan(prewriteOf(10, put("c", "1"))), prewriteOf(11, put("c", "2"), put("d", "2")),
		&kvrpcpb.PrewriteResponse{Errors: []*kvrpcpb.KeyError{lockedKey("c", 10)}}, "c:P10")
}

func TestPrewriteWritten4B(t *testing.T) {
	d := newKVData(t)
	d.do(write(10, 12, "c", "1")...)
	resp := d.do(prewriteOf(11, put("c", "2"))).(*kvrpcpb.PrewriteResponse)
	require.Equal(t, uint64(12), resp.Errors[0].Conflict.ConflictCommitTs)
	require.Equal(t, "c:P10@12", d.state())
}

func TestPrewriteWrittenNoConflict4B(t *testing.T) {
	stage(t, write(10, 12, "c", "1"), prewriteOf(13, put("c", "2")), &kvrpcpb.PrewriteResponse{}, "c:P13 c:P10@12")
}

func TestMultiplePrewrites4B(t *testing.T) {
	stage(t, plan(prewriteOf(10, put("c", "1"))), prewriteOf(11, put("d", "2")), &kvrpcpb.PrewriteResponse{},
		"c:P10 d:P11")
}

func TestPrewriteOverwrite4B(t *testing.T) { // the last mutation of a key counts
	stage(t, nil, prewriteOf(10, put("c", "1"), put("c", "")), &kvrpcpb.PrewriteResponse{}, "c:D10")
}

func TestPrewriteMultiple4B(t *testing.T) {
	stage(t, nil, prewriteOf(10, put("c", "1"), put("d", ""), put("e", "3")), &kvrpcpb.PrewriteResponse{},
		"c:P10 d:D10 e:P10")
}

// committed is the answer to a commit at 12.
var committed = &kvrpcpb.CommitResponse{CommitVersion: 12}

// refusesCommit checks that a commit of c fails and changes nothing.
func refusesCommit(t *testing.T, given ...request.Request) {
	t.Helper()
	d := newKVData(t)
	d.do(given...)
	before := d.state()
	resp := d.do(commitOf(10, 12, "c")).(*kvrpcpb.CommitResponse)
	require.Contains(t, resp.Error.Retryable, "TxnLockNotFound")
	require.Equal(t, before, d.state())
}

func TestEmptyCommit4B(t *testing.T) { stage(t, nil, commitOf(10, 12), committed, "") }

func TestSingleCommit4B(t *testing.T) {
	stage(t, plan(prewriteOf(10, put("c", "1"))), commitOf(10, 12, "c"), committed, "c:P10@12")
}

func TestCommitOverwrite4B(t *testing.T) {
	stage(t, plan(write(5, 7, "c", "0"), prewriteOf(10, put("c", "1"))), commitOf(10, 12, "c"), committed,
		"c:P10@12 c:P5@7")
}

func TestCommitMultipleKeys4B(t *testing.T) {
	stage(t, plan(prewriteOf(10, put("c", "1"), put("d", "2"))), commitOf(10, 12, "c", "d"), committed,
		"c:P10@12 d:P10@12")
}

func TestRecommitKey4B(t *testing.T) {
	stage(t, plan(prewriteOf(10, put("c", "1"))), commitOf(10, 12, "c", "c"), committed, "c:P10@12")
}

func TestCommitConflictRepeat4B(t *testing.T) {
	stage(t, write(10, 12, "c", "1"), commitOf(10, 12, "c"), committed, "c:P10@12")
}

func TestCommitConflictRollback4B(t *testing.T) { refusesCommit(t, rollbacks(10, "c")) }
func TestCommitConflictRace4B(t *testing.T)     { refusesCommit(t, prewriteOf(9, put("c", "2"))) }
func TestCommitMissingPrewrite4B(t *testing.T)  { refusesCommit(t) }

func rollbacks(start uint64, users ...string) *kvrpcpb.BatchRollbackRequest {
	return &kvrpcpb.BatchRollbackRequest{StartVersion: start, Keys: commitOf(start, 0, users...).Keys}
}

// rolledBack is the answer to a rollback.
var rolledBack = &kvrpcpb.BatchRollbackResponse{}

func TestEmptyRollback4C(t *testing.T) { stage(t, nil, rollbacks(10), rolledBack, "") }

func TestRollback4C(t *testing.T) {
	stage(t, plan(prewriteOf(10, put("c", "1"))), rollbacks(10, "c"), rolledBack, "c:R10")
}

func TestRollbackDuplicateKeys4C(t *testing.T) {
	stage(t, plan(prewriteOf(10, put("c", "1"))), rollbacks(10, "c", "c"), rolledBack, "c:R10")
}

func TestRollbackMissingPrewrite4C(t *testing.T) {
	stage(t, nil, rollbacks(10, "c"), rolledBack, "c:R10")
}

func TestRollbackCommitted4C(t *testing.T) {
	d := newKVData(t)
	d.do(write(10, 12, "c", "1")...)
	require.Contains(t, d.do(rollbacks(10, "c")).(*kvrpcpb.BatchRollbackResponse).Error.Abort, "Committed")
	require.Equal(t, "c:P10@12", d.state())
}

func TestRollbackDuplicate4C(t *testing.T) {
	stage(t, plan(rollbacks(10, "c")), rollbacks(10, "c"), rolledBack, "c:R10")
}

func TestRollbackOtherTxn4C(t *testing.T) {
	stage(t, plan(prewriteOf(9, put("c", "1"))), rollbacks(10, "c"), rolledBack, "c:P9 c:R10")
}

// status requests the status of transaction 10 at a time in ms. Its lock on p has a TTL of 100 ms.
func status(ms uint64) *kvrpcpb.CheckTxnStatusRequest {
	return &kvrpcpb.CheckTxnStatusRequest{PrimaryKey: b("p"), LockTs: 10, CurrentTs: ms << keys.LogicalBits, CallerStartTs: 11}
}

func TestCheckTxnStatusTtlExpired4C(t *testing.T) {
	stage(t, plan(prewriteOf(10, put("p", "1"))), status(101),
		&kvrpcpb.CheckTxnStatusResponse{Action: kvrpcpb.Action_TTLExpireRollback}, "p:R10!")
}

func TestCheckTxnStatusTtlNotExpired4C(t *testing.T) {
	stage(t, plan(prewriteOf(10, put("p", "1"))), status(100),
		&kvrpcpb.CheckTxnStatusResponse{LockTtl: 100, LockInfo: lockedKey("p", 10).Locked}, "p:P10")
}

func TestCheckTxnStatusRolledBack4C(t *testing.T) {
	stage(t, plan(prewriteOf(10, put("p", "1")), rollbacks(10, "p")), status(101), &kvrpcpb.CheckTxnStatusResponse{},
		"p:R10!")
}

func TestCheckTxnStatusCommitted4C(t *testing.T) {
	stage(t, write(10, 12, "p", "1"), status(101), &kvrpcpb.CheckTxnStatusResponse{CommitVersion: 12}, "p:P10@12")
}

func TestCheckTxnStatusNoLockNoWrite4C(t *testing.T) { // nothing is rolled back unless the client asks for it
	stage(t, nil, status(101), &kvrpcpb.CheckTxnStatusResponse{Error: &kvrpcpb.KeyError{
		TxnNotFound: &kvrpcpb.TxnNotFound{StartTs: 10, PrimaryKey: b("p")},
	}}, "")
	end := status(101)
	end.RollbackIfNotExist = true
	stage(t, nil, end, &kvrpcpb.CheckTxnStatusResponse{Action: kvrpcpb.Action_LockNotExistRollback}, "p:R10!")
}

// resolves ends transaction 10 in the region. It has locks on c and d, and another transaction has a lock on
// e.
func resolves(t *testing.T, commit uint64, state string, before ...request.Request) {
	t.Helper()
	given := append(plan(prewriteOf(10, put("c", "1"), put("d", "1")), prewriteOf(11, put("e", "1"))), before...)
	stage(t, given, &kvrpcpb.ResolveLockRequest{StartVersion: 10, CommitVersion: commit}, &kvrpcpb.ResolveLockResponse{},
		state)
}

func TestResolveCommit4C(t *testing.T)   { resolves(t, 12, "e:P11 c:P10@12 d:P10@12") }
func TestResolveRollback4C(t *testing.T) { resolves(t, 0, "e:P11 c:R10 d:R10") }

func TestResolveCommitWritten4C(t *testing.T) {
	resolves(t, 12, "e:P11 c:P10@12 d:P10@12", commitOf(10, 12, "c", "d"))
}

func TestResolveRollbackWritten4C(t *testing.T) {
	resolves(t, 0, "e:P11 c:R10 d:R10", rollbacks(10, "c", "d"))
}

func TestEmptyResolve4C(t *testing.T) {
	stage(t, nil, &kvrpcpb.ResolveLockRequest{StartVersion: 10, CommitVersion: 12}, &kvrpcpb.ResolveLockResponse{}, "")
}

// scans reads c, d and e; d is deleted at 22.
func scans(t *testing.T, version uint64, limit uint32, want ...*kvrpcpb.KvPair) {
	t.Helper()
	d := newKVData(t)
	d.do(plan(write(10, 12, "c", "1"), write(10, 12, "d", "2"), write(10, 12, "e", "3"), write(20, 22, "d", ""))...)
	require.Equal(t, &kvrpcpb.ScanResponse{Pairs: want},
		d.do(&kvrpcpb.ScanRequest{StartKey: b("c"), Version: version, Limit: limit}))
}

func TestScanEmpty4C(t *testing.T)     { scans(t, 11, 9) }
func TestScanLimitZero4C(t *testing.T) { scans(t, 12, 0) }
func TestScanAll4C(t *testing.T) {
	scans(t, 12, 9, pair("c", "1"), pair("d", "2"), pair("e", "3"))
}
func TestScanLimit4C(t *testing.T)   { scans(t, 12, 2, pair("c", "1"), pair("d", "2")) }
func TestScanDeleted4C(t *testing.T) { scans(t, 22, 9, pair("c", "1"), pair("e", "3")) }
