package txn

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/pebbledb"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/region"
)

func scanBetween(start, end string, limit uint32) *kvrpcpb.ScanRequest {
	return &kvrpcpb.ScanRequest{StartKey: b(start), EndKey: b(end), Limit: limit, Version: 100}
}

// lockedIn returns the keys for which the answer to a scan has a lock.
func lockedIn(resp request.Response) (users []string) {
	for _, p := range resp.(*kvrpcpb.ScanResponse).Pairs {
		if p.Error != nil {
			users = append(users, string(p.Error.Locked.Key))
		}
	}
	return users
}

// T16: a scan searches for locks only where there may be some.
func TestWhichScansSearchForLocks(t *testing.T) {
	s := newLeading(t)
	s.given(write(1, 2, "c", "v"), write(1, 2, "f", "v"), prewriteOf(3, put("e", "v"))) // by an earlier leader
	expect := func(searches bool, scan *kvrpcpb.ScanRequest, locked ...string) {
		t.Helper()
		looked, resp := s.looks(scan)
		require.Equal(t, locked, lockedIn(resp))
		require.Equal(t, searches, looked)
	}
	expect(true, scanBetween("c", "e", 9)) // it notes all locks
	expect(false, scanBetween("c", "e", 9))
	expect(false, scanBetween("f", "", 9))
	expect(false, scanBetween("c", "", 1)) // it ends before the lock
	expect(true, scanBetween("e", "", 9), "e")
	newest := scanBetween("c", "e", 9)
	newest.Version = keys.MaxTimestamp
	expect(true, newest) // it must see all keys of a later commit, or none

	s.term++
	s.given(prewriteOf(4, put("d", "v"))) // by the leader in between
	expect(true, scanBetween("c", "e", 9), "d")
	expect(true, scanBetween("f", "", 9)) // it notes all locks
	expect(false, scanBetween("f", "", 9))

	s.given(prewriteOf(5, put("set", "v"))) // a follower does not learn of the leader's locks
	atFollower := scanBetween("f", "", 9)
	atFollower.Context = &kvrpcpb.Context{ReplicaRead: true}
	task := newTask(s.rules, atFollower)
	task.Announced(&kvrpcpb.ScanResponse{})
	require.Equal(t, request.Answer, s.read(task, s.x.Start(task)))
	require.Equal(t, []string{"set"}, lockedIn(task.Result.Response))
}

// The store's replica of the next region has a lock, whose key is still noted for this region.
func TestAScanReturnsNoLockOfAnotherRegion(t *testing.T) {
	s := newLeading(t)
	s.given(prewriteOf(3, put("d", "v"), put("n", "v")))
	require.Equal(t, []string{"d", "n"}, lockedIn(s.run(scanBetween("c", "", 9))))
	s.region.EndKey = encodeBound(b("m"))
	require.Equal(t, []string{"d"}, lockedIn(s.run(scanBetween("c", "", 9))))
}

// T7: a short scan waits only for a commit in the part that it reads, even if that commit begins after the
// scan.
func TestAShortScanWaitsOnlyForItsRows(t *testing.T) {
	for _, writerIsFirst := range []bool{true, false} {
		for key, want := range map[string]request.Step{"cc": request.Wait, "d": request.Wait, "dd": request.Answer} {
			s := synced(t)
			s.given(write(1, 2, "c", "v"), write(1, 2, "d", "v"), write(1, 2, "e", "v"))
			scan := newTask(s.rules, scanBetween("c", "", 2))
			if writerIsFirst {
				s.begin("", onePCOf(10, key))
			}
			require.Equal(t, request.Read, s.x.Start(scan))
			if !writerIsFirst {
				s.begin("", onePCOf(10, key))
			}
			require.Equal(t, want, s.read(scan, request.Read), key)
		}
	}
}

// T7: only the later writers of the part that a short scan has read must ask the scheduler. Once the store
// has forgotten that part, all must.
func TestAShortScanDelaysOnlyTheWritersOfItsRows(t *testing.T) {
	for _, later := range []int{0, 300} {
		for key, inside := range map[string]bool{"c": true, "cc": true, "d": true, "dd": false} {
			s := synced(t)
			s.given(write(1, 2, "d", "v"))
			s.run(scanBetween("c", "", 1))
			for range later {
				s.run(&kvrpcpb.ScanRequest{StartKey: b("f"), EndKey: b("set"), Limit: 1, Version: 3})
			}
			_, step := s.begin("", onePCOf(10, key))
			require.Equal(t, inside || later > 0, step == request.Wait, key)
		}
	}
}

