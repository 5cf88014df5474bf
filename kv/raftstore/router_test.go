package raftstore

import (
	"slices"
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/pairlease"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/storemsg"
	"github.com/shoal-kv/shoal/proto/region"
)

// Messages of a newer build, and malformed ones, are dropped and counted; others in the same batch are
// delivered.
func TestUnknownMessagesAreIgnored(t *testing.T) {
	r := newRouter(1, 1, Limits{MailboxMessages: 8, LogQueueBytes: 1})
	beat := &raft_serverpb.RaftMessage{RegionId: 1, Message: &eraftpb.Message{MsgType: eraftpb.MessageType_MsgHeartbeat}}
	r.Deliver([]*raft_serverpb.RaftMessage{
		{RegionId: 1, ExtraMsg: &raft_serverpb.ExtraMessage{Type: 1000}},
		{RegionId: 1, Message: &eraftpb.Message{MsgType: 1000, Term: 9}},
		beat,
		{ExtraMsg: &raft_serverpb.ExtraMessage{Type: 1000}},
		{ExtraMsg: &raft_serverpb.ExtraMessage{Type: storemsg.TypeLiveness}},
	})
	require.EqualValues(t, 4, r.Unknown())
	require.Len(t, r.raft[0].take(nil), 1)
	require.Empty(t, r.store.take(nil))
}

// A split takes an ID for each new region and for each of its peers.
func TestTheRegionsOfASplitUseAllWorkers(t *testing.T) {
	for workers := 1; workers <= 32; workers++ {
		r := newRouter(1, workers, Limits{})
		for _, replicas := range []int{1, 3, 5} {
			counts := make([]int, workers)
			for i := range 8 * workers {
				counts[r.worker(uint64(1000+i*(replicas+1)))]++
			}
			require.LessOrEqual(t, slices.Max(counts), 12, "%d replicas: %v", replicas, counts)
		}
	}
}

// Each worker receives only its part of a bundle, at the bundle's place among its messages.
func TestABundleIsDividedAmongTheWorkers(t *testing.T) {
	r := newRouter(1, 4, Limits{MailboxMessages: 8, LogQueueBytes: 1})
	deliver := func(b storemsg.Bundle, after ...*raft_serverpb.RaftMessage) {
		msg := new(raft_serverpb.RaftMessage)
		b.Put(msg)
		r.Deliver(append([]*raft_serverpb.RaftMessage{msg}, after...))
	}
	request, heartbeats := storemsg.LeaseRequest{Session: 7}, []storemsg.Heartbeat{{RegionID: 1}}
	beat := &raft_serverpb.RaftMessage{RegionId: 1, Message: &eraftpb.Message{MsgType: eraftpb.MessageType_MsgHeartbeat}}
	deliver(storemsg.Bundle{Heartbeats: heartbeats, Request: request, Worker: 9}, beat)
	for worker, box := range r.raft {
		part := machine.BundlePart{Bundle: storemsg.Bundle{Request: request, Worker: 9}}
		want := []machine.Mail{part}
		if worker == r.worker(1) {
			part.Heartbeats = heartbeats
			want = []machine.Mail{part, machine.Step{Msg: beat}}
		}
		require.Equal(t, want, box.take(nil))
	}

	const requester = 2
	request = pairlease.NewRequester(pairlease.Config{Worker: requester}).Request(2, true, 1, 1)
	deliver(storemsg.Bundle{Grant: storemsg.LeaseGrant{LeaseRequest: request}})
	for worker, box := range r.raft {
		require.Equal(t, worker == requester, box.waiting())
	}
}

// A write that is larger than the limit for waiting writes is accepted when no other write waits: otherwise
// it would always be refused.
func TestLargeWriteIsTakenAlone(t *testing.T) {
	r := newRouter(1, 1, Limits{ProposalBytes: 1000})
	var refused []error
	propose := func(size int) *machine.Proposal {
		p := &machine.Proposal{
			RegionID: 1, Part: entry.Part{Body: make([]byte, size)},
			Done: func(err error) { refused = append(refused, err) },
		}
		r.Propose(p)
		return p
	}
	large := propose(5000)
	require.Empty(t, refused)
	propose(1)
	require.Len(t, refused, 1)
	require.IsType(t, &region.ServerIsBusyError{}, refused[0])
	large.Done(nil)
	small := propose(1)
	require.Len(t, refused, 2)
	propose(5000)
	require.Len(t, refused, 3, "something waits")
	small.Done(nil)
	require.Zero(t, r.writes.Load())
}

