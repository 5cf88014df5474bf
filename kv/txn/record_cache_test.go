package txn

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/request/latch"
	"github.com/shoal-kv/shoal/proto/region"
)

func (s *leading) runAll(reqs ...request.Request) {
	for _, req := range reqs {
		s.run(req)
	}
}

// searches returns the number of the engine's searches so far.
func (s *leading) searches() int { return s.reads[engine.Lock] + s.reads[engine.Write] }

// get returns a key's value at a version, and whether the store has searched the engine for it.
func (s *leading) get(key string, version uint64) (value string, searched bool) {
	before := s.searches()
	resp := s.run(getAtVersion(key, version)).(*kvrpcpb.GetResponse)
	require.Nil(s.t, resp.Error)
	return string(resp.Value), s.searches() > before
}

func (s *leading) expect(key string, version uint64, want string, searches bool) {
	value, searched := s.get(key, version)
	require.Equal(s.t, want, value)
	require.Equal(s.t, searches, searched, "whether the engine is searched")
}

// cachedOld returns a store whose cache has the value "old" of the key c, committed at 20.
func cachedOld(t *testing.T) *leading {
	s := synced(t).caching()
	s.runAll(write(10, 20, "c", "old")...)
	s.expect("c", 25, "old", false)
	return s
}

// T24: the cache serves the newest version, and the engine all others.
func TestWhatTheCacheServes(t *testing.T) {
	s := cachedOld(t)
	require.Equal(t, 1, s.counted, "a read from the cache counts for the region's load")
	s.expect("c", keys.MaxTimestamp, "old", false)
	s.expect("c", 19, "", true)

	before := s.searches()
	s.run(prewriteOf(30, put("c", "new")))
	s.expect("c", 29, "old", false)
	require.EqualValues(t, 30, s.run(getAtVersion("c", 31)).(*kvrpcpb.GetResponse).Error.GetLocked().GetLockVersion())
	s.run(commitOf(30, 40, "c"))
	require.Equal(t, before, s.searches())
	s.expect("c", 40, "new", false)
	s.expect("c", 39, "old", true)

	s.runAll(write(50, 60, "c", "")...)
	s.expect("c", 60, "", false)
	long := strings.Repeat("v", keys.MaxShortValue+1)
	s.runAll(write(70, 80, "c", long)...)
	s.expect("c", 80, long, true)
}

// T24: a reader that does not know a key's lock before its snapshot does not use the cached record.
func TestACommitBetweenCacheAndSnapshot(t *testing.T) {
	s := cachedOld(t)
	large := prewriteOf(30, put("c", "new")) // so that its locks are not cached
	for i := range request.FewKeys {
		large.Mutations = append(large.Mutations, put(fmt.Sprint("k", i), "v"))
	}
	s.run(large)
	reader := newTask(s.rules, getAtVersion("c", 50))
	require.Equal(t, request.Read, s.x.Start(reader))
	s.run(commitOf(30, 40, "c"))
	s.read(reader, request.Read)
	require.Equal(t, &kvrpcpb.GetResponse{Value: b("new")}, reader.Result.Response)
}

// T24: a commit below a younger transaction's rollback is not the key's newest record.
func TestACommitBelowARollbackIsNotCached(t *testing.T) {
	s := cachedOld(t)
	s.run(prewriteOf(30, put("c", "new")))
	s.run(&kvrpcpb.CheckTxnStatusRequest{PrimaryKey: b("c"), LockTs: 50, RollbackIfNotExist: true})
	s.run(commitOf(30, 40, "c"))
	late := s.run(prewriteOf(50, put("c", "late"))).(*kvrpcpb.PrewriteResponse)
	require.Len(t, late.Errors, 1)
	require.Equal(t, kvrpcpb.WriteConflict_SelfRolledBack, late.Errors[0].Conflict.GetReason())
}

// T24: whatever changes a key beside the cache, the next reader sees the change.
func TestChangesBesideTheCache(t *testing.T) {
	beside := func(s *leading) { s.given(write(30, 40, "c", "new")) }
	for name, tc := range map[string]struct {
		change func(*leading)
		want   string
	}{
		"another leader, or a healed replica": {func(s *leading) { s.term++; beside(s) }, "new"},
		"merge":                               {func(s *leading) { s.region.RegionEpoch.Version++; beside(s) }, "new"},
		"bulk load in progress":               {func(s *leading) { s.x.Bypass(); beside(s) }, "new"},
		"bulk load before its new version":    {func(s *leading) { s.x.Bypass(); beside(s); s.x.EndBypass() }, "new"},
		"deleted range": {
			func(s *leading) { s.run(&kvrpcpb.DeleteRangeRequest{StartKey: b("b"), EndKey: b("d")}) }, "",
		},
		"write that ends after a deleted range": {func(s *leading) {
			task, _ := s.begin("", onePCOf(30, "c"))
			s.apply(task.Result.Writes)
			s.run(&kvrpcpb.DeleteRangeRequest{StartKey: b("b"), EndKey: b("d")})
			s.x.Written(task, nil)
		}, ""},
		"unknown outcome": {func(s *leading) {
			task, _ := s.begin("", onePCOf(30, "c"))
			s.apply(task.Result.Writes)
			s.x.Written(task, region.ErrUndetermined)
		}, "v"},
		"rejected write": {func(s *leading) {
			task, _ := s.begin("", onePCOf(30, "c"))
			s.x.Written(task, &region.ServerIsBusyError{})
		}, "old"},
	} {
		t.Run(name, func(t *testing.T) {
			s := cachedOld(t)
			tc.change(s)
			s.expect("c", 50, tc.want, true)
			for range 2 { // the first reader may have searched for all locks, without using the cache
				value, _ := s.get("c", 50)
				require.Equal(t, tc.want, value)
			}
		})
	}
}

