package schedsim

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/cluster"
)

// Demand is the requests per second for one key. Unlike a Region's Load, it follows splits and merges.
type Demand struct {
	Key        []byte
	Gets, Puts uint64
}

// noise is the greatest error of a reported demand. Real stores estimate from samples.
const noise = 0.15

// SetDemand replaces the clients' requests. The list must be in the order of its keys.
func (c *Cluster) SetDemand(list []Demand) { c.demand = list }

// demandOf returns the requests for a region.
func (c *Cluster) demandOf(r *Region) []Demand {
	find := func(key []byte) int {
		at, _ := slices.BinarySearchFunc(c.demand, key, func(d Demand, key []byte) int { return bytes.Compare(d.Key, key) })
		return at
	}
	if len(r.Meta.EndKey) == 0 {
		return c.demand[find(r.Meta.StartKey):]
	}
	return c.demand[find(r.Meta.StartKey):find(r.Meta.EndKey)]
}

// demanded returns the regions that get requests.
func (c *Cluster) demanded() (list []*Region) {
	for _, d := range c.demand {
		if len(list) > 0 && region.Contains(list[len(list)-1].Meta, d.Key) {
			continue
		}
		if known := c.Term.Cluster.RegionOf(d.Key); known != nil && c.regions[known.ID()] != nil {
			list = append(list, c.regions[known.ID()])
		}
	}
	return list
}

func workOf(list []Demand, seconds float64) registration.Work {
	var gets, puts float64
	for _, d := range list {
		gets, puts = gets+float64(d.Gets)*seconds, puts+float64(d.Puts)*seconds
	}
	return registration.Work{Reads: uint64(gets), ReadKeys: uint64(gets), WrittenKeys: uint64(puts)}
}

// sampled is workOf with noise.
func (c *Cluster) sampled(list []Demand, seconds float64) registration.Work {
	return workOf(list, seconds*(1+noise*(2*c.rng.Float64()-1)))
}

// loadOf returns the load for a region's heartbeat.
func (c *Cluster) loadOf(r *Region) cluster.Load {
	load, list := r.Load, c.demandOf(r)
	if len(list) > 0 {
		load.Seconds = uint64(c.cfg.RegionHeartbeat.Seconds())
		w := c.sampled(list, float64(load.Seconds))
		load.KeysRead, load.KeysWritten = w.ReadKeys, w.WrittenKeys
	}
	return load
}

// CoresNeeded returns the CPU time that the demand needs on a store, in cores.
func (c *Cluster) CoresNeeded(store uint64) float64 {
	microseconds := 0.0
	for _, r := range c.demanded() {
		switch p := region.FindPeerOn(r.Meta, store); {
		case p == nil:
		case p.Id == r.Leader:
			microseconds += workOf(c.demandOf(r), 1).LeaderTime()
		default:
			microseconds += workOf(c.demandOf(r), 1).WriteTime()
		}
	}
	return microseconds / 1e6
}

// Imbalance returns the CPU time of the busiest running store, as a multiple of the mean.
func (c *Cluster) Imbalance() float64 {
	var most, sum, stores float64
	for _, s := range c.Term.Cluster.Stores() {
		if c.stores[s.ID()].Alive {
			cores := c.CoresNeeded(s.ID())
			most, sum, stores = max(most, cores), sum+cores, stores+1
		}
	}
	return most * stores / sum
}

// measure updates the load that a store reports, if the store has cores.
func (c *Cluster) measure(s *Store) {
	load := &s.Self.Load
	if load.Cores == 0 {
		return
	}
	s.Stats.CPU = uint64(min(100, 100*c.CoresNeeded(s.Meta.Id)/load.Cores))
	load.Spare = 100 - min(100, s.Stats.CPU+s.OtherCPU)
	var busiest []registration.BusyRegion
	for _, r := range c.demanded() {
		if region.FindPeer(r.Meta, r.Leader).GetStoreId() != s.Meta.Id {
			continue
		}
		b := registration.BusyRegion{ID: r.Meta.Id, Version: r.Meta.RegionEpoch.Version}
		b.Work = c.sampled(c.demandOf(r), registration.LoadWindow.Seconds())
		b.SplitKey, b.Obstacle = middle(c.demandOf(r))
		b.CutsTransactions = c.cfg.RandomTransactions && len(c.regions) == 1
		if b.CutsTransactions {
			b.Quantiles = quantiles(c.demandOf(r))
		}
		busiest = append(busiest, b)
	}
	slices.SortStableFunc(busiest, func(a, b registration.BusyRegion) int {
		return cmp.Compare(b.LeaderTime(), a.LeaderTime())
	})
	load.Busiest = busiest[:min(len(busiest), registration.MaxBusy)]
	load.Window++
}

// middle returns the key that divides the requests most evenly, if each part gets three eighths of them.
func middle(list []Demand) (key []byte, obstacle registration.Obstacle) {
	all, left := workOf(list, 1).LeaderTime(), 0.0
	best, obstacle := all*3/8, registration.OneKey
	for i, d := range list {
		if smaller := min(left, all-left); smaller > best {
			best, key, obstacle = smaller, d.Key, ""
		}
		left += workOf(list[i:i+1], 1).LeaderTime()
	}
	return key, obstacle
}

// quantiles returns the keys that divide the requests into registration.Slices equal parts.
func quantiles(list []Demand) (keys [][]byte) {
	slice, left := workOf(list, 1).LeaderTime()/registration.Slices, 0.0
	for i, d := range list {
		left += workOf(list[i:i+1], 1).LeaderTime()
		for len(keys) < registration.Slices-1 && left > float64(len(keys)+1)*slice {
			keys = append(keys, d.Key)
		}
	}
	return keys
}
