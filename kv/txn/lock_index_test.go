package txn

import (
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/region"
)

// looks performs a request, and reports whether it searched for locks.
func (s *leading) looks(req request.Request) (bool, request.Response) {
	before := s.reads[engine.Lock]
	task, step := s.begin("", req)
	if step == request.Write {
		s.write(task)
	}
	return s.reads[engine.Lock] > before, task.Result.Response
}

// T16: commands search for locks only where there may be some.
func TestWhoSearchesForLocks(t *testing.T) {
	s := newLeading(t)
	s.given(pessimistic("e", 2, 2)) // by an earlier leader
	expect := func(searches bool, req request.Request) {
		t.Helper()
		looked, _ := s.looks(req)
		require.Equal(t, searches, looked, "%v", req)
	}
	batch := func(version uint64, users ...string) request.Request {
		req := &kvrpcpb.BatchGetRequest{Version: version}
		for _, key := range users {
			req.Keys = append(req.Keys, b(key))
		}
		return req
	}
	expect(true, getAtVersion("c", 100)) // it notes all locks
	expect(false, getAtVersion("c", 100))
	expect(true, getAtVersion("e", 100))
	expect(false, prewriteOf(10, put("c", "v")))
	expect(true, getAtVersion("c", 100))
	expect(true, batch(100, "d", "c"))
	expect(false, batch(100, "d", "a"))
	expect(true, commitOf(10, 20, "c"))
	expect(false, getAtVersion("c", 100))
	expect(false, getAtVersion("c", keys.MaxTimestamp))
	expect(true, batch(keys.MaxTimestamp, "d", "c")) // it must see all keys of a later commit, or none

	for i, changes := range []func(){func() { s.term++ }, func() { s.region.RegionEpoch.Version++ }} {
		changes()
		start := uint64(30 + i)
		s.given(prewriteOf(start, put("d", "v")))
		expect(true, getAtVersion("c", 100))
		expect(true, getAtVersion("c", 100)) // it notes all locks
		_, resp := s.looks(getAtVersion("d", 100))
		require.Equal(t, start, resp.(*kvrpcpb.GetResponse).Error.GetLocked().GetLockVersion())
		expect(false, getAtVersion("c", 100))
		s.run(&kvrpcpb.ResolveLockRequest{StartVersion: start})
	}
}

// T16: a lock is noted before it is written, and until its deletion is applied.
func TestLocksAreNotedWhileTheirWritesLast(t *testing.T) {
	s := newLeading(t)
	s.looks(getAtVersion("c", 100))
	searches := func() bool {
		looked, _ := s.looks(getAtVersion("c", 100))
		return looked
	}
	early := newTask(s.rules, getAtVersion("c", 100))
	require.Equal(t, request.Read, s.x.Start(early))

	prewrite, _ := s.begin("", prewriteOf(10, put("c", "v")))
	require.True(t, searches())
	s.write(prewrite)
	require.Equal(t, request.Answer, s.read(early, request.Read))
	require.True(t, early.Result.Response.(*kvrpcpb.GetResponse).NotFound, "the transaction commits above 100")

	commit, _ := s.begin("", commitOf(10, 120, "c"))
	require.True(t, searches())
	require.Equal(t, request.Answer, s.x.Written(commit, region.ErrUndetermined))
	require.True(t, searches())
	s.run(commitOf(10, 120, "c"))
	require.False(t, searches())
}

// T16: a follower does not learn of the leader's locks, so its readers always search for them.
func TestAFollowerSearchesForLocks(t *testing.T) {
	s := newLeading(t)
	get := func() *kvrpcpb.GetResponse {
		task := newTask(s.rules, &kvrpcpb.GetRequest{Context: &kvrpcpb.Context{ReplicaRead: true}, Key: b("c"), Version: 100})
		task.Announced(&kvrpcpb.ScanResponse{})
		require.Equal(t, request.Answer, s.read(task, s.x.Start(task)))
		return task.Result.Response.(*kvrpcpb.GetResponse)
	}
	require.True(t, get().NotFound)
	s.given(prewriteOf(10, put("c", "v"))) // by the leader, in the same term
	require.EqualValues(t, 10, get().Error.GetLocked().GetLockVersion())
}

// T16: a slow search for all locks does not complete the index of a later term.
func TestSearchOfAnEarlierTermIsNotUsed(t *testing.T) {
	s := newLeading(t)
	search := newTask(s.rules, getAtVersion("c", 100))
	require.Equal(t, request.Read, s.x.Start(search))
	require.True(t, search.FindsLocks())
	search.Execute(t.Context(), s.snapshot(), nil, time.Time{})

	s.given(prewriteOf(10, put("d", "v"))) // by the leader in between
	s.term += 2
	s.run(prewriteOf(20, put("e", "v"))) // the index learns the new term
	require.Equal(t, request.Answer, s.x.Executed(search))
	_, resp := s.looks(getAtVersion("d", 100))
	require.EqualValues(t, 10, resp.(*kvrpcpb.GetResponse).Error.GetLocked().GetLockVersion())
}
