package test_raftstore

import (
	"testing"
	"testing/synctest"

	"github.com/pingcap/kvproto/pkg/disk_usage"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/diskspace"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/region"
)

// An ingest that began while there was enough space is rejected when the disk is almost full, and no table
// remains.
func TestBulkLoadEndsOnAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, config.NewTestConfig())
		c.Start()
		defer c.Shutdown()
		c.MustPut([]byte("a"), []byte("1"))
		n, r := c.node(1), c.GetRegion([]byte("a"))
		w, err := n.storage.WriteTables(storage.Target{RegionID: r.Id, Epoch: r.RegionEpoch}, []byte("load"))
		require.NoError(t, err)
		add := func(key string) error {
			return w.Add(storage.Modify{CF: engine.Default, Key: []byte(key), Value: []byte("v")})
		}
		require.NoError(t, add("b"))
		n.store.SetDisk(disk_usage.DiskUsage_AlmostFull, diskspace.Budget{Reserve: 1000, Left: 500})
		var full *region.DiskFullError
		require.ErrorAs(t, add("c"), &full)
		w.Discard()
		tables, err := n.disk.Data.(engine.Importer).Tables()
		require.NoError(t, err)
		require.Empty(t, tables)
	})
}

// The tables of a region that has left a store do not wait for their age limit.
func TestTablesLeaveWithTheirRegion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, config.NewTestConfig())
		c.Start()
		defer c.Shutdown()
		c.MustPut([]byte("a"), []byte("1"))
		r := c.GetRegion([]byte("a"))
		c.MustTransferLeader(r.Id, region.FindPeerOn(r, 1))
		c.MustHaveValue(3, "a", "1")
		n := c.node(3)
		w, err := n.storage.WriteTables(storage.Target{RegionID: r.Id, Epoch: r.RegionEpoch}, []byte("load"))
		require.NoError(t, err)
		require.NoError(t, w.Add(storage.Modify{CF: engine.Default, Key: []byte("b"), Value: []byte("v")}))
		_, err = w.Finish()
		require.NoError(t, err)
		collect := func() []engine.TableInfo {
			require.NoError(t, n.storage.CollectTables())
			tables, err := n.disk.Data.(engine.Importer).Tables()
			require.NoError(t, err)
			return tables
		}
		require.Len(t, collect(), 1)
		c.MustRemovePeer(r.Id, region.FindPeerOn(r, 3))
		c.Eventually(func() bool {
			v := n.store.View(r.Id)
			return (v == nil || v.Gone) && len(collect()) == 0
		}, "the table is removed")
	})
}
