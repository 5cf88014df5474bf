package machine

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/raft"
)

// R7: the leadership is transferred only to a voter that can lead at once. In each of the rejected cases the
// region would accept no writes for some time.
func TestTransfereeMustBeReady(t *testing.T) {
	for _, c := range []struct {
		why   string
		spoil func(p *peer, pr *raft.Progress)
	}{
		{"", func(*peer, *raft.Progress) {}},
		{"has not answered", func(p *peer, _ *raft.Progress) { p.ticks += uint64(testConfig(1).ElectionTicks) + 1 }},
		{"receiving a snapshot", func(_ *peer, pr *raft.Progress) { pr.State = raft.ProgressSnapshot }},
		{"disk does not answer", func(_ *peer, pr *raft.Progress) { pr.Stall = raft.StallApply }},
		{"lacks", func(_ *peer, pr *raft.Progress) { pr.Match = logstore.InitIndex - 1 }},
		{"is a learner", func(p *peer, _ *raft.Progress) { p.region.Peers[1].Role = metapb.PeerRole_Learner }},
		{"being removed or demoted", func(p *peer, _ *raft.Progress) { p.region.Peers[1].Role = metapb.PeerRole_DemotingVoter }},
		{"no peer 12", func(p *peer, _ *raft.Progress) { p.region.Peers = p.region.Peers[:1] }},
		{"does not know yet that the last change", func(p *peer, pr *raft.Progress) {
			pr.Committed, p.node.Raft.PendingConfIndex = logstore.InitIndex-1, p.applied.Index
		}},
		{"change of peers", func(p *peer, _ *raft.Progress) { p.node.Raft.PendingConfIndex = p.applied.Index + 1 }},
		{"transferring its leadership to peer 13", func(p *peer, _ *raft.Progress) { p.node.TransferLeader(13) }},
	} {
		t.Run(c.why, func(t *testing.T) {
			g := newRig(t, threeRegion())
			g.lead()
			p := g.raft.peers.find(1)
			pr := p.node.Raft.Prs[12]
			pr.Committed = p.applied.Index
			c.spoil(p, pr)
			err := error(nil)
			answered := 0
			g.run(Admin{&AdminRequest{
				RegionID: 1, Op: TransferLeader{To: &metapb.Peer{Id: 12, StoreId: 2}},
				Done: func(e error) { err, answered = e, answered+1 },
			}})
			require.Equal(t, 1, answered)
			if c.why == "" {
				require.NoError(t, err)
				require.Equal(t, uint64(12), p.node.Raft.LeadTransferee())
				return
			}
			require.ErrorContains(t, err, c.why)
			require.NotEqual(t, uint64(12), p.node.Raft.LeadTransferee())
		})
	}
}

// R7: during a transfer nothing is proposed, and writers learn which peer to ask. A transferee that never
// answers delays the region for at most one election timeout.
func TestTransferEndsInTime(t *testing.T) {
	g := newRig(t, threeRegion())
	g.lead()
	p := g.raft.peers.find(1)
	p.node.Raft.Prs[12].Committed = p.applied.Index
	g.run(Admin{&AdminRequest{RegionID: 1, Op: TransferLeader{To: &metapb.Peer{Id: 12, StoreId: 2}}}})
	var early error
	g.run(g.put("a", 1, func(err error) { early = err }))
	require.IsType(t, &region.NotLeaderError{}, early)
	for range 2 * testConfig(1).ElectionTicks {
		g.tick()
	}
	require.Equal(t, raft.None, p.node.Raft.LeadTransferee())
	done := false
	g.run(g.put("a", 1, func(err error) { done = err == nil }))
	g.tick()
	require.True(t, done)
	require.True(t, g.has("a"))
}

func TestASilentStoreEndsItsTransfersAndGetsNoMore(t *testing.T) {
	g := newRig(t, threeRegion())
	g.lead()
	p := g.raft.peers.find(1)
	p.node.Raft.Prs[12].Committed = p.applied.Index
	transfer := func() (err error) {
		to := TransferLeader{To: &metapb.Peer{Id: 12, StoreId: 2}}
		g.run(Admin{&AdminRequest{RegionID: 1, Op: to, Done: func(e error) { err = e }}})
		return err
	}
	require.NoError(t, transfer())
	g.run(storeSilent{3})
	require.EqualValues(t, 12, p.node.Raft.LeadTransferee())
	g.run(storeSilent{2})
	require.Equal(t, raft.None, p.node.Raft.LeadTransferee())
	require.ErrorContains(t, transfer(), "has not answered")
	g.run(storeAlive{2, 7})
	require.NoError(t, transfer())
}
