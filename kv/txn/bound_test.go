package txn

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// boundedOf returns the prewrite of the key c that asks for a bound. Its primary key is in another region.
func boundedOf(start uint64) *kvrpcpb.PrewriteRequest {
	req := prewriteOf(start, put("c", "v"))
	req.Context, req.PrimaryLock = &kvrpcpb.Context{TxnSource: atomicpb.WithBound}, b("a")
	return req
}

func boundIn(resp request.Response) uint64 { return resp.(*kvrpcpb.PrewriteResponse).MinCommitTs }

// T34: a reader at 100 arrives before, during or after a prewrite. Either the bound is above it, or it meets
// the lock, which is an ordinary one.
func TestAReaderMeetsABoundAtEveryStep(t *testing.T) {
	s := synced(t)
	require.True(t, s.run(getAtVersion("c", 100)).(*kvrpcpb.GetResponse).NotFound)
	s.x.Close(100)
	require.EqualValues(t, 101, boundIn(s.run(boundedOf(10))))

	s = synced(t)
	writer, step := s.begin("", boundedOf(10))
	require.Equal(t, request.Write, step)
	during, step := s.begin("reader", getAtVersion("c", 100))
	require.Equal(t, request.Wait, step)
	require.EqualValues(t, 11, boundIn(s.write(writer)))
	require.Equal(t, request.Answer, s.read(during, request.Read))
	for _, resp := range []request.Response{during.Result.Response, s.run(getAtVersion("c", 100))} {
		lock := resp.(*kvrpcpb.GetResponse).Error.GetLocked()
		require.NotNil(t, lock)
		require.False(t, lock.UseAsyncCommit)
		require.Zero(t, lock.MinCommitTs)
	}
}

// T20: a bound is above the closed timestamp, and holds the next one back until its lock is visible.
func TestABoundAndClosedTimestamps(t *testing.T) {
	s := synced(t)
	s.x.Close(50)
	writer, _ := s.begin("", boundedOf(10))
	require.Equal(t, map[uint64]uint64{0: 50}, s.x.Close(60))
	require.EqualValues(t, 51, boundIn(s.write(writer)))
}

// T34: the answer to a prewrite is lost, and the next leader finds its locks. It does not know the readers
// that have missed them.
func TestARepeatedPrewriteHasABoundAboveEarlierLeaders(t *testing.T) {
	s := synced(t).timed()
	s.run(boundedOf(10))
	s.term++
	require.Equal(t, &kvrpcpb.PrewriteResponse{}, s.run(boundedOf(10)), "it does not wait for the scheduler")
	s.answer(200)
	require.Equal(t, &kvrpcpb.PrewriteResponse{MinCommitTs: 201}, s.run(boundedOf(10)))
}

// A prewrite that returns no bound in a new leadership still locks its key, and releases its readers.
func TestANewLeaderLocksWithoutABound(t *testing.T) {
	s := synced(t)
	s.term++
	writer, step := s.begin("", boundedOf(10))
	require.Equal(t, request.Write, step)
	reader, step := s.begin("reader", getAtVersion("c", 100))
	require.Equal(t, request.Wait, step)
	require.Zero(t, boundIn(s.write(writer)))
	require.Equal(t, request.Answer, s.read(reader, request.Read))
	require.NotNil(t, reader.Result.Response.(*kvrpcpb.GetResponse).Error.GetLocked())
}

func TestWhoGetsNoBound(t *testing.T) {
	for name, change := range map[string]func(*leading, *kvrpcpb.PrewriteRequest){
		"a client that has not asked": func(_ *leading, q *kvrpcpb.PrewriteRequest) { q.Context = nil },
		"a store without a scheduler": func(s *leading, _ *kvrpcpb.PrewriteRequest) { s.x.Timestamp = nil },
		"an asynchronous commit that needs two phases": func(_ *leading, q *kvrpcpb.PrewriteRequest) {
			q.UseAsyncCommit, q.MaxCommitTs = true, 10
		},
		// T29: the reader's clock may be ahead. The prewrite does not wait for the scheduler to find that out.
		"a reader above the issued timestamps": func(s *leading, _ *kvrpcpb.PrewriteRequest) {
			s.run(getAtVersion("c", 100))
		},
		"a conflict": func(s *leading, _ *kvrpcpb.PrewriteRequest) { s.run(onePCOf(20, "c")) },
		"a lock":     func(s *leading, _ *kvrpcpb.PrewriteRequest) { s.run(prewriteOf(20, put("c", "v"))) },
	} {
		t.Run(name, func(t *testing.T) {
			s, req := synced(t), boundedOf(10)
			change(s, req)
			require.Zero(t, boundIn(s.run(req)))
		})
	}
}
