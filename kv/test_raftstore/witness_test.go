package test_raftstore

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/proto/consistency"
	"github.com/shoal-kv/shoal/proto/region"
)

// witnesses is a cluster of three stores that repair replicas. Store 1 leads, and all replicas have agreed
// that the balance is 100.
type witnesses struct {
	*Cluster
	region uint64
}

func startWitnesses(t *testing.T) witnesses {
	c := witnesses{Cluster: newCluster(t, 3, config.NewTestConfig())}
	c.Start()
	c.region = c.GetRegion(nil).Id
	c.MustPut([]byte("balance"), []byte("100"))
	c.MustTransferLeader(c.region, c.peerOn(1))
	c.compare(c.region)
	time.Sleep(time.Second)
	return c
}

func (c witnesses) restart(store uint64) {
	c.StopServer(store)
	c.StartServer(store)
}

func (c witnesses) peerOn(store uint64) *metapb.Peer {
	return region.FindPeerOn(c.shape(c.region), store)
}

func (c witnesses) corrupt(store uint64) {
	batch := c.engines[store].Kv.NewBatch()
	batch.Put(engine.Default, []byte("balance"), []byte("900"))
	require.NoError(c.t, batch.Commit(true))
	require.NoError(c.t, batch.Close())
}

// replace gives a store a new replica, which is a copy of the leader's.
func (c witnesses) replace(store uint64) {
	old := c.peerOn(store)
	c.MustRemovePeer(c.region, old)
	c.MustNonePeer(c.region, old, []byte("balance"))
	c.MustAddPeer(c.region, c.AllocPeer(store))
	c.Eventually(func() bool { return c.engineValue(store, []byte("balance")) != nil }, "store %d has a copy", store)
}

func (c witnesses) beginComparison() {
	require.NoError(c.t, c.admin(c.region, nil, machine.CheckConsistency{}))
}

func (c witnesses) awaitOutcome(store uint64, want consistency.Outcome) {
	c.t.Helper()
	c.Eventually(func() bool {
		list := c.node(store).store.Differences()
		return len(list) > 0 && list[len(list)-1].Outcome == want
	}, "store %d reports %q", store, want)
}

// S27: a wrong leader and its copy do not outvote the right replica, also after a restart of the copy.
func TestACopyIsNoWitness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startWitnesses(t)
		defer c.Shutdown()
		c.corrupt(1)
		c.replace(3)
		c.restart(3)
		time.Sleep(time.Second)
		c.beginComparison()
		c.awaitOutcome(2, consistency.NoMajority)
		time.Sleep(10 * time.Second)
		c.MustHaveValue(2, "balance", "100")

		// The administrator chooses store 2.
		c.MustTransferLeader(c.region, c.peerOn(2))
		c.replace(1)
		c.replace(3)
		c.awaitOutcome(2, consistency.Equal)
		c.MustHaveValue(3, "balance", "100")
	})
}

// A copy becomes a witness without waiting for the regular comparison.
func TestAConfirmedCopyIsAWitness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startWitnesses(t)
		defer c.Shutdown()
		c.replace(3)
		time.Sleep(10 * time.Second)
		c.corrupt(2)
		c.beginComparison()
		c.awaitOutcome(2, consistency.Rebuilt)
		c.MustHaveValue(2, "balance", "100")
	})
}

// A difference is shown although a replica is missing for the verdict. Neither a restart hides it, nor a
// comparison of the replica with itself as the leader.
func TestADifferenceIsShownUntilItIsSettled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startWitnesses(t)
		defer c.Shutdown()
		c.corrupt(1)
		c.StopServer(3)
		c.beginComparison()
		c.awaitOutcome(2, consistency.Found)
		c.MustPut([]byte("other"), []byte("key"))
		c.restart(2)
		c.awaitOutcome(2, consistency.Found)
		c.MustTransferLeader(c.region, c.peerOn(2))
		c.beginComparison()
		time.Sleep(time.Second)
		c.awaitOutcome(2, consistency.Found)

		c.StartServer(3)
		c.awaitOutcome(1, consistency.Rebuilt)
		c.MustHaveValue(1, "balance", "100")
		require.Empty(t, c.node(2).store.Differences())
	})
}
