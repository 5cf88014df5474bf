package view

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
)

const (
	// nearlyFull is the part of its quota, in percent, from which a keyspace is reported.
	nearlyFull = 80
	// slowDeletion is the duration from which the deletion of a keyspace is reported.
	slowDeletion = 5 * time.Minute
)

// keyspaces adds findings about keyspaces at or near their limits, and about deletions that do not end. A
// full keyspace is no risk for the cluster: its quota protects the cluster.
func (e *examination) keyspaces(v View) {
	var full, filling, fragmented []string
	stuck := false
	watched := func(k api.Keyspace) bool {
		return k.Limits.Space > 0 || k.Fragmented || k.State == api.KeyspaceArchived
	}
	for _, k := range v.Keyspaces(watched) {
		switch {
		case k.Full:
			full = append(full, k.Name)
		case k.Limits.Space > 0 && k.Usage.Percent(k.Limits.Space) >= nearlyFull:
			filling = append(filling, k.Name)
		case k.WaitsFor != "" && !stuck && v.Now().Wall.Sub(time.Unix(k.StateChangedAt, 0)) > slowDeletion:
			stuck = true
			e.find(api.Waits, time.Time{}, "shoal ctl keyspace show "+k.Name, k.WaitsFor,
				"the deletion of keyspace %s is not finished", k.Name)
		}
		if k.Fragmented {
			fragmented = append(fragmented, k.Name)
		}
	}
	const room = "delete keys, or raise the quota: `shoal ctl keyspace limit %s --space SIZE`"
	e.findKeyspaces(full, "is full and refuses writes", "are full and refuse writes", room)
	e.findKeyspaces(filling, "is nearly full", "are nearly full", room)
	e.findKeyspaces(fragmented, "has too many regions", "have too many regions",
		"the programs of %s cannot split regions until the scheduler has merged small ones")
}

// findKeyspaces adds a finding if there are names. do is a format for the first one.
func (e *examination) findKeyspaces(names []string, singular, plural, do string) {
	n := len(names)
	if n == 0 {
		return
	}
	if n > maxListed {
		names = append(names[:maxListed], "…")
	}
	e.find(api.Waits, time.Time{}, "shoal ctl keyspace list", fmt.Sprintf(do, names[0]), "%s %s %s",
		one(n, "keyspace", "keyspaces"), strings.Join(names, ", "), one(n, singular, plural))
}

// manyRefusals is the number of refusals in a second from which a store's rate limits noticeably delay a
// keyspace. It is low, because a lone client backs off after each refusal.
const manyRefusals = 2

// throttledKeyspaces names the keyspace with most refusals in each store.
func (e *examination) throttledKeyspaces(stores []*cluster.Store, now time.Time) {
	var names []string
	for _, s := range stores {
		if r := s.Self.Load.Throttled; r.PerSecond >= manyRefusals && !s.Silent(now) {
			names = append(names, r.Keyspace)
		}
	}
	slices.Sort(names)
	e.findKeyspaces(slices.Compact(names), "is slowed by its rate limits", "are slowed by their rate limits",
		"let its programs send less, or raise the rate, as in `shoal ctl keyspace limit %s --requests NUMBER`")
}
