package closed

import (
	"math"
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/proto/region"
)

// Replicas has the closed timestamps of a store's replicas. A pair counts from the time when the replica has
// applied its index and its region has the pair's version. Until then it waits. Publish has the one
// exception.
//
//   - A split leaves the timestamp that counts to all parts: what is closed stays closed. Pairs that wait
//     were computed for the whole region, and are dropped, because the other parts do not know their indexes.
//   - A merged region begins without a timestamp, and gets one at the next tick.
//   - A pair of an earlier term does not count. After the recovery of a lost majority, the log may have other
//     entries up to its index.
//
// Replicas is not safe for concurrent use.
type Replicas struct {
	storeID uint64
	view    func(regionID uint64) *machine.RegionView
	regions map[uint64]*replica
	// least is the result of Least for all regions, until changed is set.
	least   uint64
	changed bool
	// forgetAt is when Tick next looks for replicas that are gone.
	forgetAt machine.Instant
	silence
}

// replica has the pairs of one replica.
type replica struct {
	peerID uint64
	// region is the region to whose range the timestamp applies, and counts the pair that counts. Its timestamp
	// is 0 if there is none.
	region  *metapb.Region
	counts  Pair
	waiting []waitingPair
	// receivedPairs is the number of pairs that this replica has received.
	receivedPairs uint64
}

type waitingPair struct {
	term uint64
	Pair
}

// maxWaiting limits the waiting pairs of a replica that lags. If there are more, every second one is dropped.
// The oldest one remains. Otherwise no pair would ever count on a replica that is steadily far behind.
const maxWaiting = 8

// NewReplicas returns the closed timestamps of a store that has just started. view returns the published view
// of a region.
func NewReplicas(storeID uint64, view func(regionID uint64) *machine.RegionView) *Replicas {
	return &Replicas{storeID: storeID, view: view, regions: make(map[uint64]*replica), changed: true}
}

// Publish adds pairs of regions that this store leads. They count at once: their indexes are applied.
func (s *Replicas) Publish(closed []Closed) {
	for _, c := range closed {
		if r, v := s.look(c.RegionID); r != nil && v.Region.RegionEpoch.GetVersion() == c.Version {
			r.waiting = r.waiting[:0]
			r.count(c.Pair)
			r.receivedPairs++
		}
	}
	s.changed = true
}

// Receive handles a request of another store: it adds the pairs of the regions that the store leads, and
// confirms the leaders' terms.
func (s *Replicas) Receive(req *kvrpcpb.CheckLeaderRequest) *kvrpcpb.CheckLeaderResponse {
	resp := &kvrpcpb.CheckLeaderResponse{Ts: req.Ts}
	for _, info := range req.Regions {
		r, v := s.look(info.RegionId)
		if r == nil {
			continue
		}
		if Confirms(v, info.Term) {
			resp.Regions = append(resp.Regions, info.RegionId)
		}
		if p := info.ReadState; p != nil {
			r.add(waitingPair{info.Term, Pair{p.AppliedIndex, p.SafeTs, info.RegionEpoch.GetVersion()}})
			r.advance(v)
			r.receivedPairs++
		}
	}
	s.changed = true
	return resp
}

// look returns a region's replica and its present view, or nil if this store does not have the region's data.
func (s *Replicas) look(regionID uint64) (*replica, *machine.RegionView) {
	v := s.view(regionID)
	if v == nil || v.Gone || !v.Initialized {
		return nil, nil
	}
	r := s.regions[regionID]
	if r == nil || r.peerID != v.PeerID {
		r = &replica{peerID: v.PeerID, region: v.Region}
		s.regions[regionID] = r
	}
	if r.region != v.Region {
		s.follow(r, v)
	}
	r.advance(v)
	return r, v
}

// follow adapts a replica to its region's present range and members.
func (s *Replicas) follow(r *replica, v *machine.RegionView) {
	before := r.region
	r.region = v.Region
	if before.RegionEpoch.GetVersion() == v.Region.RegionEpoch.GetVersion() {
		return
	}
	for _, part := range v.Siblings {
		self := region.FindPeerOn(part, s.storeID)
		if self != nil && s.regions[part.Id] == nil && region.ContainsRange(before, part.StartKey, part.EndKey) {
			s.regions[part.Id] = &replica{
				peerID: self.Id, region: part, counts: Pair{0, r.counts.Timestamp, part.RegionEpoch.GetVersion()},
			}
		}
	}
	if !region.ContainsRange(before, v.Region.StartKey, v.Region.EndKey) {
		r.counts = Pair{}
	}
	r.counts.Version = v.Region.RegionEpoch.GetVersion()
}

// add adds a pair that waits.
func (r *replica) add(p waitingPair) {
	if len(r.waiting) == maxWaiting {
		for i := range maxWaiting / 2 {
			r.waiting[i] = r.waiting[2*i]
		}
		r.waiting = r.waiting[:maxWaiting/2]
	}
	r.waiting = append(r.waiting, p)
}

