package view

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/scheduler/schedule"
)

// StoresOf returns the stores that an administrator has chosen for a balancer. With EvictLeader they lead no
// region, and with GrantLeader all that they can.
func StoresOf(m *machine.Term, balancer string) []uint64 {
	for _, s := range m.Schedule.Balancers() {
		if s.Name == balancer {
			return s.Stores
		}
	}
	return nil
}

// settings adds findings about temporary settings, which an administrator may have forgotten.
func (e *examination) settings(v View) {
	if stores := v.present(api.EvictLeader); len(stores) > 0 {
		e.find(api.Waits, time.Time{}, "shoal ctl store",
			"let "+storeList(stores)+" lead again: `shoal ctl store resume STORE`", "%s %s drained and %s nothing",
			storeList(stores), one(len(stores), "is", "are"), one(len(stores), "leads", "lead"))
	}
	if stores := v.present(api.GrantLeader); len(stores) > 0 {
		const next = "shoal ctl balancer remove grant-leader"
		e.find(api.Waits, time.Time{}, "shoal ctl store", "spread the leaders again: `"+next+"`",
			"%s %s all regions that %s can", storeList(stores), one(len(stores), "leads", "lead"),
			one(len(stores), "it", "they"))
	}
	e.removed(v)
	e.pauses(v)
	e.pausedMerges(v)
	e.limits(v.Config())
	e.repairs(v.Config().Repair)
	e.downTime(v)
	if v.Config().HaltScheduling {
		const next = "shoal ctl config set halt-scheduling false"
		e.find(api.Waits, time.Time{}, next, "go on with scheduling: `"+next+"`", "scheduling is halted")
	}
}

// present returns the stores of StoresOf that are still in the cluster.
func (v View) present(balancer string) map[uint64]bool {
	stores := make(map[uint64]bool)
	v.Read(func(m *machine.Term) {
		for _, id := range StoresOf(m, balancer) {
			if s := m.Cluster.Store(id); s != nil && s.Meta.State != metapb.StoreState_Tombstone {
				stores[id] = true
			}
		}
	})
	return stores
}

// removed adds a finding about the default balancers that do not run.
func (e *examination) removed(v View) {
	names := api.DefaultBalancers()
	for _, s := range v.Balancers() {
		names = slices.DeleteFunc(names, func(name string) bool { return name == s.Name })
	}
	if n := len(names); n > 0 {
		next := "shoal ctl balancer add " + names[0]
		e.find(api.Waits, time.Time{}, next, "start what was removed: `"+next+"`", "%s %s removed",
			strings.Join(names, ", "), one(n, "is", "are"))
	}
}

func (e *examination) pauses(v View) {
	now := v.Now().Now
	var names []string
	end := now
	for _, s := range v.Balancers() {
		if !s.Paused.After(now) {
			continue
		}
		if names = append(names, s.Name); s.Paused.After(end) {
			end = s.Paused
		}
	}
	if n := len(names); n > 0 {
		what := names[0]
		if n > 1 {
			what = fmt.Sprintf("%d balancers", n)
		}
		e.find(api.Waits, time.Time{}, "shoal ctl balancer", "let them go on: `shoal ctl balancer resume all`", "%s %s paused",
			what, one(n, "is", "are"))
		e.findings[len(e.findings)-1].Until = end
	}
}

func (e *examination) pausedMerges(v View) {
	var end time.Time
	v.Read(func(m *machine.Term) { end = m.Schedule.MergesPausedUntil() })
	if end.After(v.Now().Now) {
		e.find(api.Waits, time.Time{}, "shoal ctl health",
			`wait for the end of the bulk load, or post {"delay": 0} to `+api.Prefix+"/checker/merge", "merges are paused")
		e.findings[len(e.findings)-1].Until = end
	}
}

// repairs adds a finding about repairs that are switched off: the replicas of a lost store would not be
// replaced.
func (e *examination) repairs(cfg schedule.Repair) {
	var names []string
	for name, on := range map[string]bool{ // order-free: sorted below
		"enable-make-up-replica": cfg.EnableMakeUpReplica, "enable-remove-down-replica": cfg.EnableRemoveDownReplica,
		"enable-replace-offline-replica": cfg.EnableReplaceOfflineReplica,
		"enable-remove-extra-replica":    cfg.EnableRemoveExtraReplica,
		"enable-location-replacement":    cfg.EnableLocationReplacement,
	} {
		if !on {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	if n := len(names); n > 0 {
		next := "shoal ctl config set " + names[0] + " true"
		e.find(api.Waits, time.Time{}, next, "let the scheduler repair regions again: `"+next+"`", "%s %s off",
			strings.Join(names, ", "), one(n, "is", "are"))
	}
}

// downTime adds a finding if max-store-down-time is shorter than the time between a store's heartbeats. Such
// a store is Down most of the time, and then gets neither replicas nor leaders. The setting cannot be
// refused, because it works for stores that report more often.
func (e *examination) downTime(v View) {
	now, stores := v.Now().Now, make(map[uint64]bool)
	for _, s := range v.Stores() {
		if s.State(now) == cluster.Down && !s.Heard.IsZero() && !s.Silent(now) {
			stores[s.ID()] = true
		}
	}
	if n := len(stores); n > 0 {
		const next = "shoal ctl config set max-store-down-time 30m"
		e.find(api.Waits, time.Time{}, next, "wait longer for stores: `"+next+"`",
			"%s %s as down between heartbeats, because max-store-down-time is %v", storeList(stores),
			one(n, "counts", "count"), time.Duration(v.Config().MaxStoreDownTime))
	}
}

func (e *examination) limits(cfg schedule.Config) {
	var names []string
	usual := ConfigItems(schedule.DefaultConfig())
	for name, value := range ConfigItems(cfg) { // order-free: sorted below
		if strings.HasSuffix(name, "-schedule-limit") && value == 0.0 && usual[name] != 0.0 {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	if n := len(names); n > 0 {
		next := fmt.Sprintf("shoal ctl config set %s %v", names[0], usual[names[0]])
		e.find(api.Waits, time.Time{}, next, "allow such changes again: `"+next+"`", "%s %s 0", strings.Join(names, ", "),
			one(n, "is", "are"))
	}
}
