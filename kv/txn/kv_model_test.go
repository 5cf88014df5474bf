package txn

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
)

// The model has so few timestamps that commits and rollbacks of different transactions often share one.
const lastTS = 16

// modelTxn is the state of a transaction, as known to its own client and to all others.
type modelTxn struct {
	start     uint64
	mutations []*kvrpcpb.Mutation
	primary   []byte
	// forUpdate is the newest version that a pessimistic transaction has read, or 0. forced is set if it locks
	// keys despite newer versions.
	forUpdate uint64
	forced    bool
	// lockedAt is the version as of which the client knows each key that it has locked, and prewritten are the
	// keys that it has prewritten.
	lockedAt   map[string]uint64
	prewritten map[string]bool
	// async and onePC are set while the client expects to need no second phase. leastCommit is the greatest
	// timestamp in an answer.
	async, onePC bool
	leastCommit  uint64
	// tried is set once a prewrite was sent. committing and aborting exclude each other: a client that has sent
	// a commit does not roll back.
	tried, committing, aborting bool
	// commit is the timestamp of the commit, once any client knows it, and rolledBack is set once any client
	// knows of the rollback.
	commit     uint64
	rolledBack bool
	// passed is the greatest version of a reader that may ignore the lock.
	passed uint64
}

func (x *modelTxn) final() bool { return x.commit > 0 || x.rolledBack }

// change returns the mutation of a key, or nil.
func (x *modelTxn) change(key string) *kvrpcpb.Mutation {
	for _, m := range x.mutations {
		if string(m.Key) == key {
			return m
		}
	}
	return nil
}

// model sends the requests of correct clients to a store, in any order, and checks the answers against the
// outcomes of the transactions.
type model struct {
	*rapid.T
	data *leading
	txns map[uint64]*modelTxn
	// seen is the greatest version at which each key was read.
	seen map[string]uint64
	// sent are all requests. Any of them may be delivered again, and late is set during such a delivery: its
	// answer is ignored.
	sent []request.Request
	late bool
	// issued is the greatest timestamp of any request or answer.
	issued uint64
	// other is the executor of a store that has led the region before, or nil.
	other *request.Executor
}

var modelKeys = []string{"c", "d"}

func TestTransactionsAgainstModel(t *testing.T) {
	actions := map[string]func(*model){
		"begin": (*model).begin, "prewrite": (*model).prewrite, "commit": (*model).commit, "abort": (*model).abort,
		"commit secondary": (*model).commitSecondary, "check": (*model).check, "resolve": (*model).resolve,
		"read": (*model).read, "scan": (*model).scan, "again": (*model).again, "heart beat": (*model).heartBeat,
		"lock": (*model).lock, "clean up": (*model).cleanUp, "other leader": (*model).otherLeader,
	}
	often := append(slices.Sorted(maps.Keys(actions)), "begin", "prewrite", "prewrite", "commit", "commit", "check",
		"again")
	for range 10 {
		rapid.Check(t, func(t *rapid.T) {
			m := &model{T: t, data: syncedAt(t, 1), txns: make(map[uint64]*modelTxn), seen: make(map[string]uint64)}
			defer func() { require.NoError(t, m.data.db.Close()) }()
			if rapid.IntRange(0, 3).Draw(t, "cache") > 0 {
				m.data.caching()
			}
			if rapid.Bool().Draw(t, "locks in memory") {
				m.data.inMemory()
			}
			for range rapid.IntRange(10, 60).Draw(t, "steps") {
				actions[rapid.SampledFrom(often).Draw(t, "action")](m)
			}
			m.finish()
		})
	}
}

func (m *model) send(req request.Request) {
	m.sent = append(m.sent, req)
	m.deliver(req)
}

// run performs a request.
func (m *model) run(req request.Request) request.Response {
	needs, _ := Command(m.data.rules, req).Needs()
	resp := m.data.run(req)
	m.issued = max(m.issued, needs.Newest)
	if p, ok := resp.(*kvrpcpb.PrewriteResponse); ok {
		m.issued = max(m.issued, p.MinCommitTs, p.OnePcCommitTs)
	}
	return resp
}

