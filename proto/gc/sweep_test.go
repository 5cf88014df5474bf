package gc_test

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/kv/commands"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/gc"
)

// point is the safe point of the sweeps.
const point = 1000

// store serves all regions with the product's commands, on one memdb.
type store struct {
	t       *testing.T
	db      *memdb.DB
	rules   request.Rules
	x       *request.Executor
	regions []*metapb.Region // in the order of their keys
}

type snapshot struct {
	engine.Snapshot
	region *metapb.Region
}

func (s snapshot) Region() *metapb.Region { return s.region }
func (s snapshot) Term() uint64           { return 1 }

func newStore(t *testing.T) *store {
	s := &store{
		t: t, db: memdb.New(), rules: request.Rules{Limits: request.Limits{}.WithDefaults()}, x: request.NewExecutor(64, 64),
		regions: []*metapb.Region{{Id: 1, RegionEpoch: &metapb.RegionEpoch{}}},
	}
	s.x.Timestamp = func(got func(uint64)) { got(1) }
	return s
}

// at returns the region with an encoded key.
func (s *store) at(key []byte) *metapb.Region {
	i := slices.IndexFunc(s.regions, func(r *metapb.Region) bool { return string(r.StartKey) > string(key) })
	if i < 0 {
		i = len(s.regions)
	}
	return s.regions[i-1]
}

func (s *store) split(user string) {
	key := keys.EncodeBytes(nil, []byte(user))
	old := s.at(key)
	if string(old.StartKey) == string(key) {
		return
	}
	left := &metapb.Region{Id: old.Id, StartKey: old.StartKey, EndKey: key, RegionEpoch: old.RegionEpoch}
	right := &metapb.Region{
		Id: uint64(len(s.regions)) + 1, StartKey: key, EndKey: old.EndKey, RegionEpoch: old.RegionEpoch,
	}
	i := slices.Index(s.regions, old)
	s.regions = slices.Replace(s.regions, i, i+1, left, right)
}

// do performs a request on a region.
func (s *store) do(region *metapb.Region, req any) any {
	s.x.Leads(0, 1, 0) // the requests name no region
	task := commands.NewTask(&s.rules, req.(request.Request), time.Time{})
	for step := s.x.Start(task); ; {
		switch step {
		case request.Read:
			task.Execute(context.Background(), snapshot{s.db.NewSnapshot(), region}, nil, time.Time{})
			step = s.x.Executed(task)
		case request.Write:
			batch := s.db.NewBatch()
			for _, m := range task.Result.Writes {
				if m.Op == storage.Put {
					batch.Put(m.CF, m.Key, m.Value)
				} else {
					batch.Delete(m.CF, m.Key)
				}
			}
			require.NoError(s.t, batch.Commit(false))
			step = s.x.Written(task, nil)
		case request.Answer:
			require.Empty(s.t, task.Failure.Text)
			return task.Result.Response
		default:
			s.t.Fatalf("%T waits", req)
		}
	}
}

func (s *store) user(key string, req any) any {
	return s.do(s.at(keys.EncodeBytes(nil, []byte(key))), req)
}

// left is a transaction whose client has crashed.
type left struct {
	start     uint64
	keys      []string // the first is the primary
	async     bool
	committed bool // the outcome that a sweep must find
}

