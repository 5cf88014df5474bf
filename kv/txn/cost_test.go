package txn

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
)

// A shortcut that is off changes no answer, and a measurement of time hides it in noise. These tests count
// instead: clients that follow client-go's rules run against one executor, in virtual time.

// load is a store with clients. Its executor is never told that it leads, as in a new cluster.
type load struct {
	*leading
	options
	rng    *rand.Rand
	issued uint64

	commits, aborts, writes, statuses int
}

type options struct {
	// keys is the number of all keys, and perTxn that of a transaction.
	keys, perTxn                          int
	pessimistic, fair, onePhase, inMemory bool
}

func newLoad(t *testing.T, o options) *load {
	l := &load{leading: newLeading(t), options: o, rng: rand.New(rand.NewPCG(1, 2))}
	l.x = request.NewExecutor(1<<17, 1024)
	if l.timed().caching(); o.inMemory {
		l.leading.inMemory()
	}
	l.x.Timestamp = func(fetched func(uint64)) { l.hop(func() { fetched(l.timestamp()) }) }
	return l
}

func (l *load) timestamp() uint64 {
	l.issued = max(l.issued+1, uint64(l.now.Milliseconds()+1)<<keys.LogicalBits)
	return l.issued
}

// hop calls then after a message has passed the network.
func (l *load) hop(then func()) { l.x.After(time.Duration(1+l.rng.IntN(4))*100*time.Microsecond, then) }

// send performs a request. A write through raft takes 2 ms.
func send[R request.Response](l *load, req request.Request, then func(R)) {
	task := newTask(l.rules, req)
	var perform func(request.Step)
	perform = func(step request.Step) {
		switch l.read(task, step) {
		case request.Write:
			l.writes++
			l.x.After(2*time.Millisecond, func() {
				l.apply(task.Result.Writes)
				perform(l.x.Written(task, nil))
			})
		case request.Answer:
			l.hop(func() { then(task.Result.Response.(R)) })
		}
	}
	task.Wake = func(step request.Step) { l.x.After(0, func() { perform(step) }) }
	l.hop(func() { perform(l.x.Start(task)) })
}

// loadTxn is one attempt of a transaction that reads and changes its keys.
type loadTxn struct {
	*load
	users            [][]byte
	start, forUpdate uint64
}

func (l *load) transact() {
	var users [][]byte
	for first := l.rng.IntN(l.keys); len(users) < l.perTxn; {
		users = append(users, fmt.Appendf(nil, "k%d", (first+len(users))%l.keys))
	}
	l.attempt(users)
}

func (l *load) attempt(users [][]byte) {
	x := &loadTxn{load: l, users: users, start: l.timestamp()}
	if l.pessimistic {
		x.lock(x.start)
	} else {
		x.get(nil)
	}
}

// get reads the keys. It pushes a lock that it meets, and ignores that lock from then on.
func (x *loadTxn) get(resolved []uint64) {
	req := &kvrpcpb.BatchGetRequest{Context: &kvrpcpb.Context{ResolvedLocks: resolved}, Keys: x.users, Version: x.start}
	send(x.load, req, func(resp *kvrpcpb.BatchGetResponse) {
		for _, p := range resp.Pairs {
			if l := p.Error.GetLocked(); l != nil {
				x.status(l, x.start, func() { x.get(append(resolved, l.LockVersion)) })
				return
			}
		}
		x.prewrite()
	})
}

func (x *loadTxn) status(l *kvrpcpb.LockInfo, caller uint64, then func()) {
	x.statuses++
	req := &kvrpcpb.CheckTxnStatusRequest{PrimaryKey: l.PrimaryLock, LockTs: l.LockVersion, CallerStartTs: caller}
	send(x.load, req, func(*kvrpcpb.CheckTxnStatusResponse) { then() })
}

