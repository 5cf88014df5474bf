package feed

import (
	"slices"
	"time"

	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/region"
)

// This file begins and ends feeds.

// Register begins a feed, or refuses it. v is the present view of the region, and safePoint the txn safe
// point.
func (m *Machine) Register(now time.Duration, q *Request, v *machine.RegionView, safePoint uint64) {
	m.now = now
	if to := m.streams[q.Stream]; to != nil {
		m.register(&registration{Request: q, to: to, until: now + mergeWait, sentAt: now}, v, safePoint)
	}
}

func (m *Machine) register(r *registration, v *machine.RegionView, safePoint uint64) {
	if err := m.check(r, v, safePoint); err != nil {
		r.place.Leave()
		m.refuse(r, err)
		return
	}
	in := m.regions[r.RegionID]
	if in == nil {
		m.lastObserver++
		in = &observed{id: r.RegionID, observer: m.lastObserver, heardAt: m.now}
		m.regions[r.RegionID] = in
		m.order = append(m.order, in)
		m.effects.Observe = append(m.effects.Observe,
			ObserveOrder{RegionID: in.id, Observe: apply.Observe{Observer: in.observer}})
	}
	r.in = in
	in.feeds = append(in.feeds, r)
	m.starting++
	if in.region != nil {
		m.begin(r)
	}
}

// check returns the first reason to refuse a feed. The protocol defines the order. It may give the feed a
// place among those that start.
func (m *Machine) check(r *registration, v *machine.RegionView, safePoint uint64) error {
	if err := v.CheckPeer(r.RegionID, 0, false); err != nil {
		return err
	}
	if err := v.CheckVersion(r.Version); err != nil {
		return err
	}
	if in := m.regions[r.RegionID]; in != nil && in.find(r.to, r.RequestID) != nil {
		return &DuplicateError{RegionID: r.RegionID, RequestID: r.RequestID}
	}
	var ok bool
	if r.place, ok = m.starters.Take(m.starting, r.owner); !ok {
		return &BusyError{Waiting: m.starting}
	}
	if !r.Raw && r.Checkpoint < safePoint {
		return &CheckpointError{Checkpoint: r.Checkpoint, SafePoint: safePoint}
	}
	return nil
}

// owner has a share of the feeds that start: a keyspace, or else a stream.
type owner struct {
	space  keyspace.Space
	stream uint64
}

func (r *registration) owner() owner {
	if r.Keyspace {
		return owner{space: keyspace.SpaceOf(r.Start, true)}
	}
	return owner{keyspace.NoSpace, r.Stream}
}

func (in *observed) find(to *stream, request uint64) *registration {
	for _, r := range in.feeds {
		if r.to == to && r.RequestID == request {
			return r
		}
	}
	return nil
}

// Review ends the feeds for which allowed returns an error.
func (m *Machine) Review(now time.Duration, allowed func(*Request) error) {
	m.now = now
	for _, in := range slices.Clone(m.order) {
		for _, r := range slices.Clone(in.feeds) {
			if err := allowed(r.Request); err != nil {
				m.end(r, err)
			}
		}
	}
}

// Refuse refuses a request for a reason that this package does not know.
func (m *Machine) Refuse(now time.Duration, q *Request, err error) {
	m.now = now
	if to := m.streams[q.Stream]; to != nil {
		m.refuse(&registration{Request: q, to: to}, err)
	}
}

func (m *Machine) refuse(r *registration, err error) {
	delay := refusalDelay
	switch err.(type) {
	case *CheckpointError, *BusyError: // thousands of feeds may be refused at once
		delay = BusyBackoff
	}
	m.later = append(m.later, delayed{at: m.now + delay, r: r, err: err})
}

// begin starts a feed whose region is observed.
func (m *Machine) begin(r *registration) {
	if r.Version != r.in.region.RegionEpoch.GetVersion() {
		m.end(r, region.EpochNotMatch(r.in.region, nil))
		return
	}
	start, end := intersect(r.Start, r.End, r.in.region.StartKey, r.in.region.EndKey)
	r.Feed = newFeed(start, end, r.Checkpoint, r.in.seen, m.limits.Page)
	m.touch(r)
}

// endRegion ends all feeds of a region. Those that have not begun wait for the end of a merge.
func (m *Machine) endRegion(in *observed, err error) {
	_, merging := err.(*region.MergingError)
	for _, r := range slices.Clone(in.feeds) {
		if merging && m.now < r.until {
			m.drop(r)
			again := &registration{Request: r.Request, to: r.to, until: r.until}
			m.later = append(m.later, delayed{at: m.now + refusalDelay, r: again})
			continue
		}
		m.end(r, err)
	}
}

// end ends a feed with an error. The feed is removed first, so that the client can register it again as soon
// as it has the error.
func (m *Machine) end(r *registration, err error) {
	m.drop(r)
	m.push(r, item{of: r, err: err})
}

// drop removes a feed with everything that it has queued.
func (m *Machine) drop(r *registration) {
	if r.ended {
		return
	}
	r.ended = true
	if r.Feed != nil {
		r.out, r.kept, r.page = nil, nil, nil // the error may wait in the queue for long
	}
	if !r.started {
		m.starting--
		r.place.Leave()
	}
	m.remove(r)
	in := r.in
	in.feeds = slices.DeleteFunc(in.feeds, func(other *registration) bool { return other == r })
	if len(in.feeds) > 0 {
		return
	}
	delete(m.regions, in.id)
	m.effects.Observe = append(m.effects.Observe,
		ObserveOrder{RegionID: in.id, Observe: apply.Observe{Observer: in.observer, End: true}})
}

// Deregister ends the feed of a request in a region, or in all regions if regionID is 0.
func (m *Machine) Deregister(now time.Duration, streamID, requestID, regionID uint64) {
	m.now = now
	for _, in := range m.order {
		if regionID != 0 && regionID != in.id {
			continue
		}
		if r := in.find(m.streams[streamID], requestID); r != nil {
			m.end(r, &region.NotFoundError{RegionID: in.id})
		}
	}
	m.later = slices.DeleteFunc(m.later, func(d delayed) bool {
		waits := d.err == nil && d.r.to == m.streams[streamID] && d.r.RequestID == requestID &&
			(regionID == 0 || regionID == d.r.RegionID)
		if waits { // for the end of a merge
			m.push(d.r, item{of: d.r, err: &region.NotFoundError{RegionID: d.r.RegionID}})
		}
		return waits
	})
}
