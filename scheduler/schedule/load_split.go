package schedule

import (
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"
)

// CheckLoadSplit returns an error if it would not help to split a region because of its load. The parts cost
// the stores more than the whole region, so a split is useful only if a part of the load can move to another
// store. That is so if the store that leads the region has more traffic than another one, and moving the
// whole region would only make the other store the busier one. Stores with split.enabled ask for this
// check; hot_split.go has the splits that the scheduler begins.
func (c *Coordinator) CheckLoadSplit(meta *metapb.Region, now time.Time) error {
	r := c.cl.Region(meta.GetId())
	if r == nil || r.Leader == nil {
		return errors.Errorf("region %d is not known yet", meta.GetId())
	}
	rate, from := int64(r.Flow.Read.Keys)+int64(r.Flow.Write.Keys), c.served(r.LeaderStore())
	if rate == 0 {
		return errors.Errorf("region %d has not reported its load yet", r.ID())
	}
	if c.gathers(now) {
		return errors.New("gather-leader keeps the leaders together, because no store is short of CPU")
	}
	room := false
	for _, s := range c.alive() {
		if s.ID() == r.LeaderStore() || c.mayLead(s, now) != Open {
			continue
		}
		if fitsInto(from, c.served(s.ID()), rate) {
			return errors.Errorf("store %d has room for all of region %d", s.ID(), r.ID())
		}
		room = room || fitsInto(from, c.served(s.ID()), rate/2)
	}
	if !room {
		return errors.Errorf("no other store has room for a part of the load of region %d", r.ID())
	}
	return nil
}

// served returns the number of keys per second that clients read and write through the leaders on a store.
func (c *Coordinator) served(store uint64) int64 {
	t := c.cl.Tally(store)
	return t.Read.Keys + t.LeaderWrite.Keys
}

// fitsInto reports whether a store can take a rate from another store without becoming the busier one.
func fitsInto(from, to, rate int64) bool { return float64(from-to) > regionNoise*float64(rate) }
