// Package view (internal) reads the state of the leading scheduler, for its HTTP API, its dashboard and its
// metrics. A reader holds the leader's lock only while it copies. The copied values are immutable, so that
// long answers delay no heartbeat.
package view

import (
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/scheduler/schedule"
	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
	"github.com/shoal-kv/shoal/scheduler/schedule/placement"
)

// Leader is access to the state.
type Leader interface {
	// Read calls f with the state. f must not change it, and may keep only immutable values from it.
	Read(f func(*machine.Term))
	Now() machine.Now
	// Health returns the state of the cluster as of a moment ago.
	Health() api.Health
}

// View contains the reads that are needed in several places.
type View struct{ Leader }

// Cluster returns what f reads from the cluster.
func Cluster[T any](l Leader, f func(*cluster.Cluster) T) (res T) {
	l.Read(func(m *machine.Term) { res = f(m.Cluster) })
	return res
}

// Schedule returns what f reads from the coordinator.
func Schedule[T any](l Leader, f func(*schedule.Coordinator) T) (res T) {
	l.Read(func(m *machine.Term) { res = f(m.Schedule) })
	return res
}

// Bootstrapped reports whether the cluster has its first store and region.
func (v View) Bootstrapped() bool {
	return Cluster(v, func(c *cluster.Cluster) bool { return c.Meta() != nil })
}

// Stores returns all stores by id.
func (v View) Stores() []*cluster.Store { return Cluster(v, (*cluster.Cluster).Stores) }

// StoresByID returns a function that finds a store; nil for an unknown one.
func (v View) StoresByID() func(uint64) *cluster.Store {
	stores := make(map[uint64]*cluster.Store)
	for _, s := range v.Stores() {
		stores[s.ID()] = s
	}
	return func(id uint64) *cluster.Store { return stores[id] }
}

// Config returns the current scheduling configuration.
func (v View) Config() schedule.Config { return Schedule(v, (*schedule.Coordinator).Config) }

// Rules returns all placement rules, including the default one.
func (v View) Rules() *placement.Set { return Schedule(v, (*schedule.Coordinator).Rules) }

// Balancers returns the running balancers.
func (v View) Balancers() []schedule.BalancerState {
	return Schedule(v, (*schedule.Coordinator).Balancers)
}

// Operator returns a region's operator in flight, or the last ended one.
func (v View) Operator(region uint64) (rec operator.Record, ok bool) {
	v.Read(func(m *machine.Term) { rec, ok = m.Schedule.Operators().Last(region) })
	return rec, ok
}

// Progress returns the progress of the stores that are being drained.
func (v View) Progress() (list []machine.Progress) {
	now := v.Now().Now
	v.Read(func(m *machine.Term) { list = m.Progress(now) })
	return list
}

// page is the number of regions that are read at a time, before other requests can use the state.
const page = 4096

// Scan returns at most limit regions from start to end in key order.
func (v View) Scan(start, end []byte, limit int) []*cluster.Region {
	return Cluster(v, func(c *cluster.Cluster) []*cluster.Region { return c.Scan(start, end, limit) })
}

// Regions visits the regions from start to end in key order. It reads them in pages, so that heartbeats can
// be processed in between: the state of each region is from some time during the visit.
func (v View) Regions(start, end []byte, visit func(*cluster.Region)) {
	for {
		found := v.Scan(start, end, page)
		for _, r := range found {
			visit(r)
		}
		if len(found) < page {
			return
		}
		if start = found[len(found)-1].Meta.EndKey; len(start) == 0 {
			return
		}
	}
}

// Keyspaces returns the keyspaces for which match returns true, with their usage. match may be nil.
func (v View) Keyspaces(match func(api.Keyspace) bool) (list []api.Keyspace) {
	var all []api.Keyspace
	v.Read(func(m *machine.Term) { all = m.Keyspaces() })
	at := v.Now()
	for _, k := range all {
		if match != nil && !match(k) {
			continue
		}
		v.Read(func(m *machine.Term) {
			if k.Usage = m.KeyspaceUsage(k.ID); k.State == api.KeyspaceArchived {
				k.WaitsFor, k.NotErasedOn = m.DeletionWaitsFor(k.ID, at), m.StoresWithoutErasure()
			}
		})
		list = append(list, k)
	}
	return list
}
