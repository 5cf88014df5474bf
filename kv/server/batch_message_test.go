package server

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/mem"

	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/region"
)

// encodedBatch is sent as it is.
type encodedBatch []byte

func (b encodedBatch) Encode() (mem.BufferSlice, error) {
	return mem.BufferSlice{mem.SliceBuffer(b)}, nil
}

// encodeBatch numbers the requests from 1.
func encodeBatch(t *testing.T, requests ...*streamRequest) encodedBatch {
	msg := &tikvpb.BatchCommandsRequest{Requests: requests}
	for i := range requests {
		msg.RequestIds = append(msg.RequestIds, uint64(i+1))
	}
	encoded, err := msg.Marshal()
	require.NoError(t, err)
	return encoded
}

// tracedWriter is a storage.ManyWriter that reports its calls. In it, hangingRegion gives only one snapshot,
// and goneRegion rejects writes.
type tracedWriter struct {
	storage.Storage
	calls chan string
	hangs *atomic.Bool
}

const hangingRegion, goneRegion = 8, 9

func (w tracedWriter) Read(ctx context.Context, at storage.Target, done func(storage.Snapshot, error)) {
	w.calls <- "read"
	if at.RegionID != hangingRegion || !w.hangs.Swap(true) {
		w.Storage.Read(ctx, storage.Target{}, done)
	}
}

func (w tracedWriter) Write(ctx context.Context, at storage.Target, term uint64, batch []storage.Modify,
	done func(error),
) {
	w.calls <- "write"
	if at.RegionID == goneRegion {
		done(&region.NotFoundError{RegionID: goneRegion})
		return
	}
	w.Storage.Write(ctx, storage.Target{}, term, batch, done)
}

func (w tracedWriter) WriteTogether(submit func()) {
	w.calls <- "("
	submit()
	w.calls <- ")"
}

func startTraced(t *testing.T) (*batchClient, chan string) {
	w := tracedWriter{newStandalone(t, memdb.New()), make(chan string, 100), new(atomic.Bool)}
	_, conn := startServer(t, w, Dependencies{})
	c := newBatchClient(t, conn)
	for _, id := range []uint64{1, 2, hangingRegion, goneRegion} {
		c.ask(kvGetCmd(&kvrpcpb.Context{RegionId: id}, "a", 5)) // the first command in a region searches for locks, alone
		<-w.calls
	}
	return c, w.calls
}

func prewriteIn(regionID uint64, key string) *streamRequest {
	cmd := prewriteCmd(key, 10)
	cmd.GetPrewrite().Context = &kvrpcpb.Context{RegionId: regionID}
	return cmd
}

func TestTheWritesOfAMessageAreSubmittedTogether(t *testing.T) {
	msg := encodeBatch(t, kvGetCmd(&kvrpcpb.Context{RegionId: 1}, "c", 5), prewriteIn(1, "a"), prewriteIn(2, "b"))
	c, calls := startTraced(t)
	require.NoError(t, c.stream.SendMsg(msg))
	c.receive(3)
	var got []string
	for len(calls) > 0 {
		got = append(got, <-calls)
	}
	require.Equal(t, strings.Fields("read read read ( write write )"), got)
}

func TestTheRawWritesOfAMessageAreSubmittedTogether(t *testing.T) {
	w := tracedWriter{newStandalone(t, memdb.New()), make(chan string, 100), new(atomic.Bool)}
	_, conn := startServer(t, w, Dependencies{})
	putIn := func(regionID uint64) *streamRequest {
		put := &kvrpcpb.RawPutRequest{Context: &kvrpcpb.Context{RegionId: regionID}, Key: []byte("a"), Value: []byte("v")}
		return &streamRequest{Cmd: &tikvpb.BatchCommandsRequest_Request_RawPut{RawPut: put}}
	}
	c := newBatchClient(t, conn)
	require.NoError(t, c.stream.SendMsg(encodeBatch(t, putIn(1), putIn(2))))
	c.receive(2)
	for _, want := range strings.Fields("( write write )") {
		require.Equal(t, want, <-w.calls)
	}
}

func TestEachRegionOfAMessageHasItsOwnOutcome(t *testing.T) {
	c, _ := startTraced(t)
	msg := encodeBatch(t, prewriteIn(hangingRegion, "a"), prewriteIn(goneRegion, "b"), prewriteIn(1, "c"))
	require.NoError(t, c.stream.SendMsg(msg))
	answers := c.receive(2)
	require.NotNil(t, answers[2].GetPrewrite().GetRegionError().GetRegionNotFound())
	require.Equal(t, &kvrpcpb.PrewriteResponse{}, answers[3].GetPrewrite())
}