// deliver performs a request, perhaps not for the first time, and checks its answer.
func (m *model) deliver(req request.Request) {
	switch resp := m.run(req).(type) {
	case *kvrpcpb.PessimisticLockResponse:
		m.locked(req.(*kvrpcpb.PessimisticLockRequest), resp)
	case *kvrpcpb.PrewriteResponse:
		m.prewritten(req.(*kvrpcpb.PrewriteRequest), resp)
	case *kvrpcpb.CommitResponse:
		m.committed(req.(*kvrpcpb.CommitRequest), resp)
	case *kvrpcpb.CheckTxnStatusResponse:
		m.checked(req.(*kvrpcpb.CheckTxnStatusRequest), resp)
	case *kvrpcpb.CleanupResponse:
		if resp.Error == nil {
			m.ended(m.txns[req.(*kvrpcpb.CleanupRequest).StartVersion], resp.CommitVersion)
		}
	case *kvrpcpb.BatchRollbackResponse:
		x := m.txns[req.(*kvrpcpb.BatchRollbackRequest).StartVersion]
		require.Equal(m, x.commit > 0, resp.Error != nil, "a late prewrite may have committed it")
	case *kvrpcpb.ResolveLockResponse:
		require.Nil(m, resp.Error, "the outcome is known")
	}
}

// otherLeader lets another store lead the region. Each store keeps what it had in memory when it led last.
func (m *model) otherLeader() {
	if m.other == nil {
		m.other = request.NewExecutor(64, 64)
		m.other.Timestamp = m.data.x.Timestamp
		m.other.SetCacheSize(1 << 20)
		m.other.KeepLocksInMemory(1 << 20)
	}
	m.data.x, m.other = m.other, m.data.x
	m.data.term++
	m.data.leads()
	m.data.answer(max(m.issued, 1))
}

// again delivers a request that was delivered before.
func (m *model) again() {
	if len(m.sent) > 0 {
		m.late = true
		m.deliver(m.sent[rapid.IntRange(0, len(m.sent)-1).Draw(m.T, "request")])
		m.late = false
	}
}

// any returns a transaction for which fits returns true, or nil.
func (m *model) any(fits func(*modelTxn) bool) *modelTxn {
	var all []uint64
	for start := range uint64(lastTS) {
		if x := m.txns[start]; x != nil && fits(x) {
			all = append(all, start)
		}
	}
	if len(all) == 0 {
		return nil
	}
	return m.txns[rapid.SampledFrom(all).Draw(m.T, "transaction")]
}

// timestamp returns one that is at least least, and often one that another transaction uses for another
// purpose.
func (m *model) timestamp(least uint64, others func(*modelTxn) uint64) uint64 {
	var taken []uint64
	for start := range uint64(lastTS) {
		if x := m.txns[start]; x != nil && others(x) >= least {
			taken = append(taken, others(x))
		}
	}
	if len(taken) > 0 && rapid.Bool().Draw(m.T, "collide") {
		return rapid.SampledFrom(taken).Draw(m.T, "timestamp")
	}
	return rapid.Uint64Range(least, lastTS).Draw(m.T, "timestamp")
}

func (m *model) begin() {
	start := m.timestamp(1, func(x *modelTxn) uint64 { return x.commit })
	if start == lastTS || m.txns[start] != nil {
		return
	}
	x := &modelTxn{start: start, lockedAt: make(map[string]uint64), prewritten: make(map[string]bool)}
	if rapid.Bool().Draw(m.T, "pessimistic") {
		x.forUpdate, x.forced = start, rapid.Bool().Draw(m.T, "forced")
	}
	phases := rapid.IntRange(0, 2).Draw(m.T, "phases")
	x.async, x.onePC = phases > 0, phases == 1
	for _, key := range modelKeys {
		op := rapid.SampledFrom([]kvrpcpb.Op{
			kvrpcpb.Op_Put, kvrpcpb.Op_Put, kvrpcpb.Op_Del, kvrpcpb.Op_Lock, kvrpcpb.Op_Rollback,
		}).Draw(m.T, key)
		mutation := &kvrpcpb.Mutation{Op: op, Key: b(key)}
		if op == kvrpcpb.Op_Put {
			mutation.Value = b(strings.Repeat("x", int(start%3)*keys.MaxShortValue) + fmt.Sprint(start))
		}
		if op != kvrpcpb.Op_Rollback { // means no change
			x.mutations = append(x.mutations, mutation)
		}
	}
	if len(x.mutations) > 0 {
		x.primary = x.mutations[rapid.IntRange(0, len(x.mutations)-1).Draw(m.T, "primary")].Key
		m.txns[start] = x
	}
}

