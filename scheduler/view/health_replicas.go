package view

import (
	"fmt"
	"time"

	"github.com/shoal-kv/shoal/proto/consistency"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/machine"
)

// differing are the replicas with one kind of outcome.
type differing struct {
	n      int
	region uint64
	stores map[uint64]bool
	since  time.Time
}

func (d *differing) add(store uint64, one *consistency.Difference, at machine.Now) {
	if d.n == 0 {
		d.stores = make(map[uint64]bool)
	}
	if since := at.Now.Add(one.Found.Sub(at.Wall)); d.n == 0 || since.Before(d.since) {
		d.region, d.since = one.RegionID, since
	}
	d.n++
	d.stores[store] = true
}

// differences adds findings about replicas that differ from others of their region, or did so within the last
// day.
func (e *examination) differences(stores []*cluster.Store, at machine.Now) {
	const next = "shoal ctl consistency-check --history"
	var found, unrepaired, undecided, rebuilding, rebuilt, overwritten differing
	for _, s := range stores {
		for i := range s.Self.Differences {
			switch d := &s.Self.Differences[i]; d.Outcome {
			case consistency.Found:
				found.add(s.ID(), d, at)
			case consistency.Overwritten:
				overwritten.add(s.ID(), d, at)
			case consistency.Unrepaired:
				unrepaired.add(s.ID(), d, at)
			case consistency.NoMajority:
				undecided.add(s.ID(), d, at)
			case consistency.Rebuilding, consistency.Interrupted:
				rebuilding.add(s.ID(), d, at)
			case consistency.Rebuilt:
				rebuilt.add(s.ID(), d, at)
			}
		}
	}
	if d := undecided; d.n > 0 {
		e.find(api.Risk, d.since, next, fmt.Sprintf("decide which store has the right data of region %d, and make it the leader: "+
			"`shoal ctl operator add transfer-leader %d STORE`; then remove the other replicas one by one, which are replaced by "+
			"copies: `shoal ctl operator add remove-peer %d STORE`", d.region, d.region, d.region),
			"%s from the others, and no majority shows which one is right", replicas(d.n, "differs", "differ"))
	}
	if d := unrepaired; d.n > 0 {
		e.find(api.Risk, d.since, next, fmt.Sprintf("`shoal ctl consistency-check %d --repair` rebuilds the one that is wrong; "+
			"with raftstore.consistency-auto-repair, stores do so by themselves", d.region),
			"%s from the leader's and %s not repaired", replicas(d.n, "differs", "differ"), one(d.n, "is", "are"))
	}
	if d := found; d.n > 0 {
		e.find(api.Risk, d.since, next, fmt.Sprintf("start the stores of region %d that are down, because the comparison needs "+
			"all replicas; keep the data of %s, which may be the right one", d.region, storeList(d.stores)),
			"%s from the leader's, and it is not decided which one is right", replicas(d.n, "differs", "differ"))
	}
	if d := overwritten; d.n > 0 {
		e.find(api.Risk, d.since, next, fmt.Sprintf("compare the keys of region %d with a backup", d.region),
			"%s from the leader's and %s overwritten before it was decided which one was right",
			replicas(d.n, "differed", "differed"), one(d.n, "was", "were"))
	}
	if d := rebuilding; d.n > 0 {
		e.find(api.Waits, d.since, next, "", "%s from a majority and %s being rebuilt", replicas(d.n, "differs", "differ"),
			one(d.n, "is", "are"))
	}
	if d := rebuilt; d.n > 0 {
		e.find(api.Waits, d.since, next, "look at the disk and the memory of "+storeList(d.stores)+", because more damage usually follows",
			"%s from a majority and %s rebuilt", replicas(d.n, "differed", "differed"), one(d.n, "was", "were"))
	}
}

// replicas returns the subject and the verb of a finding.
func replicas(n int, singular, plural string) string {
	return count(n, "replica") + " " + one(n, singular, plural)
}
