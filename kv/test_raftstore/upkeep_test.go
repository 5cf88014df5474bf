package test_raftstore

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/kv/storage/traffic"
)

func TestUpkeepIsNoLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, config.NewTestConfig())
		c.Start()
		defer c.Shutdown()
		key := []byte("k")
		c.MustPut(key, []byte("v"))
		s, r := c.node(1).storage, c.GetRegion(key)
		s.Record(traffic.NewRecorder(func() uint64 { return 0 }, time.Now)) // samples everything
		for _, upkeep := range []bool{false, true} {
			for _, replica := range []bool{false, true} {
				at := storage.Target{RegionID: r.Id, Epoch: r.RegionEpoch, Replica: replica, Upkeep: upkeep}
				snap, err := storage.Snap(t.Context(), s, at)
				require.NoError(t, err)
				_, err = snap.Get(engine.Default, key)
				require.NoError(t, err)
				require.NoError(t, snap.Close())
				deletion := storage.Modify{Op: storage.Delete, CF: engine.Default, Key: []byte("old")}
				require.NoError(t, storage.Apply(t.Context(), s, at, 0, []storage.Modify{deletion}))

				flow := s.Traffic().TakeStore()
				require.Equal(t, upkeep, flow.Reads == 0)
				require.Equal(t, upkeep, flow.Written.Keys == 0)
			}
		}
	})
}
