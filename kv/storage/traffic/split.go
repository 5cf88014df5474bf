package traffic

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/proto/registration"
)

const (
	// maxSamples limits the keys of a region, maxLoads the regions of a window. With so many samples, a
	// sixth of a region's load has a standard error of 3.5 %. The busiest part limits a cluster's rate.
	maxSamples = 4096
	maxLoads   = 4096
	// maxWrites limits the samples that show whether a region's writes ascend.
	maxWrites = 64
	// minSamples is the smallest number of samples from which a key is chosen.
	minSamples = 16
	// minSamplesOfQuantiles is the smallest number of samples that shows smaller parts than halves.
	minSamplesOfQuantiles = 4 * registration.Slices
)

// Sample is a request for the key Start if End is empty, otherwise for the range [Start, End).
type Sample struct{ Start, End []byte }

// Load is a region's load in a window, estimated from its samples.
type Load struct {
	Region          *metapb.Region
	Requests, Bytes uint64
	Samples         []Sample
	seen            uint64
	flow            Flow
	// commits are samples of the ranges from the first to the last key of a transaction.
	commits     []Sample
	seenCommits uint64
	// writes are samples of one key of each write. Every write takes part, so that a few a second are enough.
	writes     []Sample
	seenWrites uint64
}

// maxWeight is the most bytes that a sampled request counts for: a single large scan does not make a region
// busy.
const maxWeight = 8 << 20

// sample adds a request to its region's load. It drops the samples from before a change of the region's
// range.
func (r *Recorder) sample(of *metapb.Region, q Request, times uint64, withKey bool) {
	l := r.loads[of.Id]
	if l == nil && len(r.loads) >= maxLoads {
		return
	}
	if l == nil || l.Region.RegionEpoch.GetVersion() < of.RegionEpoch.GetVersion() {
		l = &Load{Region: of}
		r.loads[of.Id] = l
	}
	l.Requests += times
	l.Bytes += times * min(q.Bytes, maxWeight)
	l.flow.add(q, times)
	if withKey {
		l.seen++
		l.Samples = r.keep(l.Samples, maxSamples, l.seen, q.Start, q.End)
	}
	if q.Write {
		l.seenWrites++
		l.writes = r.keep(l.writes, maxWrites, l.seenWrites, q.Start, nil)
	}
}

// addKey samples a key of a request that is already counted.
func (r *Recorder) addKey(region uint64, key []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if l := r.loads[region]; l != nil {
		l.seen++
		l.Samples = r.keep(l.Samples, maxSamples, l.seen, key, nil)
	}
}

// AddCommit records the users' keys of a transaction that Chosen selected, so that no split separates them.
func (r *Recorder) AddCommit(region uint64, used [][]byte) {
	if len(used) == 0 {
		return
	}
	start := keys.EncodeBytes(nil, slices.MinFunc(used, bytes.Compare))
	end := append(keys.EncodeBytes(nil, slices.MaxFunc(used, bytes.Compare)), 0)
	r.mu.Lock()
	defer r.mu.Unlock()
	if l := r.loads[region]; l != nil {
		l.seenCommits++
		l.commits = r.keep(l.commits, maxSamples, l.seenCommits, start, end)
	}
}

// keep adds the nth sample to a list by reservoir sampling: each sample has the same chance to stay.
func (r *Recorder) keep(list []Sample, limit, n uint64, start, end []byte) []Sample {
	if uint64(len(list)) < limit {
		return append(list, Sample{bytes.Clone(start), bytes.Clone(end)})
	}
	if at := r.draw() % n; at < limit {
		list[at] = Sample{bytes.Clone(start), bytes.Clone(end)}
	}
	return list
}

// LastWindow returns the number of the last complete window, and its busiest regions.
func (r *Recorder) LastWindow() (uint64, []registration.BusyRegion) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.windows, slices.Clone(r.busiest)
}

func (r *Recorder) setLastWindow(busiest []registration.BusyRegion) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.windows++
	r.busiest = busiest
}

// TakeLoads ends a window: it returns the loads, one for each region, and starts the next window. The first
// call starts the first window: before it, keys are not sampled.
func (r *Recorder) TakeLoads() []*Load {
	r.mu.Lock()
	window := r.loads
	r.loads = make(map[uint64]*Load)
	r.mu.Unlock()
	loads := slices.Collect(maps.Values(window))
	slices.SortFunc(loads, func(a, b *Load) int { return cmp.Compare(a.Region.Id, b.Region.Id) })
	return loads
}

// stopSampling ends the current window and does not start another one.
func (r *Recorder) stopSampling() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.loads = nil
}

// Thresholds are the limits above which a region is split: requests, and bytes read and written, per second.
// 0 means no limit.
type Thresholds struct{ QPS, Bytes uint64 }

// Window is the time over which a region's load is measured.
const Window = registration.LoadWindow

type regionVersion struct{ id, version uint64 }

// choice has the keys of a window with which the next window is compared. Each may be nil.
type choice struct {
	splitKey, medianWrite []byte
	// confirmed counts the windows in which splitKey has divided the load beside ascending writes.
	confirmed int
}

