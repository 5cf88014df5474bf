package schedule

import (
	"fmt"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/schedule/placement"
)

// maxDrainChecks is the number of a store's regions that are checked for each set of rules. If one of them
// can never leave, this is because of the rules and the stores, so the others cannot leave either.
const maxDrainChecks = 64

// drain explains the state of a store that is being drained. It checks the regions itself and does not wait
// for the patrol, so that an administrator learns at once that a drain cannot end.
func (c *Coordinator) drain(s *cluster.Store, now time.Time) api.Drain {
	t := c.cl.Tally(s.ID())
	d := api.Drain{Store: s.ID(), Regions: t.Regions, Leaders: t.Leaders}
	if list := c.standstill(now); len(list) > 0 {
		d.Stays, d.Do = list[0].Text, list[0].Do
		return d
	}
	checked := make(map[*placement.Rule]int)
	region, ends := uint64(0), false
	for _, r := range c.cl.RegionsOn(s.ID(), cluster.Leads, cluster.Follows, cluster.Learns) {
		rules := c.rules.For(r.Meta.StartKey)
		if checked[rules[0]]++; checked[rules[0]] > maxDrainChecks || c.ctl.Has(r.ID()) {
			continue
		}
		k := &ruleCheck{Coordinator: c, r: r, now: now, explainOnly: true}
		k.fit = placement.FitRegion(c.store, r, rules, k.usable)
		why, passes := k.stays()
		if why == "" || region != 0 && (passes && !ends || passes == ends && r.ID() > region) {
			continue // what never ends is shown first, and of that the first region
		}
		region, ends = r.ID(), passes
		d.Stays, d.Do = fmt.Sprintf("Region %d cannot leave it: %s", region, why), remedy(why)
	}
	if region != 0 && !ends {
		if d.Do != "" {
			d.Do += "; or "
		}
		d.Do += fmt.Sprintf("have fewer replicas there (`shoal ctl placement show` has the rules), or keep "+
			"the store: `shoal ctl store cancel-delete %d`", s.ID())
	}
	return d
}

// drainFinding describes the state of a drain.
func drainFinding(d api.Drain) api.Finding {
	f := api.Finding{Level: api.Note, Do: d.Do, Text: fmt.Sprintf("Store %d is being drained: %s left, it leads %d", d.Store,
		plural(d.Regions, "region"), d.Leaders)}
	if d.Stays != "" {
		f.Level = api.Waits
		f.Text += ". " + d.Stays
	}
	return f
}

// stays returns the reason why the region cannot leave a store that is being drained; empty if it can. passes
// is true if the reason is temporary, for instance a store's limit, and needs no intervention.
func (k *ruleCheck) stays() (why string, passes bool) {
	if !k.cfg.EnableReplaceOfflineReplica {
		return "enable-replace-offline-replica is false", false
	}
	if len(k.quorumFinding()) > 0 {
		return fmt.Sprintf("it has lost its majority (`shoal ctl explain region %d`)", k.r.ID()), false
	}
	rf := k.lacks()
	if rf == nil {
		return "", false
	}
	victim, _ := k.victim()
	if to, reason, _ := k.replacement(rf, victim); to == nil {
		others := k.others(rf, victim)
		return nowhere(rf, reason), slices.ContainsFunc(k.cl.Stores(), func(s *cluster.Store) bool {
			return k.r.OnStore(s.ID()) == nil &&
				slices.Contains([]Filter{Busy, Snapshots, PendingPeers, AddLimit}, k.unfit(rf, s, others))
		})
	}
	why, _ = k.fillWaits(rf, victim)
	return why, k.cfg.ReplicaScheduleLimit > 0
}
