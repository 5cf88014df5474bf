//go:build e2e

package changes

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/oracle"

	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/schedule/placement"
	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// T21: what is closed can be read from each replica and a learner, also from one that is cut off.
func TestStaleReads(t *testing.T) {
	t.Parallel()
	tap := process.NewTap(t, "no text matters")
	c := startWith(t, process.Setup{Schedulers: 1, Stores: 4, Tap: tap})
	_, err := c.api.SetRules(c.ctx, []*placement.Rule{{GroupID: "pd", ID: "learner", Role: placement.Learner, Count: 1}})
	require.NoError(t, err)
	require.Eventually(t, func() bool { return len(c.regions()[0].Meta.Peers) == 4 }, testTimeout, poll)
	c.run("each replica", eachReplica)
	c.run("a follower that is cut off", func(c *cluster, t *testing.T) { cutOff(c, t, tap) })
}

// replica is a peer with a connection to its store that passes no tap.
type replica struct {
	*cluster
	store  int
	client tikvpb.TikvClient
	target *kvrpcpb.Context
}

// replicas returns the replicas of the only region.
func (c *cluster) replicas() (leader replica, others []replica) {
	r := c.regions()[0]
	for _, peer := range r.Meta.Peers {
		store := c.index(peer.StoreId)
		conn, err := rpc.Dial(c.Addrs[store], rpc.Security{})
		require.NoError(c.t, err)
		c.t.Cleanup(func() { _ = conn.Close() })
		target := &kvrpcpb.Context{RegionId: r.Meta.Id, RegionEpoch: r.Meta.RegionEpoch, Peer: peer, StaleRead: true}
		if found := (replica{c, store, tikvpb.NewTikvClient(conn), target}); peer.Id == r.Leader.Id {
			leader = found
		} else {
			others = append(others, found)
		}
	}
	return leader, others
}

func (r replica) get(key string, version uint64) *kvrpcpb.GetResponse {
	resp, err := r.client.KvGet(r.ctx, &kvrpcpb.GetRequest{Context: r.target, Key: []byte(key), Version: version})
	require.NoError(r.t, err)
	return resp
}

// applied returns the index of the last entry that the replica has applied.
func (r replica) applied() uint64 {
	var status struct{ Log struct{ Applied uint64 } }
	require.True(r.t, r.Get(fmt.Sprintf("http://%s/region/%d", r.Status[r.store], r.target.RegionId), &status))
	return status.Log.Applied
}

// awaitSafe waits until the client and the replicas know that they can read at a timestamp. The client's safe
// timestamp ignores a replica that has none yet.
func (c *cluster) awaitSafe(ts uint64, replicas []replica) {
	require.Eventually(c.t, func() bool { return c.txn.GetMinSafeTS(oracle.GlobalTxnScope) >= ts }, testTimeout, poll)
	for _, r := range replicas {
		require.Eventually(c.t, func() bool { return r.get("any", ts).RegionError == nil }, testTimeout, poll)
	}
}

// staleGet reads a key with client-go, which chooses the replica.
func (c *cluster) staleGet(key string, version uint64) string {
	snap := c.txn.GetSnapshot(version)
	snap.SetIsStalenessReadOnly(true)
	got, err := snap.Get(c.ctx, []byte(key))
	require.NoError(c.t, err)
	return string(got.Value)
}

func eachReplica(c *cluster, t *testing.T) {
	first, second := c.write(map[string]string{"a": "1"}), c.write(map[string]string{"a": "2"})
	leader, others := c.replicas()
	c.awaitSafe(second, others)
	require.Equal(t, "2", string(leader.get("a", second).Value))
	const gets = `tikv_grpc_msg_duration_seconds_count{type="kv_get"}`
	served := c.metric(leader.store, gets)
	for _, r := range others {
		require.Equal(t, "1", string(r.get("a", first).Value), "%v", r.target.Peer)
		require.Equal(t, "2", string(r.get("a", second).Value), "%v", r.target.Peer)
	}
	require.Equal(t, served, c.metric(leader.store, gets), "the other replicas asked the leader")
	require.Equal(t, "1", c.staleGet("a", first))
}

