package view

import (
	"cmp"
	"fmt"
	"time"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/machine"
)

// This file has the findings about stores that may run, but do not reach their partners.

// refusedStores adds a finding if stores of another cluster ask for a leader, and reports whether any do.
func (e *examination) refusedStores(v View) bool {
	var refused []machine.RefusedStore
	at := v.Now()
	v.Read(func(m *machine.Term) { refused = m.RefusedStores(at) })
	if len(refused) == 0 {
		return false
	}
	other, stores, from := refused[0].ClusterID, make(map[uint64]bool), ""
	for _, s := range refused {
		if s.ClusterID == other {
			stores[s.StoreID], from = true, cmp.Or(from, s.StatusAddress)
		}
	}
	level := api.Risk
	if !v.Bootstrapped() {
		level = api.Unavailable
	}
	do := fmt.Sprintf("if the schedulers have lost their data, start no empty store: stop all schedulers, move their new "+
		"data directories aside, and run `shoal scheduler recover --from %s`. Otherwise correct --pd of %s",
		cmp.Or(from, "STORE-DATA-DIR/CLUSTER"), storeList(stores))
	e.find(level, time.Time{}, "shoal scheduler recover --help", do, "%s of another cluster (%d) %s refused",
		storeList(stores), other, one(len(stores), "is", "are"))
	return true
}

// noStoreReports adds the finding for a cluster whose stores are all silent. They may still serve clients.
func (e *examination) noStoreReports(all []*cluster.Store) {
	var since time.Time
	for _, s := range all {
		if s.LastSign().After(since) {
			since = s.LastSign()
		}
	}
	e.find(api.Unavailable, since, "shoal ctl store",
		"start the stores; if they run, their logs show why they do not reach the leading scheduler", "no store reports")
}

// cutOffAfter is how long a store must have reported to the scheduler without answering a region's leader. A
// store that has just died or just started is not cut off.
const cutOffAfter = 10 * time.Second

// unheardReplicas counts for each running store the replicas that do not answer their leaders.
type unheardReplicas map[uint64]int

func (u unheardReplicas) add(q *Requirements, r *cluster.Region) {
	for _, d := range r.Down {
		id := d.Peer.GetStoreId()
		if !q.alive(id) || q.leaderless(r) {
			continue
		}
		s, answered := q.store(id), r.Reported.Add(-time.Duration(d.Seconds)*time.Second)
		if min(s.Heard.Sub(answered), s.Heard.Sub(s.Started)) > cutOffAfter {
			u[id]++
		}
	}
}

// cutOffStores adds a finding about running stores of which most replicas do not answer their leaders.
func (e *examination) cutOffStores(v View, unheard unheardReplicas) {
	cut := make(map[uint64]bool)
	for id, n := range unheard { // order-free: each store is judged alone
		if 2*n > Cluster(v, func(c *cluster.Cluster) int { return c.Tally(id).Regions }) {
			cut[id] = true
		}
	}
	if len(cut) > 0 {
		e.find(api.Risk, time.Time{}, "shoal ctl region check down-peer",
			"check the network, the advertised address and the certificate of "+storeList(cut),
			"%s %s cut off from the other stores", storeList(cut), one(len(cut), "is", "are"))
	}
}
