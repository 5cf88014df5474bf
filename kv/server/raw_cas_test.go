package server

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/region"
)

func cas(t testing.TB, srv *Server, req *kvrpcpb.RawCASRequest) *kvrpcpb.RawCASResponse {
	resp, err := srv.RawCompareAndSwap(context.Background(), req)
	require.NoError(t, err)
	return resp
}

func TestCompareAndSwap(t *testing.T) {
	onEveryEngine(t, func(t *testing.T, s storage.Storage) {
		srv, k := NewServer(s, Dependencies{}), []byte("k")
		require.Equal(t, &kvrpcpb.RawCASResponse{PreviousNotExist: true},
			cas(t, srv, &kvrpcpb.RawCASRequest{Key: k, Value: []byte("1")}),
			"an absent value is not an empty one")
		require.Nil(t, mustGet(t, s, engine.Default, "k"))
		require.Equal(t, &kvrpcpb.RawCASResponse{Succeed: true, PreviousNotExist: true},
			cas(t, srv, &kvrpcpb.RawCASRequest{Key: k, PreviousNotExist: true}))
		require.Equal(t, &kvrpcpb.RawCASResponse{PreviousValue: []byte{}},
			cas(t, srv, &kvrpcpb.RawCASRequest{Key: k, Value: []byte("1"), PreviousNotExist: true}),
			"nor is an empty value an absent one")
		require.Equal(t, &kvrpcpb.RawCASResponse{Succeed: true, PreviousValue: []byte{}},
			cas(t, srv, &kvrpcpb.RawCASRequest{Key: k, Value: []byte("2")}))
		require.Equal(t, &kvrpcpb.RawCASResponse{PreviousValue: []byte("2")},
			cas(t, srv, &kvrpcpb.RawCASRequest{Key: k, Value: []byte("3"), PreviousValue: []byte("1")}))
		require.Equal(t, []byte("2"), mustGet(t, s, engine.Default, "k"))
		require.True(t, cas(t, srv, &kvrpcpb.RawCASRequest{
			Key: k, Value: []byte("3"), PreviousNotExist: true,
			Cf: "write",
		}).Succeed, "families are apart")
		require.Equal(t, []byte("3"), mustGet(t, s, engine.Write, "k"))

		require.Contains(t, cas(t, srv, &kvrpcpb.RawCASRequest{Key: k, Ttl: 1}).Error,
			"ttl is not enabled, but get put request with ttl")
		outside := cas(t, NewServer(inRegion(s, "x", ""), Dependencies{}), &kvrpcpb.RawCASRequest{Key: k})
		require.NotNil(t, outside.RegionError.GetKeyNotInRegion())
	})
}

// A swap with delete deletes the key instead of writing an empty value, and answers like other swaps.
func TestCompareAndDelete(t *testing.T) {
	onEveryEngine(t, func(t *testing.T, s storage.Storage) {
		srv, k := NewServer(s, Dependencies{}), []byte("k")
		require.True(t, cas(t, srv, &kvrpcpb.RawCASRequest{Key: k, Value: []byte("1"), PreviousNotExist: true}).Succeed)
		require.Equal(t, &kvrpcpb.RawCASResponse{PreviousValue: []byte("1")},
			cas(t, srv, &kvrpcpb.RawCASRequest{Key: k, PreviousValue: []byte("2"), Delete: true}))
		require.Equal(t, []byte("1"), mustGet(t, s, engine.Default, "k"))
		require.Equal(t, &kvrpcpb.RawCASResponse{Succeed: true, PreviousValue: []byte("1")},
			cas(t, srv, &kvrpcpb.RawCASRequest{Key: k, PreviousValue: []byte("1"), Delete: true, Value: []byte("x"), Ttl: 1}))
		require.Nil(t, mustGet(t, s, engine.Default, "k"))
		require.Equal(t, &kvrpcpb.RawCASResponse{Succeed: true, PreviousNotExist: true},
			cas(t, srv, &kvrpcpb.RawCASRequest{Key: k, PreviousNotExist: true, Delete: true}))
		require.Equal(t, &kvrpcpb.RawCASResponse{PreviousNotExist: true},
			cas(t, srv, &kvrpcpb.RawCASRequest{Key: k, Delete: true}))
	})
}

// A hundred clients increment a counter concurrently, and no increment is lost.
func TestCompareAndSwapCounts(t *testing.T) {
	s := newStandalone(t, memdb.New())
	srv := NewServer(s, Dependencies{})
	var all sync.WaitGroup
	for range 100 {
		all.Go(func() {
			req := &kvrpcpb.RawCASRequest{Key: []byte("n"), Value: []byte("1"), PreviousNotExist: true}
			for {
				resp, err := srv.RawCompareAndSwap(context.Background(), req)
				if err != nil || resp.Error != "" || resp.RegionError != nil {
					t.Errorf("%v %v", resp, err)
					return
				}
				if resp.Succeed {
					return
				}
				n, _ := strconv.Atoi(string(resp.PreviousValue))
				req.PreviousNotExist, req.PreviousValue, req.Value = false, resp.PreviousValue, fmt.Append(nil, n+1)
			}
		})
	}
	all.Wait()
	require.Equal(t, "100", string(mustGet(t, s, engine.Default, "n")))
}

// deadlineMessage is the text by which clients recognize an exceeded deadline.
const deadlineMessage = "Deadline is exceeded"

