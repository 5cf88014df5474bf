package sim

import (
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	plans "github.com/shoal-kv/shoal/proto/recovery"
)

// recoverRegions works like `shoal ctl recover`, without the stores that are down, until a plan is empty.
// Orders may be rejected; then the next plan has them again.
func (s *script) recoverRegions([]string) error {
	last := errors.New("no order was answered")
	for range 60 {
		plan := plans.Make(nil, s.survivors(), nil)
		if len(plan.Regions) == 0 {
			return nil
		}
		for _, r := range plan.Regions {
			s.c.storeWith(r.Store).st.Recover(&apply.RecoverRequest{
				RegionID: r.Region, PeerID: r.Peer, Seen: r.Seen, Next: r.Next, GiveUp: r.GiveUpLoads,
				Done: func(err error) { last = err },
			})
		}
		if err := s.pass([]string{time.Second.String()}); err != nil {
			return err
		}
	}
	return errors.Annotate(last, "regions are not recovered")
}

// survivors returns the replicas of the stores that are up.
func (s *script) survivors() (all []plans.Replica) {
	for _, st := range s.c.stores {
		if !st.p.Up() {
			continue
		}
		st.st.Views(func(_ uint64, v *machine.RegionView) bool {
			if v.Initialized {
				one := plans.Replica{
					Store: st.id, Peer: v.PeerID, Region: v.Region, LastTerm: v.Log.LastTerm, LastIndex: v.Log.Last,
					Committed: v.Log.Committed, Applied: v.Log.Applied, Leads: v.IsLeader,
				}
				if v.Damaged {
					one.Damaged = "the data is damaged"
				}
				all = append(all, one)
			}
			return true
		})
	}
	return all
}