// leave begins a transaction, and stops at a random step.
func (s *store) leave(start uint64, r *rand.Rand) left {
	l := left{start: start}
	for i := range 1 + r.IntN(4) {
		l.keys = append(l.keys, fmt.Sprintf("%c%d-%d", 'a'+r.IntN(20), start, i))
	}
	async, locked := r.IntN(2) == 0, len(l.keys)-r.IntN(2)*r.IntN(len(l.keys)+1)
	for i, key := range l.keys[:locked] {
		req := &kvrpcpb.PrewriteRequest{
			Mutations:   []*kvrpcpb.Mutation{{Op: kvrpcpb.Op_Put, Key: []byte(key), Value: []byte("v")}},
			PrimaryLock: []byte(l.keys[0]), StartVersion: start, LockTtl: 1 << 20, UseAsyncCommit: async,
		}
		for _, other := range l.keys[1:] {
			if i == 0 && async {
				req.Secondaries = append(req.Secondaries, []byte(other))
			}
		}
		async = s.user(key, req).(*kvrpcpb.PrewriteResponse).MinCommitTs > 0 && async
	}
	for _, key := range l.keys[locked:] {
		s.user(key, &kvrpcpb.PessimisticLockRequest{
			Mutations:   []*kvrpcpb.Mutation{{Op: kvrpcpb.Op_PessimisticLock, Key: []byte(key)}},
			PrimaryLock: []byte("elsewhere"), StartVersion: start, ForUpdateTs: start + 5, LockTtl: 1 << 20,
		})
	}
	all := locked == len(l.keys)
	l.async, l.committed = async, all && async
	if all && !async && r.IntN(2) == 0 {
		s.user(l.keys[0], &kvrpcpb.CommitRequest{
			Keys: [][]byte{[]byte(l.keys[0])}, StartVersion: start, CommitVersion: 2 * point,
		})
		l.committed = true
	}
	return l
}

// randomCuts returns up to three of the letters after the first, as stored keys in ascending order.
func randomCuts(r *rand.Rand, letters int) (cuts [][]byte) {
	for _, i := range r.Perm(letters - 1)[:r.IntN(4)] {
		cuts = append(cuts, keys.EncodeBytes(nil, []byte{byte('b' + i)}))
	}
	slices.SortFunc(cuts, bytes.Compare)
	return cuts
}

// The sweeps of gc remove every lock below the safe point, and no transaction is committed partially,
// although their requests interleave, regions are split in the meantime, and requests fail.
func TestSweepEndsOldTransactions(t *testing.T) {
	committed := map[bool]int{}
	for seed := range uint64(100) {
		r, s := rand.New(rand.NewPCG(seed, 0)), newStore(t)
		s.leave(1, rand.New(rand.NewPCG(0, 0))) // after it, the store chooses commit timestamps
		var all []left
		for start := uint64(10); start < 200; start += 10 {
			all = append(all, s.leave(start, r))
		}
		young := s.leave(point, r)
		sweeps, err := gc.NewSweeps(point, nil, randomCuts(r, 20))
		require.NoError(t, err)
		unfinished := func(sweep *gc.Sweep) bool { return sweep.Next() != nil }
		for requests := 0; slices.ContainsFunc(sweeps, unfinished); {
			sweep := sweeps[r.IntN(len(sweeps))]
			if !unfinished(sweep) {
				continue
			}
			requests++
			require.Less(t, requests, 2000, "it does not end")
			if r.IntN(20) == 0 {
				s.split(string(rune('a' + r.IntN(20))))
			}
			region := s.at(sweep.Next().Key)
			resp := s.do(region, sweep.Next().In(&kvrpcpb.Context{})).(gc.Response)
			if resp.GetRegionError() != nil || r.IntN(20) == 0 {
				sweep.Again()
				continue
			}
			require.NoError(t, sweep.Answer(resp, region.EndKey), "seed %d", seed)
		}
		require.LessOrEqual(t, sweeps.Ended(), 1+len(all), "seed %d: a transaction in two parts counts once", seed)
		for _, l := range all {
			for _, key := range l.keys {
				info := s.user(key, &kvrpcpb.MvccGetByKeyRequest{Key: []byte(key)}).(*kvrpcpb.MvccGetByKeyResponse).Info
				require.Nil(t, info.Lock, "seed %d: %s", seed, key)
				wrote := slices.ContainsFunc(info.Writes, func(w *kvrpcpb.MvccWrite) bool { return w.Type == kvrpcpb.Op_Put })
				require.Equal(t, l.committed, wrote, "seed %d: %s of %+v", seed, key, l)
			}
			if l.committed {
				committed[l.async]++
			}
		}
		scan := s.do(&metapb.Region{}, &kvrpcpb.ScanLockRequest{MaxVersion: 1 << 60}).(*kvrpcpb.ScanLockResponse)
		for _, lock := range scan.Locks {
			require.Equal(t, young.start, lock.LockVersion)
		}
	}
	require.Len(t, committed, 2, "both kinds of commit")
}