// T7, T16: a scan that has waited for a write sees its locks, and still searches for no others.
func TestAScanListsLocksAfterItsWait(t *testing.T) {
	for locks, prewrite := range []request.Request{onePCOf(10, "d"), asyncOf(10, "d")} {
		s := synced(t)
		s.looks(getAtVersion("c", 5))
		writer, _ := s.ready(prewrite)
		scan, step := s.begin("scan", scanBetween("c", "", 9))
		require.Equal(t, request.Wait, step)
		s.write(writer)
		before := s.reads[engine.Lock]
		require.Equal(t, request.Answer, s.read(scan, request.Read))
		require.Len(t, scan.Result.Response.(*kvrpcpb.ScanResponse).Pairs, 1)
		require.Len(t, lockedIn(scan.Result.Response), locks)
		require.Equal(t, locks, s.reads[engine.Lock]-before)
	}
}

// T16: beside a large transaction, scans search for locks as without the index. Afterwards they use it again.
func TestScansBesideManyLocks(t *testing.T) {
	s := newLeading(t)
	s.looks(getAtVersion("c", 5))
	large, users := prewriteOf(10), []string{}
	for i := range 2000 {
		users = append(users, fmt.Sprintf("d%04d", i))
		large.Mutations = append(large.Mutations, put(users[i], "v"))
	}
	s.run(large)
	looked, _ := s.looks(scanBetween("e", "", 9))
	require.True(t, looked)
	s.run(commitOf(10, 11, users[1:]...))
	looked, _ = s.looks(scanBetween("e", "", 9))
	require.False(t, looked)
	_, resp := s.looks(scanBetween("c", "", 9))
	require.Equal(t, users[:1], lockedIn(resp))
}

// T16: a scan that uses the leader's index returns what a search of its whole range returns.
func TestScansOfALeaderAgainstFullSearches(t *testing.T) {
	s, rng := newLeading(t), rand.New(rand.NewPCG(3, 4))
	key := func() string {
		return string(rune('c'+rng.IntN(10))) + []string{"", "\x00", "long enough"}[rng.IntN(3)]
	}
	owners, locks := map[string]uint64{}, 0
	for ts := uint64(10); ts < 4000; ts += 2 {
		k := key()
		var req request.Request = commitOf(owners[k], ts, k)
		switch {
		case owners[k] == 0:
			req, owners[k] = prewriteOf(ts, put(k, []string{"", fmt.Sprint(ts)}[rng.IntN(2)])), ts
		case rng.IntN(3) == 0:
			req, owners[k] = rollbacks(owners[k], k), 0
		default:
			owners[k] = 0
		}
		switch rng.IntN(40) {
		case 0: // by another leader
			s.do(req)
			s.term++
		case 1:
			task, _ := s.begin("", req)
			s.apply(task.Result.Writes)
			s.x.Written(task, region.ErrUndetermined)
		default:
			s.run(req)
		}
		scan := scanBetween(key(), []string{"", key()}[rng.IntN(2)], 1+rng.Uint32N(30))
		scan.Version, scan.Reverse = ts-rng.Uint64N(10), rng.IntN(2) == 0
		got := s.run(scan)
		require.Equal(t, s.do(scan), got, "%v", scan)
		locks += len(lockedIn(got))
	}
	require.Greater(t, locks, 1000)
}

// Short scans share a task set with each other, but only a limited number of rows, and only within a
// keyspace.
func TestTaskSetsOfScans(t *testing.T) {
	sizes := func(reqs ...request.Request) (sizes []int) {
		var sets request.TaskSets
		for _, req := range reqs {
			task := newTask(newKVData(t).rules, req)
			if req.GetContext().GetApiVersion() == keyspace.V2 {
				task.Client.Mode = keyspace.Txn
			}
			sets.Add(task, 0)
		}
		for _, set := range sets.All {
			isScan := set.Tasks[0].Uses.Rows > 0
			require.Equal(t, isScan, set.TakesLong() && set.UsesTimeSlices())
			sizes = append(sizes, len(set.Tasks))
		}
		return sizes
	}
	with := func(c kvrpcpb.Context, start string) request.Request {
		scan := scanBetween(start, "", 1)
		scan.Context = &c
		return scan
	}
	short, long, get := scanBetween("c", "", request.FewRows), scanBetween("c", "", request.FewRows+1), getAtVersion("c", 9)
	require.Equal(t, []int{2, 4, 1, 1, 1}, sizes(get, short, long, long, short, short, short, short, get))
	for _, c := range []kvrpcpb.Context{{RegionId: 2}, {MaxExecutionDurationMs: 5}} {
		require.Equal(t, []int{1, 2}, sizes(short, with(c, "c"), with(c, "d")))
	}
	for _, c := range []kvrpcpb.Context{{StaleRead: true}, {ReplicaRead: true}} {
		require.Equal(t, []int{1, 1}, sizes(with(c, "c"), with(c, "d")))
	}
	v2 := kvrpcpb.Context{ApiVersion: keyspace.V2}
	require.Equal(t, []int{2, 1}, sizes(with(v2, "x\x00\x00\x01a"), with(v2, "x\x00\x00\x02a"), with(v2, "x\x00\x00\x01b")))
}

