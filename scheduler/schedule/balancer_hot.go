package schedule

import (
	"fmt"

	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
)

// hotRegion spreads traffic. It moves a hot region from the store with the most traffic to another store, if
// this makes the two more equal. Reads move with the leader, writes with any peer.
type hotRegion struct{ turn int }

const (
	// A store is hot if it has more than hotShare times the average traffic. A hot region moves only if the
	// difference between the two stores is more than hotGain times the region's traffic.
	hotShare = 1.15
	hotGain  = 1.2
	// hotCandidates is the number of a store's hot regions that are examined.
	hotCandidates = 256
)

// HotChoice is a store that was examined for moving hot regions.
type HotChoice struct {
	What  HotEvent
	Store uint64
}

// HotEvent is the result of examining a store.
type HotEvent uint8

// The results. ReadSource and WriteSource: the store with the most traffic is hot. ReadEven and WriteEven: it
// is not. The others: the store was chosen as the target of a hot region.
const (
	ReadSource HotEvent = iota
	ReadEven
	ReadLeaderTarget
	ReadPeerTarget
	WriteSource
	WriteEven
	WritePeerTarget
	HotEvents // the number of results
)

// String returns the result's name as in PD's metrics.
func (e HotEvent) String() string {
	return [...]string{
		"src-store-succ-read-leader", "src-store-failed-read-leader", "dst-store-succ-read-leader",
		"dst-store-succ-read-peer",
		"src-store-succ-write-peer", "src-store-failed-write-peer", "dst-store-succ-write-peer",
	}[e]
}

func (h *hotRegion) schedule(j *job) {
	if j.ctl.Room(operator.HotRegion) < max(1, j.cfg.HotRegionScheduleLimit) {
		j.idle("hot regions are on their way: what they change is waited for")
		return
	}
	h.turn++
	for i := range 2 {
		if (h.turn+i)%2 == 0 {
			j.coolReads()
		} else {
			j.coolWrites()
		}
		if j.done > 0 {
			return
		}
	}
	if j.w.idleReason == "" {
		j.idle("no store serves much more than the others, or moving its hot regions would not help")
	}
}

// hottestStore returns the store with the most traffic; ok is true if it is hot. It counts the result as one
// of the two events, but counts nothing if there is no traffic.
func (j *job) hottestStore(flow func(*cluster.Store) int64, hot, even HotEvent) (most *cluster.Store, ok bool) {
	sum, n := int64(0), int64(0)
	for _, s := range j.alive() {
		f := flow(s)
		sum += f
		n++
		if most == nil || f > flow(most) {
			most = s
		}
	}
	if sum == 0 {
		return most, false
	}
	if float64(flow(most)) > hotShare*float64(sum)/float64(n) {
		j.choices.noteHot(hot, most)
		return most, true
	}
	j.choices.noteHot(even, most)
	return most, false
}

func (c *Coordinator) readFlow(s *cluster.Store) int64  { return c.cl.Tally(s.ID()).Read.Bytes }
func (c *Coordinator) writeFlow(s *cluster.Store) int64 { return c.cl.Tally(s.ID()).Write.Bytes }

// hot reports whether a region with this heat has had much traffic for long enough.
func (c *Coordinator) hot(heat uint8) bool {
	return int(heat) >= max(1, c.cfg.HotRegionCacheHitsThreshold)
}

// gain returns the improvement of the balance if traffic moves from one store to another; 0 or less means
// none.
func gain(from, to, rate int64) int64 {
	if float64(from-to) <= hotGain*float64(rate) {
		return 0
	}
	return min(rate, from-to-rate)
}

