package main

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
)

// scenario is one log under one load.
type scenario struct {
	Log     string `json:"log"` // pebble or segment
	Regions int    `json:"regions"`
	Size    int    `json:"size"` // size of an entry's payload
	// Skewed gives all entries of a batch except one to a tenth of the regions. The other regions get that one
	// in turn.
	Skewed bool `json:"skewed"`
	// Keep is the number of entries in a region's log, unless all logs together exceed LiveBytes.
	Keep      int   `json:"keep"`
	LiveBytes int64 `json:"live_bytes"`
	// SegmentBytes is the size of a segment, MemTableBytes the size of pebble's memtables; 0 means the product's
	// default.
	SegmentBytes  int64         `json:"segment_bytes"`
	MemTableBytes int           `json:"memtable_bytes,omitempty"`
	Warmup        time.Duration `json:"warmup_ns"`
	Duration      time.Duration `json:"duration_ns"`
}

func (s *scenario) name() string {
	skewed := ""
	if s.Skewed {
		skewed = ", skewed"
	}
	return fmt.Sprintf("%d × %d B%s", s.Regions, s.Size, skewed)
}

// kept returns the approximate number of entries that each region keeps.
func (s *scenario) kept() int {
	return max(8, min(s.Keep, int(s.LiveBytes/int64(s.Regions)/int64(s.Size))))
}

// entriesPerBatch returns the number of entries that the log writer finds after a sync. A region has one of
// its own entries in flight at a time. About half of the time this entry is being written to the log;
// otherwise it is being replicated or applied. In a cluster of three stores under 256 clients, this gives 1
// entry per batch with one region, and 23 with 48 regions, on every store, counting leaders and followers.
// There are never more entries than concurrent clients.
func (s *scenario) entriesPerBatch() int {
	const clients = 256
	return max(1, min(s.Regions, clients)/2)
}

// log is the part of a raft log that the benchmark uses: the operations of the log writer, and enough to
// check that no entry is lost.
type log interface {
	Write(updates []logstore.Update) error
	Entries(region, lo, hi, maxBytes uint64) ([]eraftpb.Entry, error)
	State(region uint64) (*raft_serverpb.RaftLocalState, error)
}

// region is a region that the load writes to; it has the entries [first, next).
type region struct {
	id          uint64
	first, next uint64
	state       raft_serverpb.RaftLocalState
	entry       [1]eraftpb.Entry
}

// load creates batches like those of the log writer.
type load struct {
	scenario
	regions []region
	turn    int // the next region to write to
	cold    int // the next one of the rarely written regions
	updates []logstore.Update
	cuts    []logstore.Update // are added to the next batch
	random  []byte            // source of payloads that do not compress
	rng     *rand.Rand
}

func newLoad(s scenario) *load {
	l := &load{
		scenario: s, regions: make([]region, s.Regions), rng: rand.New(rand.NewPCG(1, 1)),
		random: make([]byte, 1<<20+s.Size),
	}
	for i := range l.random {
		l.random[i] = byte(l.rng.Uint32())
	}
	for i := range l.regions {
		r := &l.regions[i]
		r.id, r.first, r.next = uint64(i+2), 6, 6
		r.state.HardState = &eraftpb.HardState{Term: 5, Vote: 1}
	}
	return l
}

func (l *load) payload() []byte {
	at := l.rng.IntN(1 << 20)
	return l.random[at : at+l.Size]
}

// fill writes the entries that the regions have at the start of the run. The regions will be cut at different
// times, like regions of different ages.
func (l *load) fill(to log) error {
	const batchBytes = 1 << 20
	size := 0
	l.updates = l.updates[:0]
	for i := range l.regions {
		r := &l.regions[i]
		n := l.kept()*3/4 + i*l.kept()/2/len(l.regions)
		for range n {
			e := eraftpb.Entry{Term: 5, Index: r.next, Data: l.payload()}
			if k := len(l.updates); k > 0 && l.updates[k-1].RegionID == r.id {
				l.updates[k-1].Entries = append(l.updates[k-1].Entries, e)
			} else {
				l.updates = append(l.updates, logstore.Update{
					RegionID: r.id, Entries: []eraftpb.Entry{e}, OldLast: r.next - 1,
					State: &r.state,
				})
			}
			r.state.LastIndex = r.next
			r.next++
			if size += l.Size; size >= batchBytes {
				if err := to.Write(l.updates); err != nil {
					return err
				}
				size, l.updates = 0, l.updates[:0]
			}
		}
	}
	return to.Write(append(l.updates, logstore.Update{RegionID: l.regions[0].id, Sync: true}))
}

// batch returns the next batch, which is valid until the next call.
func (l *load) batch() []logstore.Update {
	l.updates = append(l.updates[:0], l.cuts...)
	l.cuts = l.cuts[:0]
	n := l.entriesPerBatch()
	hot := len(l.regions)
	if l.Skewed {
		hot = max(1, hot/10)
		n = min(n, hot)
	}
	for i := range n {
		if l.Skewed && i == n-1 && hot < len(l.regions) {
			l.propose(&l.regions[hot+l.cold%(len(l.regions)-hot)])
			l.cold++
			break
		}
		l.propose(&l.regions[l.turn%hot])
		l.turn++
	}
	return l.updates
}

// propose adds an entry to the batch. If a region has a quarter more entries than it should keep, the next
// batch cuts it to a quarter less, at the point where the product would have synced the data engine. With the
// default of 1,000 kept entries this happens every 500 entries, as in the product.
func (l *load) propose(r *region) {
	r.entry[0] = eraftpb.Entry{Term: 5, Index: r.next, Data: l.payload()}
	r.state.LastIndex, r.state.HardState.Commit = r.next, r.next-1
	l.updates = append(l.updates, logstore.Update{
		RegionID: r.id, Entries: r.entry[:], OldLast: r.next - 1,
		State: &r.state, Sync: true,
	})
	r.next++
	if keep := uint64(l.kept()); r.next-r.first > keep*5/4 {
		r.first = r.next - keep*3/4
		l.cuts = append(l.cuts, logstore.Update{RegionID: r.id, CompactTo: r.first})
	}
}
