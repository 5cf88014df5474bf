package dashboard

import (
	"slices"
	"time"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/history"
	"github.com/shoal-kv/shoal/scheduler/machine"
)

// RecordEvery is the interval of Recorder.Record: half of the history's shortest step, so that no step is
// left out.
const RecordEvery = 5 * time.Second

// trafficAge is how far a sample of the key space is dated back, because the stores' latest heartbeats
// describe the past. With a greater age, the charts' last step would sometimes have no sample yet.
const trafficAge = 7 * time.Second

// Recorder adds to the history what heartbeats of stores do not contain: silent stores, the traffic of the
// key space, events, and changes of the cluster's health. Its zero value is ready for use.
type Recorder struct {
	// level is the latest health in the term that began at term.
	term  time.Time
	level api.Level
}

// routine are the kinds of events that are too frequent for the time axis.
var routine = []machine.EventKind{
	machine.RegionsSplit, machine.RegionsMerged, machine.OperatorDone, machine.OperatorReplaced, machine.OperatorFailed,
}

// Record adds the present state to the source's history.
func (r *Recorder) Record(s Source) {
	h, o := s.History(), s.Overview(1)
	for _, store := range o.Stores {
		last := store.Heard
		if last.IsZero() {
			last = store.Known
		}
		if silence := o.Now.Sub(last); silence >= cluster.DisconnectedAfter && store.MayComeBack() {
			h.Silent(store.ID(), o.Wall.Add(-silence), o.Wall)
		}
	}
	if buckets := makeStrip(s, o, nil, nil, history.MaxRanges).Buckets; len(buckets) > 0 {
		ranges := make([]history.Range, len(buckets))
		for i, b := range buckets {
			ranges[i] = history.Range{
				Start: string(b.Start), Read: float32(b.Read), Write: float32(b.Write), Unavailable: b.Unavailable > 0,
			}
		}
		h.Sample(o.Wall.Add(-trafficAge), ranges)
	}
	began, events := s.Events(0)
	for _, e := range slices.Backward(events) {
		if !slices.Contains(routine, e.Kind) {
			h.Note(history.Event{
				Term: began.UnixMilli(), ID: e.ID, Kind: string(e.Kind), Count: e.Count, First: e.First.UnixMilli(),
				Last: e.Last.UnixMilli(), Store: e.Store, Text: e.Text, Detail: e.Detail,
			})
		}
	}
	if !began.Equal(r.term) {
		r.term, r.level = began, api.Well
	}
	if o.Regions > 0 {
		health := s.Health()
		r.recordHealth(h, health, o.Wall.UnixMilli())
		if health.Unavailable > 0 {
			h.Unavailable(health.Unavailable, unavailableSince(health, o.Wall), o.Wall)
		}
	}
}

// unavailableSince returns the beginning of an outage, or now if that is unknown.
func unavailableSince(health api.Health, now time.Time) time.Time {
	for _, f := range health.Findings {
		if f.Level == api.Unavailable && !f.Since.IsZero() {
			return f.Since
		}
	}
	return now
}

// recordHealth notes when the cluster becomes unavailable or at risk, and when that ends.
func (r *Recorder) recordHealth(h *history.History, health api.Health, at int64) {
	level := health.Level
	if level != api.Unavailable && level != api.Risk {
		level = api.Well
	}
	if level != r.level {
		r.level = level
		h.Note(history.Event{Term: at, Kind: "health-" + string(level), Count: 1, First: at, Last: at, Text: health.Headline})
	}
}