// sharingALatch returns keys that have the same latch in a store of these tests.
func sharingALatch(n int) (found []string) {
	latches := latch.NewTable(64, 0)
	for i := 0; len(found) < n; i++ {
		if key := fmt.Sprint("k", i); latches.Slot(b(key)) == 0 {
			found = append(found, key)
		}
	}
	return found
}

// T24: two keys of one latch keep their records, and a write drops only those of its own keys.
func TestKeysThatShareALatch(t *testing.T) {
	s, k := cachedOld(t), sharingALatch(3)
	s.runAll(write(30, 31, k[0], "a")...)
	s.runAll(write(32, 33, k[1], "b")...)
	s.runAll(write(34, 35, k[1], "c")...)
	s.expect(k[0], 40, "a", false)
	s.expect(k[1], 40, "c", false)

	s.runAll(write(40, 41, k[2], "d")...)
	s.expect(k[1], 50, "c", false)
	s.expect(k[2], 50, "d", false)
	s.expect(k[0], 50, "a", true)
	s.expect(k[0], 50, "a", false)

	long := strings.Repeat("v", keys.MaxShortValue+1) // so that no new entry replaces the old one
	s.runAll(write(50, 51, k[1], long)...)
	s.expect(k[1], 60, long, true)
	s.expect(k[2], 60, "d", false)
	s.runAll(write(60, 61, k[2], long)...)
	s.expect(k[2], 70, long, true)

	s.runAll(write(70, 71, k[0], "e")...)
	s.expect(k[0], 80, "e", false)
	large, names := prewriteOf(80, put(k[0], long)), []string{k[0]}
	for i := range 2 * request.FewKeys {
		names = append(names, fmt.Sprint("other", i))
		large.Mutations = append(large.Mutations, put(names[i+1], "v"))
	}
	s.runAll(large, commitOf(80, 81, names...))
	s.expect(k[0], 90, long, true)
}

// The cache fills again after a deleted range, and stays within its size.
func TestTheCacheHasALimit(t *testing.T) {
	s := synced(t)
	s.x.SetCacheSize(1000)
	s.run(&kvrpcpb.DeleteRangeRequest{StartKey: b("b"), EndKey: b("d")})
	for i := range uint64(40) {
		s.runAll(write(10+2*i, 11+2*i, fmt.Sprint("k", i), strings.Repeat("v", 100))...)
	}
	require.Contains(t, []int{3, 4}, s.cachedOf(40), "an entry has 243 bytes")

	for i := range 40 {
		s.get(fmt.Sprint("k", i), 100)
	}
	require.Contains(t, []int{3, 4}, s.cachedOf(40), "after reads")
}

// cachedOf returns how many of the first keys k0, k1 … are cached. It adds none, because its readers do not
// end.
func (s *leading) cachedOf(n int) (hits int) {
	for i := range n {
		before := s.searches()
		s.executeGet(fmt.Sprint("k", i), 100)
		if s.searches() == before {
			hits++
		}
	}
	return hits
}

// executeGet runs a get up to the end of its command. The executor does not know its result yet.
func (s *leading) executeGet(key string, version uint64) *request.Task {
	reader := newTask(s.rules, getAtVersion(key, version))
	require.Equal(s.t, request.Read, s.x.Start(reader))
	reader.Execute(context.Background(), s.snapshot(), nil, time.Time{})
	return reader
}

// uncached returns a store with the values "older" and "old" of the key d, committed at 2 and 4 under an
// earlier leader.
func uncached(t *testing.T) *leading {
	s := cachedOld(t)
	s.given(write(1, 2, "d", "older"))
	s.given(write(3, 4, "d", "old"))
	return s
}

// T24: a reader caches the newest record of its key, even if it needs an older one itself.
func TestAReaderFillsTheCache(t *testing.T) {
	s := uncached(t)
	s.expect("d", 3, "older", true)
	s.expect("d", 25, "old", false)
	s.expect("d", 3, "older", true)
	s.expect("d", 1, "", true)
}

// T24: a reader's record does not enter the cache if its key may have changed since its snapshot.
func TestAChangeBesideAReader(t *testing.T) {
	long := strings.Repeat("v", keys.MaxShortValue+1) // so that the commit adds no entry
	for name, change := range map[string]func(s *leading, read func() *request.Task){
		"commit after the snapshot": func(s *leading, read func() *request.Task) {
			reader := read()
			s.runAll(write(30, 40, "d", long)...)
			s.x.Executed(reader)
		},
		"commit in progress": func(s *leading, read func() *request.Task) {
			s.run(prewriteOf(30, put("d", long)))
			commit, _ := s.begin("", commitOf(30, 40, "d"))
			s.x.Executed(read())
			s.apply(commit.Result.Writes)
			s.x.Written(commit, nil)
		},
		"bulk load": func(s *leading, read func() *request.Task) {
			reader := read()
			s.x.Bypass()
			s.given(write(30, 40, "d", long))
			s.x.EndBypass()
			s.x.Executed(reader)
		},
		"another leader": func(s *leading, read func() *request.Task) {
			reader := read()
			s.term++
			s.given(write(30, 40, "d", long))
			s.x.Executed(reader)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := uncached(t)
			change(s, func() *request.Task { return s.executeGet("d", 25) })
			for range 3 {
				s.expect("d", 50, long, true)
			}
		})
	}
}
