//go:build e2e

package limits

import (
	"context"
	"crypto/rand"
	"fmt"
	"runtime"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shoal-kv/shoal/proto/fields"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/client"
	"github.com/shoal-kv/shoal/shoaltest"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

const largeValue, commandsPerMessage = 16 << 10, 8

// counted is a response that the client receives without allocating. It counts the answers, and their bytes.
type counted struct {
	buffer         []byte
	answers, bytes int
}

func (c *counted) Decode(data mem.BufferSlice) error {
	c.buffer = slices.Grow(c.buffer[:0], data.Len())[:data.Len()]
	data.CopyTo(c.buffer)
	return fields.Each(c.buffer, func(field protowire.Number, _ protowire.Type, answer []byte, _ uint64) error {
		if field == 1 {
			c.answers, c.bytes = c.answers+1, c.bytes+len(answer)
		}
		return nil
	})
}

// The stores of a cluster allocate a bounded multiple of a large value for each put and get. Each such
// allocation is a copy, and work for the garbage collector. docs/internals/storage.md lists the copies.
func TestAllocationsOfLargeValues(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	stream, at := streamToLeader(ctx, t, shoaltest.Start(t, shoaltest.OnDisk()).PD())
	var puts, gets []encoded
	for m := range 16 {
		var put, get tikvpb.BatchCommandsRequest
		for i := range uint64(commandsPerMessage) {
			key, value := fmt.Appendf(nil, "key %d %d", m, i), make([]byte, largeValue)
			_, _ = rand.Read(value) // never fails
			pair := &kvrpcpb.RawPutRequest{Context: at, Key: key, Value: value}
			put.Requests = append(put.Requests, &tikvpb.BatchCommandsRequest_Request{
				Cmd: &tikvpb.BatchCommandsRequest_Request_RawPut{RawPut: pair},
			})
			get.Requests = append(get.Requests, &tikvpb.BatchCommandsRequest_Request{
				Cmd: &tikvpb.BatchCommandsRequest_Request_RawGet{RawGet: &kvrpcpb.RawGetRequest{Context: at, Key: key}},
			})
			put.RequestIds, get.RequestIds = append(put.RequestIds, i), append(get.RequestIds, i)
		}
		puts, gets = append(puts, mustEncode(t, &put)), append(gets, mustEncode(t, &get))
	}
	// measure returns the bytes that the process allocates for a command, in values, and the size of an answer.
	// It takes the median of the rounds, because a few of them allocate a memtable, or fill the pools.
	measure := func(what string, messages []encoded, rounds int) (allocated float64, answer int) {
		got, all, cpu := new(counted), make([]float64, rounds), cpuTime(t)
		for round := range all {
			before := allocatedBytes()
			for _, m := range messages {
				require.NoError(t, stream.SendMsg(m))
				for want := got.answers + commandsPerMessage; got.answers < want; {
					require.NoError(t, stream.RecvMsg(got))
				}
			}
			all[round] = float64(allocatedBytes()-before) / float64(len(messages)*commandsPerMessage*largeValue)
		}
		slices.Sort(all)
		t.Logf("%s: %.2f values allocated, %s of CPU", what, all[rounds/2], (cpuTime(t)-cpu)/time.Duration(got.answers))
		return all[rounds/2], got.bytes / got.answers
	}
	allocated, answer := measure("put", puts, size.Pick(21, 101))
	require.Less(t, answer, 8, "an answer has an error")
	require.Less(t, allocated, 4.0, "an entry on each of three stores, and small things")
	allocated, answer = measure("get", gets, size.Pick(51, 601))
	require.Greater(t, answer, largeValue)
	require.Less(t, allocated, 0.3)
}

func allocatedBytes() uint64 {
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return stats.TotalAlloc
}

func mustEncode(t *testing.T, m *tikvpb.BatchCommandsRequest) encoded {
	b, err := m.Marshal()
	require.NoError(t, err)
	return encoded{b}
}

func cpuTime(t *testing.T) time.Duration {
	var use syscall.Rusage
	require.NoError(t, syscall.Getrusage(syscall.RUSAGE_SELF, &use))
	return time.Duration(use.Utime.Nano() + use.Stime.Nano())
}

// streamToLeader opens a stream to the leader of the cluster's only region.
func streamToLeader(ctx context.Context, t *testing.T, scheduler string) (grpc.ClientStream, *kvrpcpb.Context) {
	dial := func(_ context.Context, addr string) (*grpc.ClientConn, error) { return rpc.Dial(addr, rpc.Security{}) }
	pd, err := client.New(ctx, []string{scheduler}, dial, zap.NewNop())
	require.NoError(t, err)
	defer pd.Close()
	r, leader, err := pd.GetRegion(ctx, nil)
	require.NoError(t, err)
	store, err := pd.GetStore(ctx, leader.GetStoreId())
	require.NoError(t, err)
	conn, err := dial(ctx, store.Address)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, conn.Close()) })
	stream, err := tikvpb.NewTikvClient(conn).BatchCommands(ctx)
	require.NoError(t, err)
	return stream, &kvrpcpb.Context{RegionId: r.Id, RegionEpoch: r.RegionEpoch, Peer: leader}
}