// A scan that must cross many deleted keys leaves its task set, so that the others are answered first.
func TestAScanOverDeletedKeysLeavesItsTaskSet(t *testing.T) {
	d := newKVData(t)
	for i := range 2 * request.DeadlineStride {
		d.do(write(10, 12, fmt.Sprint("d", i), "")...)
	}
	d.do(plan(write(10, 12, "c", "1"), write(10, 12, "e", "2"))...)
	x := searched(d)
	first, far, last := scanBetween("c", "", 1), scanBetween("d", "", 1), scanBetween("e", "", 1)
	set := d.message(first, far, last)[0]
	require.Empty(t, x.StartSet(set))
	p := d.read(x, set)
	require.Equal(t, []request.Response{d.do(first), d.do(last)}, responses(p))
	require.Len(t, p.Alone, 1)
	require.True(t, p.Alone[0].UsesTimeSlices())
	require.Equal(t, []request.Response{d.do(last)}, responses(d.read(x, p.Alone[0])))
}

// The work of a short scan does not depend on the old versions of its keys, neither before gc nor after it.
func TestAShortScanStepsOverNoOldVersions(t *testing.T) {
	const n, versions = 100, 50
	d := newOldData(t, "pebble")
	old := func(change func(i int, ts uint64)) {
		for i := range n * (versions - 1) {
			change(i%n, uint64(2+i/n))
		}
		d.commit()
	}
	work := func(limit uint32) []int {
		resp := d.do(&kvrpcpb.ScanRequest{Limit: limit, Version: 100})
		require.Len(t, resp.(*kvrpcpb.ScanResponse).Pairs, int(limit))
		return []int{d.seeks, d.steps}
	}
	for i := range n {
		d.record(i, 99, keys.KindPut)
	}
	d.commit()
	fresh := work(10)
	require.Less(t, work(n)[0], n/4, "a long scan steps from one fresh key to the next")
	old(func(i int, ts uint64) { d.record(i, ts, keys.KindPut) })
	aged := []int{fresh[0], 2 * fresh[1]} // one step finds an older record, and one skips them all
	require.Equal(t, aged, work(10))
	require.Less(t, slices.Max(work(n)), 3*n)
	old(d.collect)
	require.Equal(t, aged, work(10))
}

// reusing is a snapshot whose scans share an iterator, as those of a task set do.
type reusing struct{ engine.Snapshot }

func (s reusing) NewIterator(cf engine.CF, opts engine.IterOptions) (engine.Iterator, error) {
	opts.Reuse = cf == engine.Write
	return s.Snapshot.NewIterator(cf, opts)
}

// A scan returns the same rows with the iterator of an earlier scan as with a new one, in tables of several
// levels too.
func TestScansThatShareAnIterator(t *testing.T) {
	d, rng, model := newOldData(t, "pebble"), rand.New(rand.NewPCG(5, 6)), make([]keyModel, 400)
	for round := range 8 {
		for range len(model) / 2 {
			i := rng.IntN(len(model))
			model[i].renew(d, i, rng)
		}
		snap := reusing{d.db.NewSnapshot()}
		for from := 0; from < len(model); from += rng.IntN(20) - 8 {
			from = max(0, from)
			scan := &kvrpcpb.ScanRequest{
				StartKey: nth(from), EndKey: nth(from + rng.IntN(30)), Limit: 1 + rng.Uint32N(20), Version: rng.Uint64N(30),
			}
			if rng.IntN(3) == 0 {
				scan.StartKey, scan.EndKey, scan.Reverse = scan.EndKey, scan.StartKey, true
			}
			for range 1 + rng.IntN(2) { // Pebble keeps its position if the bounds are the same
				require.Equal(t, d.do(scan), d.doIn(snap, scan), "round %d: %v", round, scan)
			}
		}
		require.NoError(t, snap.Close())
		if db := d.db.(*pebbledb.DB); round == 2 {
			require.NoError(t, db.Compact(t.Context()))
		} else {
			require.NoError(t, db.Flush())
		}
	}
}