func (j *job) coolReads() {
	from, hot := j.hottestStore(j.readFlow, ReadSource, ReadEven)
	if !hot || j.gathers(j.now) {
		return
	}
	var region *cluster.Region
	var target *cluster.Store
	most := int64(0)
	for _, r := range j.hottest(from.ID(), cluster.ReadHot) {
		for _, p := range j.canLead(r) {
			s := j.cl.Store(p.StoreId)
			if s == nil || s == from || !j.leads(s) {
				continue
			}
			if g := gain(j.readFlow(from), j.readFlow(s), int64(r.Flow.Read.Bytes)); g > most {
				region, target, most = r, s, g
			}
		}
	}
	if region != nil {
		op := transfer("hot-read", operator.Medium, operator.HotRegion, region, target.ID())
		op.Brief = "transfer hot read leader" + op.Brief[len("transfer leader"):]
		if j.add(op) {
			j.choices.noteHot(ReadLeaderTarget, target)
		}
		return
	}
	j.moveHot(from, cluster.ReadHot, "hot-read", func(r *cluster.Region) int64 { return int64(r.Flow.Read.Bytes) },
		j.readFlow)
}

func (j *job) coolWrites() {
	if from, hot := j.hottestStore(j.writeFlow, WriteSource, WriteEven); hot {
		j.moveHot(from, cluster.WriteHot, "hot-write", func(r *cluster.Region) int64 { return int64(r.Flow.Write.Bytes) },
			j.writeFlow)
	}
}

// moveHot moves a hot region's peer from a store to the one where its traffic improves the balance most.
func (j *job) moveHot(from *cluster.Store, role cluster.Role, desc string, rate func(*cluster.Region) int64,
	flow func(*cluster.Store) int64,
) {
	var region *cluster.Region
	var target *cluster.Store
	most := int64(0)
	for _, r := range j.hottest(from.ID(), role) {
		rules := j.rules.For(r.Meta.StartKey)
		for _, s := range j.alive() {
			if r.OnStore(s.ID()) != nil {
				continue
			}
			if g := gain(flow(from), flow(s), rate(r)); g > most && j.takes(s, r) && j.settled(r) &&
				j.asGood(r, rules, from, s) {
				region, target, most = r, s, g
			}
		}
	}
	if region == nil {
		return
	}
	op, err := j.move(desc, operator.HotRegion, operator.Medium, region, from.ID(), target.ID())
	if err != nil {
		j.idle("%s", err.Error())
		return
	}
	if role == cluster.ReadHot && region.LeaderStore() == from.ID() {
		opts := j.options()
		opts.Lead = target.ID() // reads move with the leader
		targets := present(region)
		for i := range targets {
			if targets[i].Store == from.ID() {
				targets[i].Store = target.ID()
			}
		}
		steps, err := operator.Build(region, targets, opts)
		if err != nil {
			return
		}
		op = operator.New(desc, fmt.Sprintf("mv peer: store [%d] to [%d]", from.ID(), target.ID()), operator.HotRegion,
			operator.Medium, region, steps...)
	}
	if j.add(op) {
		j.choices.noteHot(map[cluster.Role]HotEvent{cluster.ReadHot: ReadPeerTarget, cluster.WriteHot: WritePeerTarget}[role],
			target)
	}
}

// hottest returns the regions that have been hot on a store for long enough, and still have traffic. The
// averages of a region stay high for many minutes after its load has ended, and a move would then gain
// nothing.
func (j *job) hottest(store uint64, role cluster.Role) []*cluster.Region {
	var list []*cluster.Region
	n := j.cl.CountOn(store, role)
	from := 0
	if n > hotCandidates {
		from = j.rng.below(n)
	}
	for i := range min(n, hotCandidates) {
		r := j.cl.RegionOn(store, role, (from+i)%n)
		heat, latest := r.Flow.WriteHeat, r.Load.BytesWritten+r.Load.KeysWritten
		if role == cluster.ReadHot {
			heat, latest = r.Flow.ReadHeat, r.Load.BytesRead+r.Load.KeysRead
		}
		if j.hot(heat) && latest > 0 && !j.ctl.Has(r.ID()) {
			list = append(list, r)
		}
	}
	return list
}
