package history

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/proto/usage"
)

// currentFor is the time for which a store's latest report counts as current.
const currentFor = 20 * time.Second

// current yields the current reports that have an activity. It holds the lock meanwhile.
func (h *History) current(now time.Time) iter.Seq[Report] {
	return func(yield func(Report) bool) {
		h.mu.Lock()
		defer h.mu.Unlock()
		for _, r := range h.latest {
			if r.Activity != nil && now.Sub(r.At) <= currentFor && !yield(r) {
				return
			}
		}
	}
}

// Clients returns the at most n busiest clients of all stores' latest heartbeats, the busiest first.
func (h *History) Clients(now time.Time, n int) []registration.ClientRate {
	sums := make(map[usage.Client]registration.ClientRate)
	for r := range h.current(now) {
		for _, c := range r.Activity.Clients {
			c.Add(sums[c.Client].Rates)
			sums[c.Client] = c
		}
	}
	list := slices.SortedFunc(maps.Values(sums), func(a, b registration.ClientRate) int {
		return cmp.Or(cmp.Compare(b.Processors, a.Processors), cmp.Compare(a.Certificate, b.Certificate),
			cmp.Compare(a.Address, b.Address), cmp.Compare(a.Keyspace, b.Keyspace))
	})
	return list[:min(len(list), n)]
}

// Prefixes returns the busiest prefixes of all stores' latest heartbeats, the busiest first.
func (h *History) Prefixes(now time.Time) []registration.PrefixRate {
	var all []registration.PrefixRate
	for r := range h.current(now) {
		all = append(all, r.Activity.Prefixes...)
	}
	return registration.BusiestPrefixes(all)
}

// Resources is what a store uses of its machine.
type Resources struct {
	// CPU is in processors, like the metric of the charts; nil if it is unknown.
	CPU *float64
	// Disk is registration.Activity.Disk.
	Disk uint64
}

// Resources returns those in the stores' latest heartbeats, by store.
func (h *History) Resources(now time.Time) map[uint64]Resources {
	all := make(map[uint64]Resources)
	for r := range h.current(now) {
		all[r.Store] = Resources{r.cpu, r.Activity.Disk}
	}
	return all
}