// T1: a latch is held until the write ends, even if its caller gives up. The caller gets an undetermined
// outcome as text, which no client repeats.
func TestLatchOutlivesItsCaller(t *testing.T) {
	under := newStandalone(t, memdb.New())
	outcomes := make(chan func(), 16) // buffered: if a write does not wait, the test must fail, not hang
	s := &hooked{Storage: under}
	s.write = func(ctx context.Context, at storage.Target, batch []storage.Modify, done func(error)) {
		outcomes <- func() { under.Write(context.Background(), at, 0, batch, done) }
	}
	srv := NewServer(s, Dependencies{})
	g := NewGRPC(srv, GRPCConfig{})
	conn := serve(t, g)
	var resp *kvrpcpb.RawCASResponse
	for limit := uint64(20); len(outcomes) == 0; limit *= 2 { // the deadline may pass before the write
		require.Less(t, limit, uint64(requestTimeout.Milliseconds()), "%v", resp)
		resp = cas(t, srv, &kvrpcpb.RawCASRequest{
			Context: &kvrpcpb.Context{MaxExecutionDurationMs: limit}, Key: []byte("k"),
			Value: []byte("1"), PreviousNotExist: true,
		})
	}
	require.Nil(t, resp.RegionError)
	require.Contains(t, resp.Error, "undetermined")

	// Every command that must be atomic with the swap waits, in a single call and in a stream.
	late := &kvrpcpb.Context{MaxExecutionDurationMs: 20}
	waited := cas(t, srv, &kvrpcpb.RawCASRequest{
		Context: late, Key: []byte("k"), Value: []byte("2"),
		PreviousNotExist: true,
	})
	require.Equal(t, deadlineMessage, waited.RegionError.Message, "it was not handed over: the client may repeat it")
	put := &kvrpcpb.RawPutRequest{Context: late, Key: []byte("k"), ForCas: true}
	pair := []*kvrpcpb.KvPair{{Key: []byte("x")}, {Key: []byte("k")}}
	got := newBatchClient(t, conn).ask(
		&streamRequest{Cmd: &tikvpb.BatchCommandsRequest_Request_RawPut{RawPut: put}},
		&streamRequest{Cmd: &tikvpb.BatchCommandsRequest_Request_RawDelete{RawDelete: &kvrpcpb.RawDeleteRequest{
			Context: late,
			Key:     []byte("k"), ForCas: true,
		}}},
		&streamRequest{Cmd: &tikvpb.BatchCommandsRequest_Request_RawBatchPut{RawBatchPut: &kvrpcpb.RawBatchPutRequest{
			Context: late,
			Pairs:   pair, ForCas: true,
		}}},
		&streamRequest{Cmd: &tikvpb.BatchCommandsRequest_Request_RawBatchDelete{
			RawBatchDelete: &kvrpcpb.RawBatchDeleteRequest{Context: late, Keys: [][]byte{[]byte("k")}, ForCas: true},
		}},
	)
	require.Equal(t, deadlineMessage, got[1].GetRawPut().GetRegionError().GetMessage())
	require.Equal(t, deadlineMessage, got[2].GetRawDelete().GetRegionError().GetMessage())
	require.Equal(t, deadlineMessage, got[3].GetRawBatchPut().GetRegionError().GetMessage())
	require.Equal(t, deadlineMessage, got[4].GetRawBatchDelete().GetRegionError().GetMessage())

	(<-outcomes)() // the write ends
	second := make(chan *kvrpcpb.RawCASResponse, 1)
	go func() {
		resp, _ := srv.RawCompareAndSwap(context.Background(), &kvrpcpb.RawCASRequest{
			Key: []byte("k"), Value: []byte("2"),
			PreviousValue: []byte("1"),
		})
		second <- resp
	}()
	(<-outcomes)()
	require.True(t, (<-second).Succeed, "it saw what the first one wrote")
}

// S13: a swap is written in the term of its snapshot, so it is rejected if the leader has changed in between.
// The rejection stays a region error.
func TestSwapInTheSnapshotsTerm(t *testing.T) {
	under := newStandalone(t, memdb.New())
	terms := &termStorage{Storage: under}
	srv := NewServer(terms, Dependencies{})
	req := &kvrpcpb.RawCASRequest{Key: []byte("k"), Value: []byte("1"), PreviousNotExist: true}
	for _, outcome := range []error{&region.StaleCommandError{RegionID: 1}, &region.NotLeaderError{RegionID: 1}} {
		terms.outcome = outcome
		resp := cas(t, srv, req)
		require.Equal(t, request.NewFailure(outcome, 0).Region, resp.RegionError)
		require.False(t, resp.Succeed)
		require.Equal(t, uint64(1), terms.got, "standalone's term")
	}
	terms.outcome = fmt.Errorf("wrapped: %w", region.ErrUndetermined)
	for _, req.Delete = range []bool{false, true} {
		resp := cas(t, srv, req)
		require.Nil(t, resp.RegionError)
		require.Equal(t, terms.outcome.Error(), resp.Error)
	}
}

type termStorage struct {
	storage.Storage
	got     uint64
	outcome error
}

func (s *termStorage) Write(_ context.Context, _ storage.Target, term uint64, _ []storage.Modify, done func(error)) {
	s.got = term
	done(s.outcome)
}
