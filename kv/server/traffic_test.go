package server

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/storage/standalone"
	"github.com/shoal-kv/shoal/kv/storage/traffic"
	"github.com/shoal-kv/shoal/proto/atomicpb"
	"github.com/shoal-kv/shoal/proto/registration"
)

type withTraffic struct {
	*standalone.Storage
	recorder *traffic.Recorder
}

func (s withTraffic) Traffic() *traffic.Recorder { return s.recorder }

func TestTheSplitterLearnsWhichKeysAreUsedTogether(t *testing.T) {
	recorder := traffic.NewRecorder(func() uint64 { return 0 }, time.Now) // samples everything
	splitter := traffic.NewSplitter(recorder, traffic.Thresholds{}, nil)
	_, conn := startServer(t, withTraffic{newStandalone(t, memdb.New()), recorder}, Dependencies{})
	stream := newBatchClient(t, conn)
	for window := range 2 {
		for n := range 10 {
			cmd := prewriteCmd(fmt.Sprint("index/", n, window), 10)
			q := cmd.GetPrewrite()
			q.Mutations = append(q.Mutations, &kvrpcpb.Mutation{Key: fmt.Append(nil, "table/", n, window), Value: []byte("v")})
			for _, m := range q.Mutations {
				recorder.Add(&metapb.Region{Id: q.Context.GetRegionId()}, traffic.Request{Write: true, Start: m.Key, Keys: 1})
			}
			stream.ask(cmd)
		}
		splitter.EndWindow(t.Context())
	}
	_, busiest := recorder.LastWindow()
	require.Equal(t, registration.UsedTogether, busiest[0].Obstacle)
}

// Each transaction adds to a fee and to an account. Nearly all of them wait for the fee, and join a batch.
func TestTheMembersOfABatchAreSampled(t *testing.T) {
	const transactions = 40
	var samples atomic.Int64
	recorder := traffic.NewRecorder(func() uint64 { samples.Add(1); return 1 }, time.Now) // counts each choice
	var clock atomic.Uint64
	clock.Store(1000)
	var batches atomic.Int64
	_, conn := startServer(t, withTraffic{newStandalone(t, memdb.New()), recorder}, Dependencies{
		Timestamp: func(context.Context) (uint64, error) { return clock.Add(1), nil },
		Timestamps: func(_ context.Context, count int) (uint64, error) {
			batches.Add(1)
			return clock.Add(uint64(count)), nil
		},
	})
	var adds []*streamRequest
	for n := range transactions {
		q := atomicpb.Request{Start: uint64(100 + n), Writes: []atomicpb.Write{
			{Op: atomicpb.Add, Key: fmt.Append(nil, "account/", n), By: -1},
			{Op: atomicpb.Add, Key: []byte("fee"), By: 1},
		}}
		adds = append(adds, &streamRequest{Cmd: &tikvpb.BatchCommandsRequest_Request_RawCoprocessor{
			RawCoprocessor: atomicOf(q),
		}})
	}
	newBatchClient(t, conn).ask(adds...)
	require.NotZero(t, batches.Load())
	require.EqualValues(t, transactions, samples.Load())
}
