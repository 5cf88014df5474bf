package schedsim

import (
	"container/heap"
	"time"
)

// event happens at a given time. Events at the same time happen in the order in which they were planned.
type event struct {
	at  time.Time
	seq uint64
	do  func()
}

func (e event) precedes(other event) bool {
	return e.at.Before(other.at) || e.at.Equal(other.at) && e.seq < other.seq
}

type events []event

func (e events) Len() int           { return len(e) }
func (e events) Swap(i, j int)      { e[i], e[j] = e[j], e[i] }
func (e events) Less(i, j int) bool { return e[i].precedes(e[j]) }

// Push implements heap.Interface.
func (e *events) Push(x any) { *e = append(*e, x.(event)) }

// Pop implements heap.Interface.
func (e *events) Pop() any {
	last := len(*e) - 1
	x := (*e)[last]
	*e = (*e)[:last]
	return x
}

func (c *Cluster) at(in time.Duration, do func()) {
	c.seq++
	heap.Push(&c.events, event{c.now.Add(in), c.seq, do})
}

// afterHeartbeat is at for the interval of the regions' heartbeats. These events are planned in the order of
// their times, so they need no heap, which would be slow with an event for each of a million regions.
func (c *Cluster) afterHeartbeat(do func()) {
	c.seq++
	c.beats = append(c.beats, event{c.now.Add(c.cfg.RegionHeartbeat), c.seq, do})
}

// nextEvent removes the earliest event, unless it happens after until. The heap always has the next tick.
func (c *Cluster) nextEvent(until time.Time) (e event, ok bool) {
	e = c.events[0]
	isBeat := len(c.beats) > 0 && c.beats[0].precedes(e)
	if isBeat {
		e = c.beats[0]
	}
	switch {
	case e.at.After(until):
		return e, false
	case isBeat:
		c.beats = c.beats[1:]
	default:
		heap.Pop(&c.events)
	}
	return e, true
}