// A follower that hears no other store serves the old timestamp, also beside a lock. The leader serves a
// newer one.
func cutOff(c *cluster, t *testing.T, tap *process.Tap) {
	c.write(map[string]string{"b": "old", "c": "old"})
	leader, others := c.replicas()
	cut := others[0]
	if cut.target.Peer.Role == metapb.PeerRole_Learner {
		cut = others[1]
	}
	txn := c.prewrite(time.Hour, false, "never", "b")
	old := txn.GetStartTS() // an ordinary read at this timestamp finds the lock
	c.awaitSafe(old, others)
	require.Eventually(t, func() bool { return cut.applied() >= leader.applied() }, testTimeout, poll, "it has the lock")
	tap.Block(c.Addrs[cut.store])
	defer tap.Unblock()

	newer := c.write(map[string]string{"c": "new"})
	end := time.Now().Add(time.Duration(size.Pick(1, 120)) * time.Second)
	ticker := time.NewTicker(poll)
	defer ticker.Stop()
	for ; time.Now().Before(end); <-ticker.C {
		require.Equal(t, &kvrpcpb.GetResponse{Value: []byte("old")}, cut.get("b", old))
		require.Equal(t, &kvrpcpb.GetResponse{Value: []byte("old")}, cut.get("c", old))
	}
	require.Less(t, cut.applied(), leader.applied(), "the follower is not cut off")
	late := cut.get("c", newer)
	require.GreaterOrEqual(t, late.RegionError.GetDataIsNotReady().GetSafeTs(), old, "%v", late)
	require.Equal(t, "new", c.staleGet("c", newer))
}

const (
	// lockTTL is the TTL of the locks of a client that is killed, and allLocked its output after the prewrite.
	lockTTL   = 3 * time.Second
	allLocked = "all keys are locked"
)

// The locks of a killed client hold the resolved timestamp back until the store ends their transactions: it
// rolls back the one with two phases, and commits the asynchronous one. A transaction with a heartbeat
// continues, although the lock of its second key has expired.
func TestAbandonedLocks(t *testing.T) {
	if flag.NArg() > 0 {
		dyingClient(t)
		return
	}
	t.Parallel()
	c := start(t)
	from := c.write(map[string]string{"first": "1"})
	c.split("async", "living")
	c.split("living", "two phases")
	living := c.prewrite(lockTTL, false, "v", "living1", "living2")
	c.heartbeat(living)

	began := time.Now()
	dying := process.Start(t, filepath.Join(t.TempDir(), "client.log"), os.Args[0], "-test.run=^TestAbandonedLocks$", c.PD())
	require.Eventually(t, func() bool { return strings.Contains(dying.Output(), allLocked) }, testTimeout, poll)
	dying.Kill()
	killed, locked := time.Now(), c.now()
	var wg sync.WaitGroup
	for key, rows := range map[string]int{"async": 2, "two phases": 0} {
		s, f, _ := c.feed(key, from)
		wg.Go(func() {
			s.receive(func() bool { return f.resolved > locked })
			assert.Greater(t, oracle.GetTimeFromTS(f.resolved).Sub(began), lockTTL, "%s: the timestamp passed a lock", key)
			assert.Len(t, f.rows, rows, key)
		})
	}
	wg.Wait()
	within(t, lockTTL+15*time.Second, time.Since(killed), "the pause of the resolved timestamp after a client was killed")

	s, f, _ := c.feed("living", from)
	s.receive(func() bool { return f.resolved > 0 })
	require.Less(t, f.resolved, locked)
	c.commit(living)
	s.receive(func() bool { return f.resolved >= living.GetCommitTS() })
	require.Len(t, f.rows, 2)
}

// dyingClient runs in the child process that TestAbandonedLocks kills.
func dyingClient(t *testing.T) {
	c := connect(t, flag.Arg(0))
	c.prewrite(lockTTL, true, "v", "async1", "async2")
	c.prewrite(lockTTL, false, "v", "two phases1", "two phases2")
	fmt.Fprintln(os.Stdout, allLocked)
	<-c.ctx.Done()
}
