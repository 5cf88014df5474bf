package machine

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/raftstore/machine/pairlease"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/storemsg"
)

// newPairedTrio returns stores whose regions are covered by pair leases.
func newPairedTrio(t *testing.T, regions uint64) trio {
	stores := newTrio(t, regions)
	stores.ticks(20)
	return stores
}

// newUnpairedTrio returns stores with one region, whose followers grant no pair leases.
func newUnpairedTrio(t *testing.T) trio {
	stores := newPairedTrio(t, 1)
	for _, g := range stores {
		if g != stores.leaderOf(1) {
			g.raft.cfg.LeaseDuration = 0
		}
	}
	stores.ticks(40)
	return stores
}

// pair is the leader of region 1 and one of its followers. The third store hears nothing.
type pair struct{ leader, follower *rig }

// newPair returns a pair that has just exchanged a heartbeat.
func newPair(t *testing.T) pair {
	stores := newPairedTrio(t, 1)
	return pair{stores.leaderOf(1), stores.followerAfterHeartbeat()}
}

// followerAfterHeartbeat returns a follower of region 1 that has just received a heartbeat.
func (stores trio) followerAfterHeartbeat() *rig {
	leader := stores.leaderOf(1)
	node := leader.raft.peers.find(1).node
	for round := node.HeartbeatRound(); node.HeartbeatRound() == round; {
		stores.ticks(1)
	}
	return stores[leader.raft.cfg.StoreID%3]
}

// wait advances both clocks without ticks, so that the region exchanges no heartbeat.
func (s pair) wait(d Instant) { s.leader.now, s.follower.now = s.leader.now+d, s.follower.now+d }

// request returns a bundle with only a request.
func (s pair) request() *raft_serverpb.RaftMessage {
	s.leader.raft.bundles.bundleFor(s.follower.raft.cfg.StoreID)
	return s.leader.raft.Handle(nil, s.leader.now).Send[0]
}

func (s pair) answer(request *raft_serverpb.RaftMessage) *raft_serverpb.RaftMessage {
	return s.follower.raft.Handle(s.follower.raft.routed(Step{request}), s.follower.now).Send[0]
}

// renewFor renews the pair lease for some time.
func (s pair) renewFor(d Instant) {
	for ; d > 0; d -= 100 {
		s.wait(100)
		s.leader.run(Step{s.answer(s.request())})
	}
}

func (s pair) hasLease() bool { return s.leader.views[1].HasLease(s.leader.now) }

// laterTerm returns a message of the next term for a store's peer of region 1.
func laterTerm(g *rig, kind eraftpb.MessageType) Step {
	p := g.raft.peers.find(1)
	from := p.region.Peers[g.raft.cfg.StoreID%3]
	m := message(1, from.Id, p.id, kind, p.confVer())
	m.FromPeer = from
	m.Message.Term, m.Message.LogTerm, m.Message.Index = p.term()+1, p.log.last.Term, p.log.last.Index
	return Step{m}
}

// wouldVote reports whether the clock lets the follower vote. Its ticks prove nothing, and are advanced.
func (s pair) wouldVote() bool {
	s.follower.raft.peers.find(1).node.AdvanceClock(100)
	return s.follower.grantsPreVote()
}

func (g *rig) grantsPreVote() bool {
	g.sent = nil
	g.run(laterTerm(g, eraftpb.MessageType_MsgRequestPreVote))
	return slices.ContainsFunc(g.sent, func(m *raft_serverpb.RaftMessage) bool {
		return m.Message.GetMsgType() == eraftpb.MessageType_MsgRequestPreVoteResponse && !m.Message.Reject
	})
}

func TestAPairLeaseReplacesHeartbeatsForItsDuration(t *testing.T) {
	s := newPair(t)
	view := s.leader.views[1]
	s.renewFor(1500)
	require.Same(t, view, s.leader.views[1], "a grant visits no region")
	require.EqualValues(t, 700, view.LeaseLeft(s.leader.now))
	s.renewFor(900)
	require.True(t, s.hasLease())
	s.renewFor(100)
	require.False(t, s.hasLease(), "the rest of the duration allows for the drift of the clocks")
	s.renewFor(400)
	require.False(t, s.wouldVote())
	s.renewFor(100)
	require.True(t, s.wouldVote())
}

func TestAPairLeaseEndsBeforeItsHold(t *testing.T) {
	s := newPair(t)
	s.leader.raft.cfg.LeaseDuration = 5000
	s.renewFor(1000)
	late := s.answer(s.request())
	s.wait(700)
	s.leader.run(Step{late})
	require.True(t, s.hasLease())
	s.wait(100)
	require.False(t, s.hasLease(), "the lease counts from the request, and lasts as long as the follower grants")
	require.False(t, s.wouldVote())
	s.wait(100)
	require.True(t, s.wouldVote())
}

// R17: after each of these events, the follower may vote although its store still grants leases.
func TestANewGenerationCoversNoRegion(t *testing.T) {
	for name, event := range map[string]func(*pair){
		"the hold expires":          func(s *pair) { s.wait(900) },
		"another leader steps down": func(s *pair) { s.leader.raft.leases.requester.Release() },
		"the follower's store restarts": func(s *pair) {
			old := s.follower
			cfg := old.raft.cfg
			cfg.Seed++
			s.follower = newRigOf(t, cfg, old.raft.peers.find(1).region)
			s.follower.now = old.now
		},
		"the follower is reloaded": func(s *pair) {
			p := s.follower.raft.peers.find(1)
			p.snap.failed = true
			s.follower.run(Reloaded{RegionID: 1, PeerID: p.id})
		},
	} {
		s := newPair(t)
		event(&s)
		s.renewFor(900)
		require.False(t, s.hasLease(), name)
	}
}