// lock locks one key of a pessimistic transaction, with its newest value.
func (m *model) lock() {
	x := m.any(func(x *modelTxn) bool {
		return x.forUpdate > 0 && !x.committing && !x.aborting && len(x.prewritten) == 0
	})
	if x == nil {
		return
	}
	key := x.mutations[rapid.IntRange(0, len(x.mutations)-1).Draw(m.T, "key")].Key
	req := lockOf(x.start, rapid.Uint64Range(x.forUpdate, lastTS).Draw(m.T, "for update"), string(key))
	if req.PrimaryLock = x.primary; x.forced {
		req.WakeUpMode = forceLock
	}
	m.send(req)
}

func (m *model) locked(req *kvrpcpb.PessimisticLockRequest, resp *kvrpcpb.PessimisticLockResponse) {
	x, key, at := m.txns[req.StartVersion], string(req.Mutations[0].Key), req.ForUpdateTs
	if len(resp.Errors) > 0 || m.late {
		return
	}
	if x.forced {
		at = max(at, resp.Results[0].LockedWithConflictTs)
	}
	x.lockedAt[key], x.forUpdate = max(x.lockedAt[key], at), max(x.forUpdate, at)
}

// prewrite prewrites one key of a transaction, or all of them.
func (m *model) prewrite() {
	x := m.any(func(x *modelTxn) bool {
		return !x.committing && !x.aborting && !x.final() && (x.forUpdate == 0 || len(x.lockedAt) == len(x.mutations))
	})
	if x == nil {
		return
	}
	req := &kvrpcpb.PrewriteRequest{StartVersion: x.start, PrimaryLock: x.primary, LockTtl: 10, Mutations: x.mutations}
	if i := rapid.IntRange(0, len(x.mutations)).Draw(m.T, "mutation"); i < len(x.mutations) && !x.onePC {
		req.Mutations = x.mutations[i : i+1]
	}
	x.tried = true
	if req.UseAsyncCommit, req.TryOnePc = x.async, x.onePC; x.async {
		req.MaxCommitTs = lastTS
		for _, mutation := range x.mutations {
			if !bytes.Equal(mutation.Key, x.primary) {
				req.Secondaries = append(req.Secondaries, mutation.Key)
			}
		}
	}
	if rapid.Bool().Draw(m.T, "pushable") {
		req.MinCommitTs = max(x.start, x.forUpdate) + 1
	}
	if req.ForUpdateTs = x.forUpdate; x.forUpdate > 0 {
		for i, mutation := range req.Mutations {
			req.PessimisticActions = append(req.PessimisticActions, kvrpcpb.PrewriteRequest_DO_PESSIMISTIC_CHECK)
			if x.forced {
				req.ForUpdateTsConstraints = append(req.ForUpdateTsConstraints, &kvrpcpb.PrewriteRequest_ForUpdateTSConstraint{
					Index: uint32(i), ExpectedForUpdateTs: x.lockedAt[string(mutation.Key)],
				})
			}
		}
	}
	m.send(req)
}

func (m *model) prewritten(req *kvrpcpb.PrewriteRequest, resp *kvrpcpb.PrewriteResponse) {
	x := m.txns[req.StartVersion]
	if len(resp.Errors) > 0 {
		require.Zero(m, x.commit, "a repeated prewrite of committed transaction %d fails: %v", x.start, resp.Errors)
		return
	}
	m.chosen(x, req, resp)
	for _, mutation := range req.Mutations {
		// An asynchronous commit may be rolled back on a secondary key, and the primary stays locked for a while.
		require.False(m, x.rolledBack && string(mutation.Key) == string(x.primary) && !req.UseAsyncCommit,
			"transaction %d was rolled back, and can lock its primary key", x.start)
		if !m.late {
			x.prewritten[string(mutation.Key)] = true
		}
	}
	if x.async && !m.late && len(x.prewritten) == len(x.mutations) {
		m.ended(x, x.leastCommit)
	}
}

