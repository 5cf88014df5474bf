package machine

import (
	"fmt"
	"testing"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
)

// mesh connects the RaftMachines of three stores. Messages arrive at once, and everything is immediately
// durable and applied.
type mesh struct {
	machines [3]*RaftMachine
	inboxes  [3][]Mail
	now      Instant
	answered int
}

func newMesh(b *testing.B, regions int) *mesh {
	g := &mesh{now: 1}
	at := logstore.EntryID{Index: logstore.InitIndex, Term: logstore.InitTerm}
	for i := range g.machines {
		store := uint64(i + 1)
		var found []Restored
		for id := uint64(1); id <= uint64(regions); id++ {
			r := &metapb.Region{Id: id, RegionEpoch: &metapb.RegionEpoch{Version: 1, ConfVer: 1}}
			for s := uint64(1); s <= 3; s++ {
				r.Peers = append(r.Peers, &metapb.Peer{Id: 10*id + s, StoreId: s})
			}
			found = append(found, Restored{
				Region: r, PeerID: 10*id + store, Apply: apply.State(at, at),
				Raft: InitialState(nil),
			})
		}
		var err error
		g.machines[i], err = NewRaftMachine(testConfig(store), found)
		require.NoError(b, err)
	}
	for range 1000 {
		for i := range g.inboxes {
			g.inboxes[i] = append(g.inboxes[i], Tick{})
		}
		g.settle()
	}
	return g
}

// settle delivers mail until there is none.
func (g *mesh) settle() {
	for moved := true; moved; {
		moved = false
		for i, m := range g.machines {
			if mail := g.inboxes[i]; len(mail) > 0 {
				g.inboxes[i] = nil
				g.now++
				round := m.Handle(mail, g.now)
				g.carryOut(i, &round)
				moved = true
			}
		}
	}
}

func (g *mesh) carryOut(i int, round *Effects) {
	g.send(round.Send)
	for _, w := range round.Write {
		g.send(w.After)
		g.inboxes[i] = append(g.inboxes[i], Persisted{w.RegionID, w.PeerID, w.Number})
	}
	for _, a := range round.Apply {
		last := a.Entries[len(a.Entries)-1]
		for _, w := range a.Waiting {
			g.answered += len(w.Done)
		}
		g.inboxes[i] = append(g.inboxes[i],
			apply.Applied{
				RegionID: a.RegionID, PeerID: a.PeerID,
				Results: apply.Results{Applied: logstore.EntryID{Index: last.Index, Term: last.Term}},
			})
	}
}

func (g *mesh) send(msgs []*raft_serverpb.RaftMessage) {
	for _, m := range msgs {
		to := m.ToPeer.StoreId - 1
		g.inboxes[to] = append(g.inboxes[to], Step{m})
	}
}

func (g *mesh) leader(b *testing.B, id uint64) int {
	for i, m := range g.machines {
		if m.peers.find(id).isLeader() {
			return i
		}
	}
	b.Fatalf("region %d has no leader", id)
	return 0
}

// BenchmarkWrites measures the CPU and memory of a write on three stores' RaftMachines, with 170 concurrent
// writes to 1 or 48 regions.
func BenchmarkWrites(b *testing.B) {
	for _, regions := range []int{1, 48} {
		b.Run(fmt.Sprintf("regions=%d", regions), func(b *testing.B) {
			g := newMesh(b, regions)
			const together = 170
			b.ReportAllocs()
			b.ResetTimer()
			for n := 0; n < b.N; n += together {
				for k := range together {
					pr := proposal(0, func(error) {})
					pr.RegionID = 1 + uint64(k*7919+n)%uint64(regions)
					i := g.leader(b, pr.RegionID)
					g.inboxes[i] = append(g.inboxes[i], Propose{pr})
				}
				g.settle()
			}
			b.StopTimer()
			require.GreaterOrEqual(b, g.answered, b.N)
		})
	}
}

// BenchmarkWritesToManyRegions measures the same on one store, with 256 concurrent writes to 1,000 regions.
// Hardly any two of them are for the same region.
func BenchmarkWritesToManyRegions(b *testing.B) {
	for _, regions := range []int{1, 1000} {
		b.Run(fmt.Sprintf("regions=%d", regions), func(b *testing.B) {
			m, now := manyRegions(b, regions), Instant(1000)
			const together = 256
			b.ReportAllocs()
			b.ResetTimer()
			for n := 0; n < b.N; n += together {
				ids := make([]uint64, together)
				for k := range ids {
					ids[k] = 1 + uint64(k+n)*7919%uint64(regions)
				}
				now += 10_000_000
				for mail := writeTo(ids...); len(mail) > 0; {
					round := m.Handle(m.routed(mail...), now)
					mail = completions(mail[:0], &round)
					m.Recycle(&round)
				}
			}
		})
	}
}