// One region's writes use at most three quarters of the limit. Writes that find little room may wait only for
// a short time. Rejected writes are counted, wherever they are rejected.
func TestOneRegionLeavesRoom(t *testing.T) {
	r := newRouter(1, 1, Limits{ProposalBytes: 8000})
	for id := range uint64(3) {
		r.publish(&machine.RegionView{Region: &metapb.Region{Id: id}})
	}
	var outcomes []error
	propose := func(regionID uint64) *machine.Proposal {
		p := &machine.Proposal{
			RegionID: regionID, Part: entry.Part{Body: make([]byte, 1000-256)},
			Done: func(err error) { outcomes = append(outcomes, err) },
		}
		r.Propose(p)
		return p
	}
	for i := range 6 {
		require.Equal(t, i > 3, propose(1).Crowded)
	}
	require.Empty(t, outcomes)
	propose(1)
	require.Len(t, outcomes, 1)
	require.IsType(t, &region.ServerIsBusyError{}, outcomes[0])
	other := propose(2)
	require.Len(t, outcomes, 1)
	require.True(t, other.Crowded)
	other.Done(&region.ServerIsBusyError{Reason: "it waited too long"})
}

// The view of a destroyed region is deleted, and a reader that has already loaded its pointer sees that the
// region is gone.
func TestViewsOfDestroyedRegionsGo(t *testing.T) {
	r := newRouter(1, 1, Limits{})
	here := &machine.RegionView{Region: &metapb.Region{Id: 7}, PeerID: 8}
	r.publish(here)
	require.Same(t, here, r.View(7))
	slot := r.slot(7)
	r.publish(&machine.RegionView{Region: here.Region, PeerID: 8, Gone: true})
	require.Nil(t, r.View(7))
	require.True(t, slot.view.Load().Gone)
	r.publish(&machine.RegionView{Region: here.Region, PeerID: 8, Gone: true})
	r.regions.Range(func(any, any) bool {
		t.Fatal("a view is left")
		return false
	})
	r.publish(here)
	require.Same(t, here, r.View(7), "the next peer")
}

// The view of an expected peer replaces no other view, is replaced by that of the peer, and is not among the
// views of the store's replicas.
func TestExpectedPeers(t *testing.T) {
	r := newRouter(1, 1, Limits{})
	at := &metapb.Region{Id: 7}
	expected := &machine.RegionView{Region: at, PeerID: 8, Expected: true}
	actual := &machine.RegionView{Region: at, PeerID: 8}
	count := func() (n int) {
		r.Views(func(uint64, *machine.RegionView) bool { n++; return true })
		return n
	}
	r.publish(expected)
	require.Same(t, expected, r.View(7))
	require.Zero(t, count())
	r.publish(actual)
	r.publish(expected)
	require.Same(t, actual, r.View(7))
	require.Equal(t, 1, count())
}

// The store learns once of each term and of each range in which it can serve a region as the leader.
func TestWhenLeading(t *testing.T) {
	r := newRouter(1, 1, Limits{})
	var led [][2]uint64
	r.WhenLeading(func(v *machine.RegionView) {
		led = append(led, [2]uint64{v.Term, v.Region.RegionEpoch.Version})
	})
	show := func(term, version uint64, ready bool) {
		r.publish(&machine.RegionView{
			Region: &metapb.Region{Id: 7, RegionEpoch: &metapb.RegionEpoch{Version: version}}, PeerID: 8, Term: term,
			IsLeader: true, Ready: ready,
		})
	}
	show(5, 1, false)
	require.Empty(t, led, "the entries of earlier leaders are not applied")
	show(5, 1, true)
	show(5, 1, true)
	require.Equal(t, [][2]uint64{{5, 1}}, led)
	show(5, 2, true)
	show(6, 2, false)
	show(6, 2, true)
	require.Equal(t, [][2]uint64{{5, 1}, {5, 2}, {6, 2}}, led)
}

// woken takes the token with which a mailbox wakes its reader.
func woken(box *mailbox[machine.Mail]) bool {
	select {
	case <-box.wake:
		return true
	default:
		return false
	}
}

func TestProposeTogetherWakesTheWorkerAfterTheLastProposal(t *testing.T) {
	r := newRouter(1, 1, Limits{ProposalBytes: 1 << 20})
	r.ProposeTogether(func() {
		r.Propose(&machine.Proposal{RegionID: 1})
		r.Propose(&machine.Proposal{RegionID: 2})
		require.False(t, woken(r.raft[0]))
	})
	require.True(t, woken(r.raft[0]))
	require.Len(t, r.raft[0].take(nil), 2)

	r.Propose(&machine.Proposal{RegionID: 1})
	require.True(t, woken(r.raft[0]), "a later proposal does not wait")
}

func TestProposeTogetherDelaysNeitherMessagesNorAnotherCall(t *testing.T) {
	r := newRouter(1, 2, Limits{ProposalBytes: 1 << 20, MailboxMessages: 8, LogQueueBytes: 1})
	beat := &raft_serverpb.RaftMessage{RegionId: 1, Message: &eraftpb.Message{MsgType: eraftpb.MessageType_MsgHeartbeat}}
	r.ProposeTogether(func() {
		r.ProposeTogether(func() { r.Propose(&machine.Proposal{RegionID: 1}) })
		require.True(t, woken(r.owner(1)))
		require.False(t, woken(r.raft[1-r.worker(1)]), "this worker has no mail")

		r.Deliver([]*raft_serverpb.RaftMessage{beat})
		require.True(t, woken(r.owner(1)))
	})
}
