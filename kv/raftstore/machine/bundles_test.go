package machine

import (
	"fmt"
	"testing"

	"github.com/pingcap/kvproto/pkg/disk_usage"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/raftstore/machine/storemsg"
)

// trio are stores 1 to 3, with messages that arrive at once.
type trio [3]*rig

// newTrio returns stores whose regions have elected leaders. Region 1 contains the key "a".
func newTrio(t *testing.T, regions uint64) (stores trio) {
	var all []*metapb.Region
	for id := uint64(1); id <= regions; id++ {
		r := threeRegion()
		r.Id, r.EndKey = id, fmt.Appendf(nil, "k%05d", id)
		if id > 1 {
			r.StartKey = all[id-2].EndKey
		}
		for _, q := range r.Peers {
			q.Id = 10*id + q.StoreId
		}
		all = append(all, r)
	}
	for i := range stores {
		cfg := testConfig(uint64(i + 1))
		cfg.TickInterval, cfg.Bundles = 100, true
		stores[i] = newRigOf(t, cfg, all...)
	}
	stores.ticks(100)
	return stores
}

// ticks runs ticks on all stores, and returns the messages between them.
func (stores trio) ticks(n int) (sent []*raft_serverpb.RaftMessage) {
	for range n {
		for _, g := range stores {
			g.now += 100
			g.run(Tick{})
		}
		sent = append(sent, stores.exchange()...)
	}
	return sent
}

func (stores trio) exchange() (sent []*raft_serverpb.RaftMessage) {
	for before := -1; before < len(sent); {
		before = len(sent)
		for _, g := range stores {
			msgs := g.sent
			g.sent, sent = nil, append(sent, msgs...)
			for _, m := range msgs {
				stores[m.ToPeer.StoreId-1].run(Step{m})
			}
		}
	}
	return sent
}

func (stores trio) leaderOf(regionID uint64) *rig {
	return stores[stores[0].views[regionID].Leader.StoreId-1]
}

// The number of messages between stores without writes does not depend on the number of their regions.
func TestHeartbeatsOfAllRegionsShareAMessage(t *testing.T) {
	const regions, ticks, directions = 30, 20, 6
	stores := newTrio(t, regions)
	sent := stores.ticks(ticks)
	require.LessOrEqual(t, len(sent), directions*2*ticks)
	for _, m := range sent {
		require.True(t, storemsg.IsBundle(m))
	}
	for id := uint64(1); id <= regions; id++ {
		g := stores.leaderOf(id)
		require.True(t, g.views[id].HasLease(g.now+400), "region %d", id)
	}
}

func TestFollowersLearnACommitFromABundle(t *testing.T) {
	stores := newTrio(t, 1)
	leader := stores.leaderOf(1)
	leader.run(leader.put("a", 1, func(err error) { require.NoError(t, err) }))
	stores.exchange()
	for _, g := range stores {
		require.Equal(t, g == leader, g.has("a"))
	}
	for _, m := range stores.ticks(2) {
		require.True(t, storemsg.IsBundle(m))
	}
	for _, g := range stores {
		require.True(t, g.has("a"))
	}
}

// A lone put costs two appends and their acknowledgements, and one synced entry on each store. Its commit
// needs no message and no write of its own.
func TestTheCostOfAPut(t *testing.T) {
	stores := newTrio(t, 1)
	for _, g := range stores {
		g.rounds = nil
	}
	leader := stores.leaderOf(1)
	leader.run(leader.put("a", 1, func(err error) { require.NoError(t, err) }))
	require.Len(t, stores.exchange(), 4)
	require.Len(t, stores.ticks(2), 4, "one bundle in each direction")
	for _, g := range stores {
		var writes []LogWrite
		for _, round := range g.rounds {
			writes = append(writes, round.Write...)
		}
		require.Len(t, writes, 1)
		require.Len(t, writes[0].Entries, 1)
		require.True(t, g.has("a"))
	}
}

