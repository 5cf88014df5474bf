package machine

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/proto/region"
)

// waits returns a machine that is writing one entry to the log while other writes wait, and the entry's
// completion.
func waits(t *testing.T, writes ...*Proposal) (*RaftMachine, Mail) {
	m, _ := single(t)
	m.cfg.WriteWait = Instant(time.Second)
	first := m.Handle([]Mail{Propose{proposal(0, func(error) {})}}, 1000)
	for _, pr := range writes {
		require.Empty(t, m.Handle([]Mail{Propose{pr}}, 1000).Reply)
	}
	return m, Persisted{1, 2, first.Write[0].Number}
}

func commandsIn(t *testing.T, round Effects) (n int) {
	require.Len(t, round.Write, 1)
	require.Len(t, round.Write[0].Entries, 1)
	require.NoError(t, entry.Decode(round.Write[0].Entries[0].Data, func(entry.Part) error { n++; return nil }))
	return n
}

// A write whose caller has given up is rejected before the next proposal, and the others are proposed.
func TestGivenUpWritesAreNotProposed(t *testing.T) {
	gone, give := context.WithCancel(context.Background())
	var writes []*Proposal
	for i := range 6 {
		pr := proposal(0, func(error) {})
		if pr.Caller = context.Background(); i%2 == 1 {
			pr.Caller = gone
		}
		writes = append(writes, pr)
	}
	m, durable := waits(t, writes...)
	give()
	round := m.Handle([]Mail{durable}, 1001)
	require.Equal(t, 3, commandsIn(t, round))
	require.Len(t, round.Reply, 3)
	for _, r := range round.Reply {
		require.ErrorIs(t, r.Err, context.Canceled)
	}
	require.Zero(t, m.peers.find(1).proposals.bytes)
}

// If an entry is in progress for longer than a write may wait, the next writes wait in the queue, where they
// can still be rejected, and not in the log. They continue as soon as the entry is applied.
func TestCongestedRegionProposesNothing(t *testing.T) {
	m, durable := waits(t)
	late := 1001 + m.cfg.WriteWait
	committed := m.Handle([]Mail{durable}, 1001)
	require.Len(t, committed.Apply, 1)
	require.Empty(t, m.Handle([]Mail{Propose{proposal(0, func(error) {})}}, late).Write)
	at := committed.Apply[0].Entries[0]
	applied := apply.Applied{RegionID: 1, PeerID: 2, Results: apply.Results{
		Applied: logstore.EntryID{Index: at.Index, Term: at.Term},
	}}
	require.Equal(t, 1, commandsIn(t, m.Handle([]Mail{applied}, late)))
}

// Writes do not wait longer than the limit, even if the region proposes no entries. Those that found a full
// queue wait for a tenth of a second.
func TestWritesWaitForALimitedTime(t *testing.T) {
	patient, crowded := proposal(0, func(error) {}), proposal(0, func(error) {})
	crowded.Crowded = true
	m, durable := waits(t, patient, crowded)
	require.Empty(t, m.Handle([]Mail{Tick{}}, 1000+crowdedWait).Reply)
	round := m.Handle([]Mail{Tick{}}, 1001+crowdedWait)
	require.Len(t, round.Reply, 1)
	require.IsType(t, &region.ServerIsBusyError{}, round.Reply[0].Err)
	require.ErrorContains(t, round.Reply[0].Err, "waited for 100ms")

	round = m.Handle([]Mail{Tick{}}, 1001+Instant(time.Second))
	require.Len(t, round.Reply, 1)
	require.ErrorContains(t, round.Reply[0].Err, "waited for 1s")
	require.Empty(t, m.Handle([]Mail{durable}, 1002+Instant(time.Second)).Write, "nothing is left to propose")
}