// Below the lowest timestamp there is no transaction to end.
func TestSweepWithoutASafePoint(t *testing.T) { require.Nil(t, gc.NewSweep(0).Next()) }

// A transaction may write a key between the scan that finds its pessimistic lock and the request that removes
// the lock. The sweep ends this transaction as well.
func TestSweepMeetsATransactionThatGoesOn(t *testing.T) {
	s := newStore(t)
	key := []byte("k")
	s.user("k", &kvrpcpb.PessimisticLockRequest{
		Mutations:   []*kvrpcpb.Mutation{{Op: kvrpcpb.Op_PessimisticLock, Key: key}},
		PrimaryLock: key, StartVersion: 10, ForUpdateTs: 10, LockTtl: 1 << 20,
	})
	sweep := gc.NewSweep(point)
	for sweep.Next() != nil {
		if _, ok := sweep.Next().Body.(*kvrpcpb.PessimisticRollbackRequest); ok {
			s.user("k", &kvrpcpb.PrewriteRequest{
				Mutations:   []*kvrpcpb.Mutation{{Op: kvrpcpb.Op_Put, Key: key, Value: []byte("v")}},
				PrimaryLock: key, StartVersion: 10, ForUpdateTs: 10, LockTtl: 1 << 20,
				PessimisticActions: []kvrpcpb.PrewriteRequest_PessimisticAction{kvrpcpb.PrewriteRequest_DO_PESSIMISTIC_CHECK},
			})
		}
		region := s.at(sweep.Next().Key)
		require.NoError(t, sweep.Answer(s.do(region, sweep.Next().In(&kvrpcpb.Context{})).(gc.Response), region.EndKey))
	}
	require.Equal(t, 1, sweep.Ended())
	require.Nil(t, s.user("k", &kvrpcpb.MvccGetByKeyRequest{Key: key}).(*kvrpcpb.MvccGetByKeyResponse).Info.Lock)
}

// A sweep makes no progress while a region answers scans, but the region that has a transaction's primary key
// does not answer.
func TestSweepWithoutProgress(t *testing.T) {
	sweep := gc.NewSweep(point)
	lock := &kvrpcpb.LockInfo{Key: []byte("a"), PrimaryLock: []byte("b"), LockVersion: 5}
	locked := &kvrpcpb.ScanLockResponse{Locks: []*kvrpcpb.LockInfo{lock}}
	boundary := keys.EncodeBytes(nil, []byte("b"))
	for range 3 {
		require.NoError(t, sweep.Answer(locked, boundary))
		require.IsType(t, &kvrpcpb.CheckTxnStatusRequest{}, sweep.Next().Body)
		sweep.Again()
	}
	require.Zero(t, sweep.Done())
	require.NoError(t, sweep.Answer(locked, boundary))
	require.NoError(t, sweep.Answer(&kvrpcpb.CheckTxnStatusResponse{}, nil))
	require.Equal(t, 1, sweep.Done())
	require.NoError(t, sweep.Answer(&kvrpcpb.ResolveLockResponse{}, boundary))
	require.Equal(t, 2, sweep.Done())
}

