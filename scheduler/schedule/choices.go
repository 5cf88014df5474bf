package schedule

import (
	"maps"

	"github.com/shoal-kv/shoal/scheduler/cluster"
)

// Counters of the stores that decisions have chosen or rejected, for monitoring only. No decision depends on
// them.

// Passed identifies a rejected store: the reason, and the balancer or checker that has rejected it.
type Passed struct {
	By    string
	For   Filter
	Store uint64
}

// choices has the counters of a term.
type choices struct {
	hot map[HotChoice]uint64
	// sources and targets count the rejected stores: sources for moves from a store, targets for moves to one.
	sources, targets map[Passed]uint64
}

func newChoices() choices {
	return choices{make(map[HotChoice]uint64), make(map[Passed]uint64), make(map[Passed]uint64)}
}

// source reports whether a store may be the source of a move. If b is a reason against it, source counts the
// store.
func (c choices) source(by string, b Filter, store uint64) bool {
	if b != Open {
		c.sources[Passed{by, b, store}]++
	}
	return b == Open
}

// target does the same for the target of a move.
func (c choices) target(by string, b Filter, store uint64) bool {
	if b != Open {
		c.targets[Passed{by, b, store}]++
	}
	return b == Open
}

func (c choices) noteHot(what HotEvent, store *cluster.Store) {
	c.hot[HotChoice{what, store.ID()}]++
}

// HotChoices returns the counts of stores that were considered for moving hot regions in this term.
func (c *Coordinator) HotChoices() map[HotChoice]uint64 { return maps.Clone(c.choices.hot) }

// PassedOver returns the counts of stores that balancers and checkers have rejected in this term as sources
// and as targets of moves.
func (c *Coordinator) PassedOver() (sources, targets map[Passed]uint64) {
	return maps.Clone(c.choices.sources), maps.Clone(c.choices.targets)
}

// takes and leads are mayTake and mayLead for a balancer's decision: they count the rejected stores.
func (j *job) takes(s *cluster.Store, r *cluster.Region) bool {
	return j.choices.target(j.w.cfg.Name, j.mayTake(s, r, j.now), s.ID())
}

func (j *job) leads(s *cluster.Store) bool {
	return j.choices.target(j.w.cfg.Name, j.mayLead(s, j.now), s.ID())
}

// HotChoice is a store that was examined for moving hot regions.
type HotChoice struct {
	What  HotEvent
	Store uint64
}

// HotEvent is the result of examining a store.
type HotEvent uint8

// The results. ReadSource and WriteSource: the store has too much load, mostly from reads or from writes.
// ReadEven and WriteEven: not even the busiest store has too much load. The others: the store was chosen as a
// target.
const (
	ReadSource HotEvent = iota
	ReadEven
	ReadLeaderTarget
	ReadPeerTarget
	WriteSource
	WriteEven
	WritePeerTarget
	WriteLeaderTarget
	HotEvents // the number of results
)

// String returns the result's name as in PD's metrics.
func (e HotEvent) String() string {
	return [...]string{
		"src-store-succ-read-leader", "src-store-failed-read-leader", "dst-store-succ-read-leader",
		"dst-store-succ-read-peer",
		"src-store-succ-write-peer", "src-store-failed-write-peer", "dst-store-succ-write-peer",
		"dst-store-succ-write-leader",
	}[e]
}