// advance removes the waiting pairs that count now, and those that never will.
func (r *replica) advance(v *machine.RegionView) {
	if len(r.waiting) == 0 {
		return
	}
	version := v.Region.RegionEpoch.GetVersion()
	r.waiting = slices.DeleteFunc(r.waiting, func(p waitingPair) bool {
		switch {
		case p.term < v.Term || p.Version < version:
			return true
		case p.Version > version || p.Index > v.Log.Applied:
			return false
		}
		r.count(p.Pair)
		return true
	})
}

// count replaces the pair that counts. The timestamp never goes back: a lock may be written later whose
// transaction began before, but it commits above.
func (r *replica) count(p Pair) {
	p.Timestamp, p.Index = max(p.Timestamp, r.counts.Timestamp), max(p.Index, r.counts.Index)
	r.counts = p
}

// Pair returns a region's latest pair, whether it counts or waits, and how many pairs this store has
// received.
func (s *Replicas) Pair(regionID uint64) (p Pair, heard uint64, ok bool) {
	r, _ := s.look(regionID)
	if r == nil {
		return Pair{}, 0, false
	}
	p = r.counts
	if n := len(r.waiting); n > 0 {
		p = r.waiting[n-1].Pair
		p.Timestamp = max(p.Timestamp, r.counts.Timestamp)
	}
	return p, r.receivedPairs, p.Timestamp > 0
}

// At returns the closed timestamp of a replica with this view, or 0. until, unless 0, is the last index that
// may be applied in a snapshot that is read at this timestamp.
func (s *Replicas) At(v *machine.RegionView) (ts, until uint64) {
	r, now := s.look(v.Region.Id)
	if r == nil || now.PeerID != v.PeerID || now.Region.RegionEpoch.GetVersion() != v.Region.RegionEpoch.GetVersion() {
		return 0, 0
	}
	return r.counts.Timestamp, s.until(v)
}

// Least returns the least closed timestamp of the regions that overlap the range [start, end) of stored keys.
// It ignores regions without one, and returns 0 if there is no other. An empty end means that there is none.
func (s *Replicas) Least(start, end []byte) uint64 {
	all := len(start) == 0 && len(end) == 0
	if all && !s.changed {
		return s.least
	}
	least, asked := uint64(math.MaxUint64), &metapb.Region{StartKey: start, EndKey: end}
	for id, known := range s.regions { // order-free: a minimum
		if known.counts.Timestamp >= least {
			continue // look cannot lower it, and costs most of this loop
		}
		r, _ := s.look(id)
		if r != nil && r.counts.Timestamp > 0 && region.Overlaps(r.region, asked) {
			least = min(least, r.counts.Timestamp)
		}
	}
	if least == math.MaxUint64 {
		least = 0
	}
	if all {
		s.least, s.changed = least, false
	}
	return least
}

// Slowest returns the region with the least closed timestamp among those that this store leads, or among the
// others. It returns the zero value if none has a timestamp.
func (s *Replicas) Slowest(leads bool) (slowest Closed) {
	for id := range s.regions { // order-free: of equal timestamps, the least region
		r, v := s.look(id)
		if r == nil || v.IsLeader != leads || r.counts.Timestamp == 0 {
			continue
		}
		if ts := slowest.Timestamp; ts == 0 || r.counts.Timestamp < ts || r.counts.Timestamp == ts && id < slowest.RegionID {
			slowest = Closed{id, v.Term, r.counts}
		}
	}
	return slowest
}

// forgetEvery is how often the memory of replicas that are gone is freed. All methods ignore such replicas.
const forgetEvery = machine.Instant(30 * time.Second)

// Tick forgets the replicas that are gone. heard is when the store last heard from the scheduler.
func (s *Replicas) Tick(now, heard machine.Instant) {
	if now >= s.forgetAt {
		s.forgetAt = now + forgetEvery
		s.forget()
	}
	s.changed = true
	s.silence.tick(s, now, heard)
}

func (s *Replicas) forget() {
	for id, r := range s.regions { // order-free: each replica is judged alone
		if v := s.view(id); v == nil || v.Gone || v.PeerID != r.peerID {
			delete(s.regions, id)
		}
	}
}

// silence protects stale reads from gc while the store has no contact with the scheduler. Gc eventually stops
// waiting for such a store, so the store's safe point may be outdated: the leader may delete a version that a
// read here still needs. After maxSilence, a replica therefore serves stale reads only while it has applied
// no further entry, because that entry could be such a deletion.
type silence struct {
	long bool
	// applied has the applied indexes of the regions when the silence became long.
	applied map[uint64]uint64
}

// maxSilence is below the time after which gc does not wait for a silent store any more.
const maxSilence = machine.Instant(time.Minute)

func (s *silence) tick(all *Replicas, now, heard machine.Instant) {
	if now-heard < maxSilence {
		*s = silence{}
		return
	}
	if s.long {
		return
	}
	s.long, s.applied = true, make(map[uint64]uint64, len(all.regions))
	for id := range all.regions { // order-free: each region has its own entry
		if v := all.view(id); v != nil {
			s.applied[id] = v.Log.Applied
		}
	}
}

// until returns the last index that may be applied, or 0 for any.
func (s *silence) until(v *machine.RegionView) uint64 {
	if !s.long {
		return 0
	}
	return max(s.applied[v.Region.Id], 1)
}
