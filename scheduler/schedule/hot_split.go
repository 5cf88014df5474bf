package schedule

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
)

// Two regions cost more than one, because their writes share no raft entries. So balance-hot-region splits a
// region only as its last resort: the leader's store is short of CPU, another store has CPU time to spare,
// and a part of the region's load could move there, but not all of it.

// The scheduler's own obstacles to a split. The stores report the others.
const (
	notShort   registration.Obstacle = "not-short"
	noSpareCPU registration.Obstacle = "no-spare-cpu"
	noTarget   registration.Obstacle = "no-target"
	fewStores  registration.Obstacle = "few-stores"
	minorLoad  registration.Obstacle = "minor-load"
	throttling registration.Obstacle = "throttling"
	noKey      registration.Obstacle = "no-key"
	measuring  registration.Obstacle = "measuring"
	moving     registration.Obstacle = "moving"
	arriving   registration.Obstacle = "arriving"
)

// refusalCost is the approximate CPU time of a request that a rate limit refuses, in microseconds.
const refusalCost = 10

// maxHotBoundaries limits the boundaries that the coordinator remembers for merges.
const maxHotBoundaries = 4096

// splitObstacle returns the reason why a busy region of the source is not split; empty if it should be.
func (p *relief) splitObstacle(r *cluster.Region, b registration.BusyRegion) registration.Obstacle {
	takesPart := func(to *cluster.Store) bool {
		m := p.moveTo(r, to)
		onlyPart := p.loads.gain(p.from, to, m.cost) == 0 && p.loads.gain(p.from, to, m.cost/4) > 0
		return onlyPart && to.HasSpareCPU() && p.hindrance(m) == ""
	}
	surelyTakesPart := func(to *cluster.Store) bool { return p.hotMoves.isMeasured(to, p.now) && takesPart(to) }
	switch {
	case b.Obstacle != "":
		return b.Obstacle
	case !p.from.ShortOfCPU():
		return notShort
	case int64(p.from.Self.Load.Throttled.PerSecond)*refusalCost > p.cl.Tally(p.from.ID()).Cost:
		return throttling
	case !slices.ContainsFunc(p.targets, (*cluster.Store).HasSpareCPU):
		return noSpareCPU
	case b.CutsTransactions && p.spareStores() < storesForTwoPhases:
		return fewStores
	case !p.weighsOn(p.from, r.CostOn(p.from.ID())):
		return minorLoad
	case len(b.SplitKey) == 0:
		return noKey
	case !p.hot(r.Cost.Heat) || !p.settled(r) || !p.splitsAt(r, b.SplitKey):
		return measuring
	case slices.ContainsFunc(p.regions, p.willMove):
		return moving
	case !slices.ContainsFunc(p.targets, takesPart):
		return noTarget
	case !slices.ContainsFunc(p.targets, surelyTakesPart):
		return arriving
	}
	return ""
}

// willMove reports whether a costly region's move would help, and only waits for the region's operator or for
// the end of its rest. A split lasts as long as the load, so it must not take the place of such a move.
func (p *relief) willMove(r *cluster.Region) bool {
	waits := p.ctl.Has(r.ID()) || p.hotMoves.rests(r, p.now)
	helps := func(to *cluster.Store) bool { return p.loads.gain(p.from, to, p.moveTo(r, to).cost) > 0 }
	return waits && p.weighsOn(p.from, r.CostOn(p.from.ID())) && slices.ContainsFunc(p.targets, helps)
}

// storesForTwoPhases is the number of stores with spare CPU time that justifies a split after which many
// transactions need two phases. Such transactions cost about three times as much, so three stores would lose
// half of their rate.
const storesForTwoPhases = 5

func (p *relief) spareStores() (n int) {
	for _, s := range p.targets {
		if s.HasSpareCPU() {
			n++
		}
	}
	return n
}

// weighsOn reports whether a cost is large enough to contribute to a store's shortage of CPU: at least a
// twentieth of the store's load, and a hundredth of its cores. A backup beside a few requests must not cause
// splits.
func (c *Coordinator) weighsOn(s *cluster.Store, cost int64) bool {
	const core = 1e6 // microseconds per second
	return 20*cost >= c.cl.Tally(s.ID()).Cost && 100*float64(cost) >= core*s.Self.Load.Cores
}

func (c *Coordinator) splitsAt(r *cluster.Region, key []byte) bool {
	return bytes.Compare(key, r.Meta.StartKey) > 0 && region.Contains(r.Meta, key) && c.boundary(key) == nil
}

// maxHotParts limits the parts of one split. An equal part then consists of at least five slices.
const maxHotParts = 12

// splitKeys returns the keys at which a busy region is split. Usually two parts are enough to begin with. But
// if the split cuts transactions, two parts on two stores are slower than the whole region, and halves of
// halves seldom fit the number of stores. So such a region gets one part for each store that can take one.
func (p *relief) splitKeys(r *cluster.Region, b registration.BusyRegion) [][]byte {
	if b.CutsTransactions && len(b.Quantiles) == registration.Slices-1 {
		list := divide(b.Quantiles, min(1+p.spareStores(), maxHotParts))
		list = slices.DeleteFunc(list, func(key []byte) bool { return !p.splitsAt(r, key) })
		if len(list) > 0 {
			return list
		}
	}
	return [][]byte{b.SplitKey}
}

// divide returns the quantiles between some parts of about equal load. A hot key fills several slices, which
// must stay together. Its part is then larger, and the following parts share the rest.
func divide(quantiles [][]byte, parts int) (list [][]byte) {
	at := -1 // the quantile at which the last part has ended
	for ; parts > 1; parts-- {
		at += max(1, (len(quantiles)-at)/parts)
		for at < len(quantiles) && bytes.Equal(quantiles[at], quantiles[at-1]) {
			at++
		}
		if at >= len(quantiles) {
			break
		}
		list = append(list, quantiles[at])
	}
	return list
}

// splitHot splits the source's busiest region that should be split.
func (j *job) splitHot(p *relief) {
	for _, b := range p.from.Self.Load.Busiest {
		r := j.cl.BusyRegion(p.from.ID(), b)
		if r == nil {
			return // the store's report is older than a split or a move, which may have been enough
		}
		if p.splitObstacle(r, b) != "" {
			continue
		}
		step := operator.Split{Start: r.Meta.StartKey, End: r.Meta.EndKey, Keys: p.splitKeys(r, b)}
		brief := fmt.Sprintf("split: region %d, because store %d is short of CPU", r.ID(), p.from.ID())
		added := j.add(operator.New("hot-split", brief, operator.HotRegion, operator.Medium, r, step))
		for _, key := range step.Keys {
			if added && len(j.hotBoundaries) < maxHotBoundaries {
				j.hotBoundaries[string(key)] = true
			}
		}
		return
	}
}

// needsItsBoundaries reports whether a merge of a region could make its store short of CPU, so that the
// region would be split again (P7).
func (c *Coordinator) needsItsBoundaries(r *cluster.Region) bool {
	const mostlyIdle = 80 // percent of the cores
	s := c.cl.Store(r.LeaderStore())
	return s != nil && s.Self.Load.Cores > 0 && s.Self.Load.Spare < mostlyIdle && c.weighsOn(s, 4*r.CostOn(s.ID()))
}

// forgetBoundaries forgets the boundaries of a region that lie inside the region that has displaced it.
func (c *Coordinator) forgetBoundaries(gone, by *cluster.Region) {
	for _, key := range [][]byte{gone.Meta.StartKey, gone.Meta.EndKey} {
		if c.splitsAt(by, key) {
			delete(c.hotBoundaries, string(key))
		}
	}
}