func TestAGrantForAnEarlierStartIsIgnored(t *testing.T) {
	s := newPair(t)
	request := s.request()
	cfg := s.leader.raft.cfg
	cfg.Seed--
	earlier := pairlease.NewRequester(cfg.pairLeases()).Request(s.follower.raft.cfg.StoreID, true, 1<<40, 0)
	storemsg.Bundle{Request: earlier}.Put(request)
	s.leader.run(Step{s.answer(request)})
	s.wait(700)
	require.False(t, s.hasLease())
}

func TestALaterTermAloneReleasesNoCoveredVote(t *testing.T) {
	for kind, releases := range map[eraftpb.MessageType]bool{
		eraftpb.MessageType_MsgAppendResponse: false, eraftpb.MessageType_MsgAppend: true,
	} {
		s := newPair(t)
		s.follower.run(laterTerm(s.follower, kind))
		s.renewFor(1500)
		require.Equal(t, releases, s.wouldVote(), kind)
	}
}

// The transferee may fail before it leads. The voter must then be free to elect another leader.
func TestAVoteForATransfereeEndsTheCover(t *testing.T) {
	s := newPair(t)
	request := laterTerm(s.follower, eraftpb.MessageType_MsgRequestVote)
	request.Msg.Message.Context = binary.BigEndian.AppendUint64([]byte("CampaignTransfer"), 1)
	s.follower.run(request)
	s.renewFor(900)
	require.True(t, s.wouldVote())
}

// A follower that has not learned of the cancellation would still obey the transfer.
func TestATransferDeletesTheExtension(t *testing.T) {
	s := newPair(t)
	p := s.leader.raft.peers.find(1)
	s.leader.sent, p.slow.toSkip = nil, 0
	p.node.AdvanceHeartbeat(2)
	s.leader.run(Tick{})
	toFollower := func(m *raft_serverpb.RaftMessage) bool { return m.ToPeer.StoreId == s.follower.raft.cfg.StoreID }
	late := s.answer(s.leader.sent[slices.IndexFunc(s.leader.sent, toFollower)])

	for _, to := range []uint64{s.follower.raft.peers.find(1).id, p.id} { // the second transfer cancels the first
		p.node.TransferLeader(to)
		s.leader.run(Resend{})
		require.False(t, s.hasLease())
	}
	s.leader.sent = nil
	p.node.Beat()
	s.leader.run(Resend{})
	s.leader.run(Step{s.answer(s.leader.sent[slices.IndexFunc(s.leader.sent, toFollower)])})
	require.True(t, s.hasLease())
	s.leader.run(Step{late})
	s.renewFor(700)
	require.False(t, s.hasLease(), "only a heartbeat with the cancellation extends the lease")
}

func TestALeaderThatStepsDownReleasesItsFollowers(t *testing.T) {
	s := newPair(t)
	s.leader.run(laterTerm(s.leader, eraftpb.MessageType_MsgAppendResponse))
	s.renewFor(900)
	require.True(t, s.wouldVote())
}

// The successor fails before the other follower has heard of it. The leader has got either its request for a
// vote, or already its first heartbeat.
func TestALeaderWhoseSuccessorFailsReleasesItsFollowers(t *testing.T) {
	for _, last := range []eraftpb.MessageType{eraftpb.MessageType_MsgRequestVote, eraftpb.MessageType_MsgHeartbeat} {
		s := newPair(t)
		m, p := s.leader.raft, s.leader.raft.peers.find(1)
		successor := p.region.Peers[(m.cfg.StoreID+1)%3]
		p.node.TransferLeader(successor.Id)
		later := laterTerm(s.leader, last)
		later.Msg.FromPeer, later.Msg.Message.From = successor, successor.Id
		if last == eraftpb.MessageType_MsgRequestVote {
			later.Msg.Message.Context = binary.BigEndian.AppendUint64([]byte("CampaignTransfer"), 1)
		}
		s.leader.run(later)
		require.False(t, p.isLeader(), last)
		require.True(t, m.leases.requester.Binds(p.leading.former, s.leader.now), last)
		for range 2 * m.cfg.ElectionTicks {
			s.leader.run(Tick{})
			s.renewFor(100)
		}
		s.renewFor(900) // the cover has not ended
		require.True(t, s.wouldVote(), last)
	}
}

// Two stores with n workers would otherwise exchange n² grants in each heartbeat interval.
func TestAWorkerWithoutFollowersGrantsNothing(t *testing.T) {
	s := newPair(t)
	for worker, grants := range []int{1, 0} {
		cfg := s.follower.raft.cfg
		cfg.Worker = uint64(worker)
		other, err := NewRaftMachine(cfg, nil)
		require.NoError(t, err)
		require.Len(t, other.Handle(other.routed(Step{s.request()}), s.follower.now).Send, grants)
	}
	s.follower.raft.cfg.Worker = 1
	require.NotNil(t, s.answer(s.request()), "a request without heartbeats renews a hold")
}