// chosen checks the commit timestamp in an answer, if it has one: it must be above the versions of all
// readers that have missed the transaction.
func (m *model) chosen(x *modelTxn, req *kvrpcpb.PrewriteRequest, resp *kvrpcpb.PrewriteResponse) {
	ts := max(resp.MinCommitTs, resp.OnePcCommitTs)
	require.False(m, resp.MinCommitTs > 0 && !req.UseAsyncCommit || resp.OnePcCommitTs > 0 && !req.TryOnePc)
	for _, mutation := range req.Mutations {
		require.True(m, ts == 0 || x.final() || ts > m.seen[string(mutation.Key)] || mutation.Op == kvrpcpb.Op_Lock,
			"transaction %d may commit at %d, and key %s was read at %d", x.start, ts, mutation.Key,
			m.seen[string(mutation.Key)])
	}
	if resp.OnePcCommitTs > 0 {
		m.ended(x, ts)
	}
	if !m.late {
		x.async, x.onePC, x.leastCommit = x.async && ts > 0, x.onePC && ts > 0, max(x.leastCommit, ts)
	}
}

// commit commits a transaction on its primary key, as soon as all its keys are locked.
func (m *model) commit() {
	x := m.any(func(x *modelTxn) bool {
		return !x.async && !x.aborting && len(x.prewritten) == len(x.mutations) && x.forUpdate < lastTS
	})
	if x == nil {
		return
	}
	x.committing = true
	m.send(&kvrpcpb.CommitRequest{
		StartVersion: x.start, Keys: [][]byte{x.primary},
		CommitVersion: m.timestamp(max(x.start, x.forUpdate)+1, func(x *modelTxn) uint64 { return x.start }),
	})
}

// commitSecondary commits a transaction on another key, after the primary one.
func (m *model) commitSecondary() {
	if x := m.any(func(x *modelTxn) bool { return x.commit > 0 }); x != nil {
		key := x.mutations[rapid.IntRange(0, len(x.mutations)-1).Draw(m.T, "key")].Key
		m.send(&kvrpcpb.CommitRequest{StartVersion: x.start, Keys: [][]byte{key}, CommitVersion: x.commit})
	}
}

func (m *model) committed(req *kvrpcpb.CommitRequest, resp *kvrpcpb.CommitResponse) {
	x := m.txns[req.StartVersion]
	if resp.Error != nil {
		require.Zero(m, x.commit, "a repeated commit of transaction %d fails: %v", x.start, resp.Error)
		return
	}
	require.False(m, x.rolledBack, "transaction %d was rolled back, and is committed", x.start)
	if x.commit == 0 {
		x.commit = req.CommitVersion
		require.Greater(m, x.commit, x.passed, "transaction %d commits below a reader", x.start)
	}
}

// abort rolls back a transaction whose client has given up.
func (m *model) abort() {
	x := m.any(func(x *modelTxn) bool { return !x.committing && !x.final() })
	if x == nil {
		return
	}
	x.aborting = true
	if x.forUpdate > 0 && !x.tried {
		req := &kvrpcpb.PessimisticRollbackRequest{StartVersion: x.start, ForUpdateTs: x.forUpdate}
		for _, mutation := range x.mutations {
			req.Keys = append(req.Keys, mutation.Key)
		}
		m.send(req)
		return
	}
	req := &kvrpcpb.BatchRollbackRequest{StartVersion: x.start}
	for _, mutation := range x.mutations {
		req.Keys = append(req.Keys, mutation.Key)
	}
	m.send(req)
}

// check requests a transaction's status, like a client that has met its lock.
func (m *model) check() {
	x := m.any(func(*modelTxn) bool { return true })
	if x == nil {
		return
	}
	m.send(&kvrpcpb.CheckTxnStatusRequest{
		PrimaryKey: x.primary, LockTs: x.start, VerifyIsPrimary: true,
		CallerStartTs:      rapid.Uint64Range(0, lastTS-1).Draw(m.T, "caller"),
		CurrentTs:          rapid.SampledFrom([]uint64{0, lastTS / 2, keys.MaxTimestamp}).Draw(m.T, "now"),
		RollbackIfNotExist: rapid.Bool().Draw(m.T, "roll back"),

		ResolvingPessimisticLock: x.forUpdate > 0 && rapid.Bool().Draw(m.T, "for a pessimistic lock"),
	})
}