// An error of a store ends a sweep: locked data must stay readable. So does a region that ends between the
// versions of a key, because the next page would begin in the same region.
func TestSweepStopsAtAnError(t *testing.T) {
	cut := append(keys.EncodeBytes(nil, []byte("b")), 0)
	require.ErrorContains(t, gc.NewSweep(point).Answer(&kvrpcpb.ScanLockResponse{}, cut), "a region's boundary")
	sweep := gc.NewSweep(point)
	large := &kvrpcpb.ScanLockResponse{Error: &kvrpcpb.KeyError{Abort: "too large"}}
	for _, fewer := range []uint32{16, 1} {
		require.NoError(t, sweep.Answer(large, nil))
		require.Equal(t, fewer, sweep.Next().Body.(*kvrpcpb.ScanLockRequest).Limit)
	}
	require.ErrorContains(t, sweep.Answer(large, nil), "too large")
	require.ErrorContains(t, sweep.Answer(&kvrpcpb.GetResponse{}, nil),
		"the answer to a *kvrpcpb.ScanLockRequest is a *kvrpcpb.GetResponse")
}

// T39: the sweeps visit all keys that no resolved range has, whatever the parts and the regions are.
func TestASweepSkipsOnlyResolvedRanges(t *testing.T) {
	const letters = "abcdefgh"
	boundary := func(i int) []byte {
		if i == 0 || i == len(letters) {
			return nil
		}
		return keys.EncodeBytes(nil, []byte{letters[i]})
	}
	for seed := range uint64(300) {
		r, s := rand.New(rand.NewPCG(seed, 0)), newStore(t)
		var resolved, scanned []keyrange.Range
		for range r.IntN(6) {
			first := r.IntN(len(letters))
			end := min(len(letters), first+1+r.IntN(4))
			resolved = append(resolved, keyrange.Range{Start: boundary(first), End: boundary(end)})
			s.split(string(letters[1+r.IntN(len(letters)-1)]))
		}
		has := func(ranges []keyrange.Range, key []byte) bool {
			return slices.ContainsFunc(ranges, func(r keyrange.Range) bool { return r.Contains(key) })
		}
		sweeps, err := gc.NewSweeps(point, resolved, randomCuts(r, len(letters)))
		require.NoError(t, err)
		began := make(map[string]bool)
		for _, sweep := range sweeps {
			for sweep.Next() != nil {
				from := sweep.Next().Key
				require.False(t, has(resolved, from), "seed %d", seed)
				require.False(t, began[string(from)], "seed %d: a sweep has left its part", seed)
				began[string(from)] = true
				scanned = append(scanned, keyrange.Range{Start: from, End: s.at(from).EndKey})
				require.NoError(t, sweep.Answer(&kvrpcpb.ScanLockResponse{}, s.at(from).EndKey))
			}
		}
		for _, letter := range []byte(letters) {
			key := keys.EncodeBytes(nil, []byte{letter})
			require.True(t, has(resolved, key) || has(scanned, key), "seed %d: %c", seed, letter)
			require.NotEqual(t, has(resolved, key), has(gc.Unresolved(resolved), key), "seed %d: %c", seed, letter)
		}
	}
}

func TestAnEmptyCutIsRefused(t *testing.T) {
	_, err := gc.NewSweeps(point, nil, [][]byte{nil})
	require.ErrorContains(t, err, "empty key")
}

func TestATransactionWithOnlyPessimisticLocksCountsAsEnded(t *testing.T) {
	s := newStore(t)
	key := []byte("k")
	s.user("k", &kvrpcpb.PessimisticLockRequest{
		Mutations:   []*kvrpcpb.Mutation{{Op: kvrpcpb.Op_PessimisticLock, Key: key}},
		PrimaryLock: key, StartVersion: 10, ForUpdateTs: 10, LockTtl: 1 << 20,
	})
	sweep := gc.NewSweep(point)
	for sweep.Next() != nil {
		region := s.at(sweep.Next().Key)
		require.NoError(t, sweep.Answer(s.do(region, sweep.Next().In(&kvrpcpb.Context{})).(gc.Response), region.EndKey))
	}
	require.Equal(t, 1, sweep.Ended())
}
