// Package traffic (internal) estimates how much is read from and written to each region of a store. The
// scheduler spreads and shows this load, and the store splits busy regions, whatever their size, so that
// their load can be spread.
//
// Reads are sampled at the engine: one of many, chosen at random, represents all of them. A read that
// is not sampled costs one random number and no lock. The Recorder adds up these and all writes in two
// places. Heartbeats report the flows: the heartbeat of a region's leader reports the region's flow, and the
// store's heartbeat the store's flow. At the end of each window of time, the Splitter gets the loads, with a
// uniform sample of their keys, and looks for a key that divides each of the busiest regions (split_key.go).
// The store's heartbeats report the result, and the scheduler decides about a split. The Splitter itself
// splits only regions whose load exceeds its thresholds. The split is an ordinary one: it may fail, for
// instance because the store no longer leads the region.
//
// Nothing that raft decides depends on the counts. A nil Recorder records nothing.
package traffic

import (
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/proto/registration"
)

const (
	// sampleEvery is the number of requests that one sample represents.
	sampleEvery = 32
	// maxFlows limits the number of regions. If this store no longer leads a region, no heartbeat reports the
	// region's counts, and they are deleted after keptFor.
	maxFlows = 1 << 16
	keptFor  = 10 * time.Minute
)

// Amount is the amount read, or the amount written.
type Amount struct{ Bytes, Keys uint64 }

// Flow is what was read and written between two points in time.
type Flow struct {
	Read, Written Amount
	Since, Until  time.Time
	// Reads counts the gets and scans.
	Reads uint64
}

func (f *Flow) idle() bool { return f.Reads == 0 && f.Written == Amount{} }

func (f *Flow) add(q Request, times uint64) {
	a := &f.Written
	if !q.Write {
		a = &f.Read
		f.Reads += times
	}
	a.Bytes += times * q.Bytes
	a.Keys += times * q.Keys
}

func (f *Flow) work() registration.Work {
	return registration.Work{
		Reads: f.Reads, ReadKeys: f.Read.Keys, ReadBytes: f.Read.Bytes,
		WrittenKeys: f.Written.Keys, WrittenBytes: f.Written.Bytes,
	}
}

// Request is a read or a write of Keys keys: of Start if End is empty, otherwise in the range [Start, End).
type Request struct {
	Write       bool
	Start, End  []byte
	Keys, Bytes uint64
}

// Recorder records requests. Its methods are safe for concurrent use.
type Recorder struct {
	draw func() uint64
	now  func() time.Time

	mu    sync.Mutex
	flows map[uint64]*Flow
	store Flow
	swept time.Time
	// recent has the regions' flows since TakeBusiest was called at recentSince.
	recent      map[uint64]Flow
	recentSince time.Time
	// loads are those of the current window; nil without a Splitter.
	loads map[uint64]*Load
	// windows counts the complete windows, and busiest is the result of the last one.
	windows uint64
	busiest []registration.BusyRegion
}

// NewRecorder returns a recorder that gets random numbers from draw, which must be safe for concurrent use.
func NewRecorder(draw func() uint64, now func() time.Time) *Recorder {
	at := now()
	return &Recorder{
		draw: draw, now: now, flows: make(map[uint64]*Flow), store: Flow{Since: at}, swept: at,
		recent: make(map[uint64]Flow), recentSince: at,
	}
}

// Chosen reports whether the caller must add the current request.
func (r *Recorder) Chosen() bool { return r != nil && r.draw()%sampleEvery == 0 }

// Pick returns the index of the key that represents a request for n keys.
func (r *Recorder) Pick(n int) int { return int(r.draw() % uint64(n)) }

// Add records a request to a region that Chosen selected.
func (r *Recorder) Add(of *metapb.Region, q Request) { r.add(of, q, sampleEvery, true) }

// AddWrite records a write. Call it for each one: writes are batches of very different sizes, and a few
// samples of them would make regions with equal loads seem unequal.
//
// The chance that a write's key is sampled grows with its number of keys. A busy region has large batches, so
// with one chance for each batch, a few reads would outweigh thousands of puts in the choice of a split key.
func (r *Recorder) AddWrite(of *metapb.Region, q Request) {
	r.add(of, q, 1, r.draw()%sampleEvery < q.Keys)
}

// SampleMore follows AddWrite. It samples further keys of a batch that is large enough for several samples.
// A few large batches would otherwise leave too few samples to divide the load.
func (r *Recorder) SampleMore(of *metapb.Region, keys int, keyAt func(i int) []byte) {
	const most = 32 // a single large transaction must not choose the split key
	if keys <= sampleEvery {
		return
	}
	samples := (keys + r.Pick(sampleEvery)) / sampleEvery // rounded up or down at random
	for range min(samples, most) - 1 {
		r.addKey(of.Id, keyAt(r.Pick(keys)))
	}
}

// add counts a request as if it had occurred a number of times. With withKey, it may sample the request's
// key.
func (r *Recorder) add(of *metapb.Region, q Request, times uint64, withKey bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.store.add(q, times)
	r.addRecent(of.Id, q, times)
	f := r.flows[of.Id]
	if f == nil && len(r.flows) < maxFlows {
		f = &Flow{Since: r.now()}
		r.flows[of.Id] = f
	}
	if f != nil {
		f.add(q, times)
	}
	if r.loads != nil {
		r.sample(of, q, times, withKey)
	}
}

// TakeRegion returns and resets a region's flow. It returns false if the flow is empty and was empty the last
// time.
func (r *Recorder) TakeRegion(region uint64) (Flow, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now, f := r.now(), r.flows[region]
	r.sweep(now)
	if f == nil {
		return Flow{}, false
	}
	if f.idle() {
		delete(r.flows, region)
	} else {
		r.flows[region] = &Flow{Since: now}
	}
	f.Until = now
	return *f, true
}

// TakeStore returns and resets the flow of all regions together.
func (r *Recorder) TakeStore() Flow {
	r.mu.Lock()
	defer r.mu.Unlock()
	f := r.store
	f.Until = r.now()
	r.store = Flow{Since: f.Until}
	return f
}

// sweep deletes the counts that no heartbeat has reported for keptFor.
func (r *Recorder) sweep(now time.Time) {
	if now.Sub(r.swept) < keptFor {
		return
	}
	r.swept = now
	for id, f := range r.flows {
		if now.Sub(f.Since) >= keptFor {
			delete(r.flows, id)
		}
	}
}