func (x *loadTxn) lock(at uint64) {
	req := lockOf(x.start, at)
	if req.PrimaryLock = x.users[0]; x.fair {
		req.WakeUpMode = forceLock
	}
	for _, key := range x.users {
		req.Mutations = append(req.Mutations, &kvrpcpb.Mutation{Op: kvrpcpb.Op_PessimisticLock, Key: key})
	}
	send(x.load, req, func(resp *kvrpcpb.PessimisticLockResponse) {
		switch {
		case len(resp.Errors) == 0:
			x.forUpdate = at
			x.prewrite()
		case resp.Errors[0].Conflict != nil:
			x.aborts++
			x.lock(x.timestamp())
		default:
			x.lock(at)
		}
	})
}

func (x *loadTxn) prewrite() {
	req := &kvrpcpb.PrewriteRequest{
		StartVersion: x.start, ForUpdateTs: x.forUpdate, PrimaryLock: x.users[0], LockTtl: 3000,
		TxnSize: uint64(len(x.users)), MinCommitTs: x.start + 1, TryOnePc: x.onePhase,
	}
	if x.onePhase {
		req.MinCommitTs = x.timestamp() + 1
	}
	for _, key := range x.users {
		req.Mutations = append(req.Mutations, put(string(key), "v"))
		if x.pessimistic {
			req.PessimisticActions = append(req.PessimisticActions, kvrpcpb.PrewriteRequest_DO_PESSIMISTIC_CHECK)
		}
	}
	send(x.load, req, func(resp *kvrpcpb.PrewriteResponse) {
		switch {
		case resp.OnePcCommitTs > 0:
			x.commits++
			x.transact()
		case len(resp.Errors) == 0:
			x.commit()
		case resp.Errors[0].Locked != nil && resp.Errors[0].Locked.LockVersion < x.start:
			x.status(resp.Errors[0].Locked, 0, func() { x.x.After(50*time.Millisecond, x.prewrite) })
		default:
			x.aborts++
			rollback := &kvrpcpb.BatchRollbackRequest{StartVersion: x.start, Keys: x.users}
			send(x.load, rollback, func(*kvrpcpb.BatchRollbackResponse) {})
			x.attempt(x.users)
		}
	})
}

func (x *loadTxn) commit() {
	req := &kvrpcpb.CommitRequest{StartVersion: x.start, CommitVersion: x.timestamp(), Keys: x.users}
	send(x.load, req, func(resp *kvrpcpb.CommitResponse) {
		if resp.Error != nil {
			require.NotNil(x.t, resp.Error.CommitTsExpired)
			x.commit()
			return
		}
		x.commits++
		x.transact()
	})
}

// runFor runs the clients until they have committed a number of further transactions.
func (l *load) runFor(commits int) {
	l.commits, l.aborts, l.writes, l.statuses = 0, 0, 0, 0
	clear(l.reads)
	for l.commits < commits {
		l.pass(time.Millisecond)
	}
}

// TestCostOfACommit limits what one commit costs, with all its attempts: writes through raft (each is a raft
// entry unless others share it), reads of the engine, aborts, and requests for a transaction's status.
func TestCostOfACommit(t *testing.T) {
	for name, tc := range map[string]struct {
		options
		clients                            int
		writes, searches, aborts, statuses float64
	}{
		"bank":                   {options{keys: 40, perTxn: 2}, 1, 2, 0, 0, 0},
		"bank, one phase":        {options{keys: 40, perTxn: 2, onePhase: true}, 1, 1, 0, 0, 0},
		"bank, pessimistic":      {options{keys: 40, perTxn: 2, pessimistic: true}, 1, 3, 0, 0, 0},
		"bank, locks in memory":  {options{keys: 40, perTxn: 2, pessimistic: true, inMemory: true}, 1, 2, 0, 0, 0},
		"hot keys":               {options{keys: 3, perTxn: 1}, 18, 2.1, 16, 6, 0.1},
		"hot keys, pessimistic":  {options{keys: 3, perTxn: 1, pessimistic: true}, 18, 3.1, 1, 1.1, 0},
		"hot keys, fair":         {options{3, 1, true, true, false, false}, 18, 2.1, 2, 0, 0},
		"hot keys, one phase":    {options{3, 1, true, true, true, false}, 18, 1.1, 2, 0, 0},
		"hot keys, all together": {options{3, 1, true, true, true, true}, 18, 1, 2, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLoad(t, tc.options)
			for range tc.clients {
				l.transact()
			}
			l.runFor(4 * tc.keys) // every key is written
			l.runFor(100)
			perCommit := func(n int) float64 { return float64(n) / float64(l.commits) }
			got := []float64{perCommit(l.writes), perCommit(l.searches()), perCommit(l.aborts), perCommit(l.statuses)}
			t.Logf("writes, searches, aborts, statuses: %.2f", got)
			for i, limit := range []float64{tc.writes, tc.searches, tc.aborts, tc.statuses} {
				require.LessOrEqual(t, got[i], limit+0.05, "writes, searches, aborts, statuses: %.2f", got)
			}
		})
	}
}