// cleanUp rolls a transaction back, like an old client that has met its lock. The lock has expired only if
// the time is 0.
func (m *model) cleanUp() {
	if x := m.any(func(*modelTxn) bool { return true }); x != nil {
		m.send(&kvrpcpb.CleanupRequest{
			Key: x.primary, StartVersion: x.start,
			CurrentTs: rapid.Uint64Range(0, 1).Draw(m.T, "now"),
		})
	}
}

func (m *model) checked(req *kvrpcpb.CheckTxnStatusRequest, resp *kvrpcpb.CheckTxnStatusResponse) {
	x := m.txns[req.LockTs]
	switch {
	case resp.Error != nil:
		require.NotNil(m, resp.Error.TxnNotFound)
		// The record of a rollback that only the transaction's own client has requested need not stay.
		require.False(m, x.commit > 0 || x.rolledBack && !x.aborting, "the outcome of transaction %d is lost", x.start)
	case resp.LockTtl > 0 && resp.LockInfo.UseAsyncCommit && !req.ForceSyncCommit:
		require.Equal(m, kvrpcpb.Action_NoAction, resp.Action)
		if req.CurrentTs == keys.MaxTimestamp {
			m.checkSecondaries(x, resp.LockInfo)
		}
	case resp.LockTtl > 0:
		require.False(m, x.final(), "transaction %d has ended, and is alive", x.start)
		if resp.Action == kvrpcpb.Action_MinCommitTSPushed {
			x.passed = max(x.passed, req.CallerStartTs)
		}
	case resp.Action != kvrpcpb.Action_LockNotExistDoNothing && resp.Action != kvrpcpb.Action_TTLExpirePessimisticRollback:
		m.ended(x, resp.CommitVersion)
	}
}

// checkSecondaries finds the outcome of an asynchronous commit whose client has died.
func (m *model) checkSecondaries(x *modelTxn, primary *kvrpcpb.LockInfo) {
	commitTS := primary.MinCommitTs
	for _, key := range primary.Secondaries {
		resp := m.run(&kvrpcpb.CheckSecondaryLocksRequest{
			StartVersion: x.start, Keys: [][]byte{key},
		}).(*kvrpcpb.CheckSecondaryLocksResponse)
		switch {
		case len(resp.Locks) == 0:
			m.ended(x, resp.CommitTs)
			return
		case !resp.Locks[0].UseAsyncCommit:
			m.deliver(&kvrpcpb.CheckTxnStatusRequest{
				PrimaryKey: x.primary, LockTs: x.start, CurrentTs: keys.MaxTimestamp, ForceSyncCommit: true,
			})
			return
		}
		commitTS = max(commitTS, resp.Locks[0].MinCommitTs)
	}
	m.ended(x, commitTS)
}

// ended records a transaction's outcome, as its primary key or all its locks show it.
func (m *model) ended(x *modelTxn, commitTS uint64) {
	require.True(m, x.commit == commitTS || !x.final() && !x.committing,
		"the outcome of transaction %d changes from %d to %d", x.start, x.commit, commitTS)
	require.True(m, x.final() || commitTS == 0 || commitTS > x.passed, "transaction %d commits below a reader", x.start)
	x.commit, x.rolledBack = commitTS, commitTS == 0
}

func (m *model) heartBeat() {
	if x := m.any(func(x *modelTxn) bool { return !x.aborting }); x != nil {
		m.send(&kvrpcpb.TxnHeartBeatRequest{PrimaryLock: x.primary, StartVersion: x.start, AdviseLockTtl: 20})
	}
}

// resolve ends a transaction with a known outcome, on one of its keys or on all.
func (m *model) resolve() {
	x := m.any((*modelTxn).final)
	if x == nil {
		return
	}
	req := &kvrpcpb.ResolveLockRequest{StartVersion: x.start, CommitVersion: x.commit}
	if i := rapid.IntRange(0, len(x.mutations)).Draw(m.T, "key"); i < len(x.mutations) {
		req.Keys = [][]byte{x.mutations[i].Key}
	}
	m.send(req)
}

// value returns the value that a reader at a version must see.
func (m *model) value(key string, version uint64) (value []byte) {
	newest := uint64(0)
	for _, x := range m.txns {
		if c := x.change(key); c != nil && c.Op != kvrpcpb.Op_Lock && x.commit > newest && x.commit <= version {
			newest, value = x.commit, c.Value
		}
	}
	return value
}

