package view

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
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

// lastAnswerKnown is how exactly a region's report dates the last answer of a replica.
const lastAnswerKnown = 2 * time.Second

// unheardReplicas counts for each store that counts as running the replicas that do not answer their leaders.
type unheardReplicas map[uint64]unheard

// unheard counts the replicas of a store that has long continued to report, and of one that has not.
type unheard struct{ cutOff, stopped int }

func (u unheardReplicas) add(q *Requirements, r *cluster.Region) {
	for _, d := range r.Down {
		id := d.Peer.GetStoreId()
		if !q.alive(id) || q.leaderless(r) {
			continue
		}
		s, answered, n := q.store(id), r.Reported.Add(-time.Duration(d.Seconds)*time.Second), u[id]
		if min(s.Heard.Sub(answered), s.Heard.Sub(s.Started)) > cutOffAfter {
			n.cutOff++
		} else if s.Heard.Sub(answered) < lastAnswerKnown {
			n.stopped++
		}
		u[id] = n
	}
}

// unreachableStores adds findings about stores that count as running, although their replicas do not answer.
// Leaders notice a dead store within seconds, and the scheduler only after cluster.DisconnectedAfter. In
// between, regions would be under-replicated without any cause.
func (e *examination) unreachableStores(v View, q *Requirements, unheard unheardReplicas) {
	var cut, stopped []*cluster.Store
	for _, id := range slices.Sorted(maps.Keys(unheard)) {
		if n := unheard[id]; 2*n.cutOff > Cluster(v, func(c *cluster.Cluster) int { return c.Tally(id).Regions }) {
			cut = append(cut, q.store(id))
		} else if n.stopped > 0 && e.UnderReplicated > 0 {
			stopped = append(stopped, q.store(id))
		}
	}
	if list := storeList(idsOf(cut)); len(cut) > 0 {
		e.findMissing(cut, time.Time{}, "shoal ctl region check down-peer",
			"check the network, the advertised address and the certificate of "+list,
			"%s %s cut off from the other stores", list, one(len(cut), "is", "are"))
	}
	if n := len(stopped); n > 0 {
		e.findMissing(stopped, time.Time{}, "shoal ctl store",
			fmt.Sprintf("start %s again if %s not run", storeList(idsOf(stopped)), one(n, "it does", "they do")),
			"%s %s not answer the other stores", withAddresses(stopped), one(n, "does", "do"))
	}
}

func idsOf(stores []*cluster.Store) map[uint64]bool {
	ids := make(map[uint64]bool)
	for _, s := range stores {
		ids[s.ID()] = true
	}
	return ids
}