// A peer is not processed at a tick without work, but its view must not keep old indexes.
func TestTheNextTickPublishesPostponedIndexes(t *testing.T) {
	stores := newTrio(t, 1)
	leader := stores.leaderOf(1)
	for _, key := range []string{"a", "b"} {
		leader.run(leader.put(key, 1, func(err error) { require.NoError(t, err) }))
		stores.exchange()
	}
	for _, g := range stores {
		p := g.raft.peers.find(1)
		require.NotEqual(t, p.logStatus(), g.views[1].Log)
		g.run(Tick{})
		require.Equal(t, p.logStatus(), g.views[1].Log)
	}
}

func TestRegionsHibernateAfterBundles(t *testing.T) {
	stores := newTrio(t, 3)
	for _, g := range stores {
		g.raft.cfg.HibernateTicks = 10
		for _, other := range stores {
			g.run(storeAlive{other.raft.cfg.StoreID, other.raft.cfg.bootID()})
		}
	}
	stores.ticks(10 + int(stores[0].raft.cfg.coverTicks())) // the requests for pair leases end last
	require.Empty(t, stores.ticks(20))
}

// A peer for which a message would have other effects than raft's ignores a bundle.
func TestWhichPeersIgnoreBundles(t *testing.T) {
	for name, change := range map[string]func(*peer, *raft_serverpb.RaftMessage){
		"":                          func(*peer, *raft_serverpb.RaftMessage) {},
		"it is being destroyed":     func(p *peer, _ *raft_serverpb.RaftMessage) { p.ending = true },
		"it was removed":            func(p *peer, _ *raft_serverpb.RaftMessage) { p.removed = true },
		"it was absorbed":           func(p *peer, _ *raft_serverpb.RaftMessage) { p.merge.yielded = true },
		"it installs a snapshot":    func(p *peer, _ *raft_serverpb.RaftMessage) { p.snap.installing = true },
		"its split is not durable":  func(p *peer, _ *raft_serverpb.RaftMessage) { p.persist.base = p.persist.done + 1 },
		"the sender is no member":   func(p *peer, _ *raft_serverpb.RaftMessage) { p.region = &metapb.Region{Id: 1} },
		"the sender is not its own": func(_ *peer, m *raft_serverpb.RaftMessage) { m.FromPeer.StoreId = 4 },
	} {
		stores := newTrio(t, 1)
		leader := stores.leaderOf(1)
		leader.raft.peers.markDirty(leader.raft.peers.find(1))
		leader.run(Resend{})
		leader.raft.peers.find(1).node.AdvanceHeartbeat(2)
		leader.run(Tick{})
		bundle := leader.sent[0]
		follower := stores[bundle.ToPeer.StoreId-1].raft
		change(follower.peers.find(1), bundle)
		responses := follower.Handle(follower.routed(Step{bundle}), leader.now).Send
		own, err := storemsg.Decode(responses[0])
		require.NoError(t, err)
		require.Equal(t, name == "", own.(storemsg.Bundle).Len() > 0, name)
	}
}

// Between stores without writes, only bundles report a full disk, and that it has room again.
func TestABundleReportsAFullDisk(t *testing.T) {
	stores := newTrio(t, 1)
	leader := stores.leaderOf(1)
	id := leader.raft.cfg.StoreID%3 + 1
	for _, usage := range []disk_usage.DiskUsage{disk_usage.DiskUsage_AlreadyFull, disk_usage.DiskUsage_Normal} {
		stores[id-1].raft.disks.SetUsage(id, usage)
		stores.ticks(2)
		require.Equal(t, usage, leader.raft.disks.Usage(id))
	}
}

func TestALargeBundleIsSplit(t *testing.T) {
	m := newRig(t, threeRegion()).raft
	m.effects = new(Effects)
	for range 2*storemsg.MaxBundle + 1 {
		b := m.bundles.bundleFor(2)
		b.heartbeats = append(b.heartbeats, storemsg.Heartbeat{})
	}
	m.bundles.sendBundles()
	var sizes []int
	for _, msg := range m.effects.Send {
		own, err := storemsg.Decode(msg)
		require.NoError(t, err)
		sizes = append(sizes, own.(storemsg.Bundle).Len())
	}
	require.Equal(t, []int{storemsg.MaxBundle, storemsg.MaxBundle, 1}, sizes)
}