// trailingWindows is the number of windows that must confirm a split key beside ascending writes.
const trailingWindows = 6

// Splitter finds the keys that divide busy regions.
type Splitter struct {
	recorder *Recorder
	limits   Thresholds
	split    func(ctx context.Context, r *metapb.Region, key []byte)
	// chosen has the keys from the last window for the examined regions.
	chosen map[regionVersion]choice
	stop   context.CancelFunc
	done   sync.WaitGroup
}

// NewSplitter returns a splitter that calls split for a busy region. split must not block. The recorder
// samples keys from now on.
func NewSplitter(rec *Recorder, limits Thresholds,
	split func(ctx context.Context, r *metapb.Region, key []byte),
) *Splitter {
	rec.TakeLoads()
	return &Splitter{recorder: rec, limits: limits, split: split}
}

// Start runs the splitter until Close.
func (s *Splitter) Start() {
	ctx, stop := context.WithCancel(context.Background())
	s.stop = stop
	s.done.Go(func() { s.run(ctx) })
}

// Close stops the splitter.
func (s *Splitter) Close() {
	s.stop()
	s.done.Wait()
	s.recorder.stopSampling()
}

func (s *Splitter) run(ctx context.Context) {
	ticker := time.NewTicker(Window)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			s.EndWindow(ctx)
		case <-ctx.Done():
			return
		}
	}
}

// These limit the bytes of the split keys and of the quantiles in a window's report, which must fit into a
// header.
const maxReportedKeys, maxReportedQuantiles = 10 << 10, 6 << 10

// EndWindow ends the current window. It examines the busiest regions, and splits those above the thresholds.
// It reports a region only from its second window on, because the first one may have begun before this store
// led the region.
func (s *Splitter) EndWindow(ctx context.Context) {
	earlier, loads := s.chosen, s.recorder.TakeLoads()
	s.chosen = make(map[regionVersion]choice)
	slices.SortStableFunc(loads, func(a, b *Load) int {
		return cmp.Compare(b.flow.work().LeaderTime(), a.flow.work().LeaderTime())
	})
	var busiest []registration.BusyRegion
	keyBytes := 0
	for rank, l := range loads {
		if rank >= registration.MaxBusy && !s.limits.reachedBy(l) {
			continue
		}
		id := regionVersion{l.Region.Id, l.Region.RegionEpoch.GetVersion()}
		previous, known := earlier[id]
		b, next := l.examine(previous)
		s.chosen[id] = next
		if b.SplitKey != nil && s.limits.reachedBy(l) {
			s.split(ctx, l.Region, b.SplitKey)
		}
		if rank == 0 && b.CutsTransactions {
			b.Quantiles = l.quantiles()
		}
		keyBytes += len(b.SplitKey)
		if known && rank < registration.MaxBusy && keyBytes <= maxReportedKeys {
			busiest = append(busiest, b)
		}
	}
	s.recorder.setLastWindow(busiest)
}

// examine describes a region's load, and chooses a split key for the next window to confirm. The description
// has the key that the previous window chose, if that key still divides the load. With ascending keys it
// never does, and a split would only leave an idle region behind.
//
// Reads of recent keys trail ascending writes, so a key may divide such a load for some windows. If the
// writes cost most, the region is not split. Otherwise the key must last for longer, which it does if the
// reads stay where they are.
func (l *Load) examine(previous choice) (b registration.BusyRegion, next choice) {
	b = registration.BusyRegion{ID: l.Region.Id, Version: l.Region.RegionEpoch.GetVersion(), Work: l.flow.work()}
	best, obstacle := l.choose()
	next = choice{splitKey: best, medianWrite: l.medianWrite()}
	key := previous.splitKey
	if best == nil || key == nil {
		b.Obstacle = obstacle
		return b, next
	}
	ascending := l.writesMovedFrom(previous.medianWrite)
	if ascending && l.dividedBy(key) && !l.separatedBy(key) {
		next.splitKey, next.confirmed = key, previous.confirmed+1
	}
	mostlyWrites := 2*b.ReadTime() < b.LeaderTime()
	switch {
	case l.movedFrom(key), ascending && mostlyWrites:
		b.Obstacle = registration.MovingKeys
	case l.dividedBy(key) && l.separatedBy(key):
		b.Obstacle = registration.UsedTogether
	case ascending && next.confirmed < trailingWindows:
		b.Obstacle = registration.MovingWrites
	case !l.dividedBy(key): // perhaps by chance, so no obstacle is blamed
	case previous.medianWrite == nil && next.medianWrite != nil: // it is not known yet whether the writes ascend
	default:
		b.SplitKey, b.CutsTransactions = key, l.cutBy(key)
	}
	return b, next
}

func (t Thresholds) reachedBy(l *Load) bool {
	const seconds = uint64(Window / time.Second)
	return t.QPS > 0 && l.Requests/seconds >= t.QPS || t.Bytes > 0 && l.Bytes/seconds >= t.Bytes
}
