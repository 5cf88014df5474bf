package node

import (
	"context"
	"slices"

	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/proto/recovery"
)

// recoverer implements status.Recovery: it serves the tool that recovers a cluster.
type recoverer struct{ n *Node }

// Replicas implements status.Recovery.
func (r recoverer) Replicas() []recovery.Replica {
	all := []recovery.Replica{}
	damaged := make(map[uint64]bool)
	r.n.store.Views(func(_ uint64, v *machine.RegionView) bool {
		if v.Damaged {
			damaged[v.Region.Id] = true
		}
		if v.Initialized {
			all = append(all, recovery.Replica{
				Store: r.n.identity.StoreId, Peer: v.PeerID, Region: v.Region, LastTerm: v.Log.LastTerm, LastIndex: v.Log.Last,
				Committed: v.Log.Committed, Applied: v.Log.Applied, Leads: v.IsLeader,
			})
		}
		return true
	})
	slices.SortFunc(all, func(a, b recovery.Replica) int { return int(a.Region.Id) - int(b.Region.Id) })
	for i := range all {
		if damaged[all[i].Region.Id] {
			r.addDamage(&all[i])
		}
	}
	return all
}

// addDamage records what a damaged replica lacks, as far as its worker answers.
func (r recoverer) addDamage(to *recovery.Replica) {
	to.Damaged = "the region's worker does not say how"
	if report := r.n.inspect(to.Region.Id); report != nil {
		to.Damaged, to.LacksLoad = report.Damaged, report.Stuck
	}
}

// Recover implements status.Recovery. An order whose outcome does not arrive in time may still be executed.
// It can safely be repeated.
func (r recoverer) Recover(ctx context.Context, orders []recovery.Order) []recovery.Outcome {
	outcomes := make([]recovery.Outcome, 0, len(orders))
	for _, o := range orders {
		answer := make(chan error, 1)
		r.n.store.Recover(&apply.RecoverRequest{
			RegionID: o.Region, PeerID: o.Peer, Seen: o.Seen, Next: o.Next, GiveUp: o.GiveUpLoads,
			Done: func(err error) { answer <- err },
		})
		var err error
		select {
		case err = <-answer:
		case <-ctx.Done():
			err = ctx.Err()
		}
		outcome := recovery.Outcome{Region: o.Region}
		if err != nil {
			outcome.Error = err.Error()
		}
		outcomes = append(outcomes, outcome)
	}
	return outcomes
}