// reader returns a version, and what the reader's client knows about the transactions.
func (m *model) reader() (version uint64, c *kvrpcpb.Context) {
	version, c = rapid.Uint64Range(0, lastTS).Draw(m.T, "version"), &kvrpcpb.Context{}
	for start, x := range m.txns {
		switch {
		case x.rolledBack, x.commit > version, x.passed >= version && x.commit == 0:
			c.ResolvedLocks = append(c.ResolvedLocks, start)
		case x.commit > 0:
			c.CommittedLocks = append(c.CommittedLocks, start)
		}
	}
	return version, c
}

func (m *model) read() {
	key := rapid.SampledFrom(modelKeys).Draw(m.T, "key")
	version, c := m.reader()
	resp := m.run(&kvrpcpb.GetRequest{Key: b(key), Version: version, Context: c}).(*kvrpcpb.GetResponse)
	m.saw(key, version, resp.Value, resp.Error)
}

// saw checks the result of a read. Only a transaction that has not ended may block it, and a transaction
// whose lock the reader ignores must not commit at or below its version.
func (m *model) saw(key string, version uint64, value []byte, err *kvrpcpb.KeyError) {
	if err != nil {
		x := m.txns[err.GetLocked().GetLockVersion()]
		require.True(m, !x.final() && x.start <= version, "key %s at %d: %v", key, version, err)
		return
	}
	require.Equal(m, string(m.value(key, version)), string(value), "key %s at %d", key, version)
	m.seen[key] = max(m.seen[key], version)
	if l := m.data.lock(key); l != nil && (l.Kind == keys.KindPut || l.Kind == keys.KindDelete) {
		x := m.txns[l.StartTS]
		x.passed = max(x.passed, version)
	}
}

func (m *model) scan() {
	version, c := m.reader()
	m.scanAt(version, c, rapid.Bool().Draw(m.T, "reverse"))
}

func (m *model) scanAt(version uint64, c *kvrpcpb.Context, reverse bool) {
	req := &kvrpcpb.ScanRequest{StartKey: b("b"), Version: version, Context: c, Limit: 9, Reverse: reverse}
	if reverse {
		req.StartKey = b("y")
	}
	found := make(map[string]*kvrpcpb.KvPair)
	for _, pair := range m.run(req).(*kvrpcpb.ScanResponse).Pairs {
		found[string(pair.Key)] = pair
	}
	for _, key := range modelKeys {
		m.saw(key, version, found[key].GetValue(), found[key].GetError())
	}
}

// finish ends all transactions, and checks that all data is consistent with their outcomes.
func (m *model) finish() {
	// The youngest ends first, because its rollback may replace an older one that hides an inherited lock (T25).
	for _, start := range slices.Backward(slices.Sorted(maps.Keys(m.txns))) {
		x := m.txns[start]
		status := &kvrpcpb.CheckTxnStatusRequest{PrimaryKey: x.primary, LockTs: start, CurrentTs: keys.MaxTimestamp}
		m.deliver(status)
		if !x.final() {
			status.RollbackIfNotExist = true
			m.deliver(status)
		}
		m.deliver(&kvrpcpb.ResolveLockRequest{StartVersion: start, CommitVersion: x.commit})
	}
	left := m.run(&kvrpcpb.ScanLockRequest{StartKey: b("b"), MaxVersion: lastTS}).(*kvrpcpb.ScanLockResponse)
	require.Empty(m, left.Locks)
	for version := range uint64(lastTS + 1) {
		m.scanAt(version, nil, version%2 == 0)
	}
	for _, key := range modelKeys {
		m.checkNoLostUpdate(key)
	}
}

// checkNoLostUpdate checks that no two transactions that changed a key overlapped.
func (m *model) checkNoLostUpdate(key string) {
	var writers []*modelTxn
	for _, x := range m.txns {
		if x.commit > 0 && x.change(key) != nil {
			writers = append(writers, x)
		}
	}
	slices.SortFunc(writers, func(a, b *modelTxn) int { return int(a.commit) - int(b.commit) })
	for i := 1; i < len(writers); i++ {
		before, after := writers[i-1], writers[i]
		require.LessOrEqual(m, before.commit, max(after.start, after.lockedAt[key]),
			"transactions %d and %d both changed key %s", before.start, after.start, key)
	}
}