// T17: in a new cluster, the first write of a transaction makes the store fetch the timestamp that it needs.
func TestANewClusterSkipsTheSearchForRecords(t *testing.T) {
	s := newLeading(t)
	s.run(prewriteOf(10, put("c", "v")))
	s.answer(15)
	before := s.searches()
	s.runAll(prewriteOf(20, put("d", "v")), &kvrpcpb.PessimisticLockRequest{
		StartVersion: 20, ForUpdateTs: 20, Mutations: lockOf(20, 20, "e").Mutations,
	})
	require.Equal(t, before, s.searches())
	require.Empty(t, s.asked)
}

// keptSnapshot is a snapshot that many tasks use.
type keptSnapshot struct{ storage.Snapshot }

func (keptSnapshot) Close() error { return nil }

// The allocations of the operations of tools/bench/shop in one region, from their decoded requests to their
// responses and writes. The cache has all keys, so the engine's own allocations do not count. Larger
// commands than FewKeys do not use it.
func TestAllocationsOfAnOperation(t *testing.T) {
	for name, tc := range map[string]struct {
		reads, writes int
		limit         float64
	}{
		"get":      {1, 0, 10},
		"gets":     {request.FewKeys, 0, 62},
		"put":      {0, 1, 30},
		"transfer": {2, 2, 55},
		"order":    {8, request.FewKeys, 245},
		"inserts":  {0, request.FewKeys, 210},
	} {
		t.Run(name, func(t *testing.T) { require.LessOrEqual(t, allocationsOf(t, tc.reads, tc.writes), tc.limit) })
	}
}

// allocationsOf returns the allocations of a transaction that reads and writes the first keys of a list.
func allocationsOf(t *testing.T, reads, writes int) float64 {
	s := newLeading(t)
	timestamp := s.x.Timestamp
	s.x = request.NewExecutor(1<<16, 64) // so that no two keys share a latch
	s.x.Timestamp = timestamp
	s.caching().leads()
	s.answer(5)
	var puts []*kvrpcpb.Mutation
	var names []string
	for i := range max(reads, writes) {
		names = append(names, fmt.Sprint("k", i))
		puts = append(puts, put(names[i], "v"))
	}
	all := commitOf(10, 11, names...)
	s.runAll(prewriteOf(10, puts...), all)

	get := &kvrpcpb.BatchGetRequest{Keys: all.Keys[:reads]}
	prewrite, commit := prewriteOf(0, puts...), commitOf(0, 11, names...)
	var requests []request.Request
	if reads > 0 {
		requests = append(requests, get)
	}
	if writes > 0 {
		requests = append(requests, prewrite, commit)
	}
	var snap storage.Snapshot = keptSnapshot{s.snapshot()}
	before, ctx := s.searches(), t.Context()
	allocations := testing.AllocsPerRun(50, func() {
		start := commit.CommitVersion + 1
		get.Version, prewrite.StartVersion, commit.StartVersion, commit.CommitVersion = start, start, start, start+1
		for _, req := range requests {
			task := newTask(s.rules, req)
			s.x.Start(task)
			task.Execute(ctx, snap, nil, time.Time{})
			if s.x.Executed(task) == request.Write {
				s.x.Written(task, nil)
			}
		}
	})
	require.Equal(t, before, s.searches())
	return allocations
}
