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
	"github.com/shoal-kv/shoal/proto/region"
)

const (
	// maxSamples limits the keys of a region, maxLoads the regions of a window.
	maxSamples = 64
	maxLoads   = 4096
	// minSamples is the smallest number of samples from which a key is chosen.
	minSamples = 16
)

// Sample is a request for the key Start if End is empty, otherwise for the range [Start, End).
type Sample struct{ Start, End []byte }

// Load is a region's load in a window, estimated from its samples.
type Load struct {
	Region          *metapb.Region
	Requests, Bytes uint64
	Samples         []Sample
	seen            uint64
}

// maxWeight is the most bytes that a sampled request counts for: a single large scan does not make a region
// busy.
const maxWeight = 8 << 20

// sample adds a request to its region's load. It drops the samples from before a change of the region's
// range.
func (r *Recorder) sample(of *metapb.Region, q Request) {
	l := r.loads[of.Id]
	if l == nil && len(r.loads) >= maxLoads {
		return
	}
	if l == nil || l.Region.RegionEpoch.GetVersion() < of.RegionEpoch.GetVersion() {
		l = &Load{Region: of}
		r.loads[of.Id] = l
	}
	l.Requests += sampleEvery
	l.Bytes += sampleEvery * min(q.Bytes, maxWeight)
	l.seen++
	at := uint64(len(l.Samples))
	if at == maxSamples {
		at = r.draw() % l.seen // reservoir sampling: each sample has the same chance to stay
	}
	if at >= maxSamples {
		return
	}
	s := Sample{bytes.Clone(q.Start), bytes.Clone(q.End)}
	if at == uint64(len(l.Samples)) {
		l.Samples = append(l.Samples, s)
	} else {
		l.Samples[at] = s
	}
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

// A region may be split at a key if the numbers of samples on its left and on its right differ by at most a
// quarter of their sum, and if at most half of all samples contain the key. The next window must confirm the
// key. It has other samples, so it allows a greater difference.
const (
	maxImbalance, maxLaterImbalance = 0.25, 0.5
	maxContained                    = 0.5
)

// Choose returns the best key at which to split a region, or nil if no key is within these limits.
func Choose(r *metapb.Region, samples []Sample) []byte {
	if len(samples) < minSamples {
		return nil
	}
	var best []byte
	least := 2.0
	for _, s := range samples {
		key := keys.SplitKey(s.Start)
		if !splits(r, key) {
			continue
		}
		score := imbalance(key, samples)
		if score <= maxImbalance && (score < least || score == least && bytes.Compare(key, best) < 0) {
			least, best = score, key
		}
	}
	return best
}

// imbalance returns how unevenly a key divides the samples: 0 means evenly, and 1 not at all.
func imbalance(key []byte, samples []Sample) float64 {
	var left, right, contained float64
	for _, s := range samples {
		switch {
		case bytes.Compare(s.Start, key) >= 0:
			right++
		case len(s.End) == 0 || bytes.Compare(s.End, key) <= 0:
			left++
		default:
			contained++
		}
	}
	if left == 0 || right == 0 || contained > maxContained*float64(len(samples)) {
		return 1
	}
	return max(left-right, right-left) / (left + right)
}

// Thresholds are the limits above which a region is split: requests, and bytes read and written, per second.
// 0 means no limit.
type Thresholds struct{ QPS, Bytes uint64 }

// Window is the time over which a region's load is measured.
const Window = 10 * time.Second

// Splitter splits busy regions.
type Splitter struct {
	recorder *Recorder
	limits   Thresholds
	split    func(ctx context.Context, r *metapb.Region, key []byte)
	// chosen has the keys from the last window, by the IDs of their regions.
	chosen map[uint64][]byte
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

// EndWindow ends the current window. It splits a busy region if the key from the last window still divides
// its load. With ascending keys that is never so, and a split would only leave an idle region behind.
func (s *Splitter) EndWindow(ctx context.Context) {
	earlier := s.chosen
	s.chosen = make(map[uint64][]byte)
	for _, l := range s.recorder.TakeLoads() {
		switch key := earlier[l.Region.Id]; {
		case !s.limits.reachedBy(l):
		case l.dividedBy(key):
			s.split(ctx, l.Region, key)
		default:
			s.chosen[l.Region.Id] = Choose(l.Region, l.Samples)
		}
	}
}

func (t Thresholds) reachedBy(l *Load) bool {
	const seconds = uint64(Window / time.Second)
	return t.QPS > 0 && l.Requests/seconds >= t.QPS || t.Bytes > 0 && l.Bytes/seconds >= t.Bytes
}

// dividedBy reports whether the load confirms a key, which may be nil.
func (l *Load) dividedBy(key []byte) bool {
	return splits(l.Region, key) && imbalance(key, l.Samples) <= maxLaterImbalance
}

// splits reports whether a region has keys on both sides of a key.
func splits(r *metapb.Region, key []byte) bool {
	return bytes.Compare(key, r.StartKey) > 0 && region.Contains(r, key)
}
