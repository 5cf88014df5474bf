package raft

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/stretchr/testify/require"
)

func TestEachRequestForAVoteIsReportedOnce(t *testing.T) {
	disk := NewMemoryStorage()
	require.NoError(t, disk.ApplySnapshot(eraftpb.Snapshot{Metadata: &eraftpb.SnapshotMetadata{
		Index: 5, Term: 5, ConfState: &eraftpb.ConfState{Voters: []uint64{1, 2, 3}},
	}}))
	var reports []VoteReport
	node, err := NewRawNode(&Config{
		ID: 1, ElectionTick: 10, HeartbeatTick: 1, Storage: disk, Applied: 5, CheckQuorum: true, PreVote: true,
		AsyncStorage: true, OnVote: func(r VoteReport) { reports = append(reports, r) },
	})
	require.NoError(t, err)
	kinds := []eraftpb.MessageType{eraftpb.MessageType_MsgRequestPreVote, eraftpb.MessageType_MsgRequestVote}
	ask := func(from, term, lastIndex uint64, want Refusal) {
		t.Helper()
		reports = nil
		for _, kind := range kinds {
			request := eraftpb.Message{MsgType: kind, From: from, To: 1, Term: term, Index: lastIndex, LogTerm: 5}
			require.NoError(t, node.Step(request))
		}
		require.Equal(t, []VoteReport{{from, term, true, want}, {from, term, false, want}}, reports)
	}
	ask(2, 6, 4, RefusedOldLog)
	ask(2, 7, 5, "")
	ask(3, 7, 5, RefusedVoted)
	ask(3, 6, 5, RefusedOldTerm)
	require.NoError(t, node.Step(eraftpb.Message{MsgType: eraftpb.MessageType_MsgHeartbeat, From: 2, To: 1, Term: 7}))
	ask(3, 7, 5, RefusedHasLeader)
	ask(3, 8, 5, RefusedVoteHeld)
}
