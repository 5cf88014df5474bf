package server

import (
	"fmt"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/storage/standalone"
	"github.com/shoal-kv/shoal/kv/storage/traffic"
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
