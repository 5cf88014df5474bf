package machine

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/raft"
)

// threeStores is store 1, which leads region 1, and the StoreMachine of store 3.
type threeStores struct {
	*rig
	third *StoreMachine
}

func newThreeStores(t *testing.T) threeStores {
	g := newRig(t, threeRegion())
	g.lead()
	g.raft.peers.find(1).node.Raft.Prs[12].Committed = g.raft.peers.find(1).applied.Index
	g.raft.peers.find(1).node.Raft.Prs[13].Committed = g.raft.peers.find(1).applied.Index
	g.store.WatchStores(testConfig(1))
	third, err := NewStoreMachine(3, StoreState{Regions: []Restored{{Region: threeRegion(), PeerID: 13}}})
	require.NoError(t, err)
	cfg := testConfig(3)
	cfg.HibernateTicks = 10
	third.WatchStores(cfg)
	return threeStores{g, third}
}

// second runs the ticks of one second. own and other are the seconds of both stores' last contacts. It
// returns the peer to which the leader begins a transfer, if any.
func (n threeStores) second(now, own, other int) uint64 {
	const second = Instant(time.Second)
	for i := range Instant(10) {
		at := Instant(now)*second + i*second/10
		mail := []Mail{Tick{Contact: Instant(own) * second}}
		for _, msg := range n.third.Handle([]Mail{Tick{Contact: Instant(other) * second}}, at).Send {
			mail = append(mail, Step{msg})
		}
		for _, a := range n.store.Handle(mail, at).Mail {
			n.run(a.Mail)
		}
		n.tick()
		if to := n.raft.peers.find(1).node.Raft.LeadTransferee(); to != raft.None {
			return to
		}
	}
	return raft.None
}

func TestOnlyAStoreThatAloneIsCutOffFromTheSchedulersStepsDown(t *testing.T) {
	always := func(now int) int { return now }
	cut := func(from, until int) func(int) int {
		return func(now int) int {
			if now > from && now < until {
				return from
			}
			return now
		}
	}
	for name, c := range map[string]struct {
		own, other func(now int) int
		movesAt    int
	}{
		"cut off alone":                {cut(20, 100), always, 34},
		"only heartbeats":              {func(now int) int { return now / 10 * 10 }, always, 0},
		"all are cut off":              {cut(20, 100), cut(29, 100), 0},
		"the other one is back first":  {cut(20, 63), cut(20, 60), 0},
		"only the other one is back":   {cut(20, 100), cut(20, 60), 64},
		"the other has an early build": {cut(20, 100), func(int) int { return 0 }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			n, movedAt := newThreeStores(t), 0
			for now := 10; now < 100 && movedAt == 0; now++ {
				if to := n.second(now, c.own(now), c.other(now)); to != raft.None {
					require.EqualValues(t, 13, to)
					movedAt = now
				}
			}
			require.Equal(t, c.movesAt, movedAt)
		})
	}
}

func TestLeadersAvoidAStoreThatInstallsSnapshots(t *testing.T) {
	backlogged := func() threeStores {
		n := newThreeStores(t)
		n.third.reserved[9] = threeRegion()
		n.second(1, 1, 1)
		require.Empty(t, n.raft.stores.advice.backlogged, "one quick snapshot is no backlog")
		n.second(2, 2, 2)
		return n
	}
	n := backlogged()
	transfer := func() (err error) {
		op := TransferLeader{To: threeRegion().Peers[2]}
		n.run(Admin{&AdminRequest{RegionID: 1, Op: op, Done: func(e error) { err = e }}})
		return err
	}
	require.ErrorContains(t, transfer(), "installing snapshots")
	clear(n.third.reserved)
	n.second(3, 3, 3)
	require.NoError(t, transfer())

	for stall, successor := range map[raft.Stall]uint64{raft.StallNone: 12, raft.StallApply: 13} {
		n = backlogged()
		r := n.raft.peers.find(1).node.Raft
		r.Prs[12].Stall = stall
		r.Prs[12].Match--
		n.run(Leave{})
		require.Equal(t, successor, r.LeadTransferee(), "a store that stops takes the slow successor only without another")
	}
}
