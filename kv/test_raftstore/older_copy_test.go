package test_raftstore

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/vfs"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
)

// If a store starts with an older copy of its disk, and the scheduler cannot detect that, the region's leader
// does. The store then stops with an error instead of a panic.
func TestAnOlderCopyIsNoticedByTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, config.NewTestConfig())
		c.Start()
		defer c.Shutdown()
		r := c.GetRegion([]byte("k"))
		leader := c.awaitLeader(r.Id).StoreId
		follower := leader%3 + 1
		c.StopServer(follower)
		older := c.engines[follower].copied(t)
		c.StartServer(follower)
		for range 10 {
			c.MustPut([]byte("k"), []byte("v"))
		}
		c.MustPut([]byte("k"), []byte("last"))
		c.Eventually(func() bool { return string(c.engineValue(follower, []byte("k"))) == "last" }, "the follower has it all")
		c.StopServer(follower)
		c.engines[follower] = older
		c.StartServer(follower)
		select {
		case err := <-c.node(follower).store.Fatal():
			var told *machine.OlderCopyError
			require.ErrorAs(t, err, &told)
			require.Equal(t, [2]uint64{follower, r.Id}, [2]uint64{told.StoreID, told.RegionID})
			require.GreaterOrEqual(t, told.Acknowledged, told.Last+10)
		case <-time.After(20 * time.Second):
			t.Fatal("the store did not notice")
		}
		c.StopServer(follower)
		c.MustPut([]byte("k"), []byte("the others go on"))
	})
}

// copied returns a copy of the disk of a stopped store.
func (e *Engines) copied(t *testing.T) *Engines {
	require.NoError(t, e.Kv.Checkpoint("copy"))
	data, err := e.Kv.OpenCheckpoint("copy")
	require.NoError(t, err)
	return &Engines{Raft: e.Raft.Copy(), Kv: data, files: vfs.NewMemFS()}
}
