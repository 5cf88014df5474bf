package dashboard

import (
	"bytes"
	"encoding/hex"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/scheduler/cluster"
)

const (
	// hottest is the number of regions with the most traffic that are listed.
	hottest = 8
	// keptStrips is the maximum number of cached strips. A strip is valid for keptFor, or for keptShare times
	// the time of its computation if that is longer. So even very many regions use only this share of one
	// processor.
	keptStrips = 16
	keptFor    = 900 * time.Millisecond
	keptShare  = 10
)

// stripJSON is a range of the key space in pieces with about the same number of regions.
type stripJSON struct {
	Start   string       `json:"start"`
	End     string       `json:"end"`
	Regions int          `json:"regions"`
	Buckets []bucket     `json:"buckets"`
	Hottest []regionLoad `json:"hottest"`
	Printed *printer     `json:"printed"`
}

// bucket is one piece: some adjacent regions.
type bucket struct {
	// Start is the bucket's first key. The bucket ends where the next one begins, or at the end of the strip.
	Start hexKey `json:"start"`
	// N is the number of regions, and Region the first one.
	N      int    `json:"n"`
	Region uint64 `json:"region"`
	Size   uint64 `json:"size"`
	Keys   uint64 `json:"keys"`
	// Read and Write are the sums over all regions. ReadMost and WriteMost are the values of the region with the
	// most traffic, so that one hot region is visible among a thousand cold ones.
	Read      uint64 `json:"read"`
	Write     uint64 `json:"write"`
	ReadMost  uint64 `json:"read_most"`
	WriteMost uint64 `json:"write_most"`
	BothMost  uint64 `json:"both_most"`
	// Unavailable is the number of regions without a majority of living replicas, and Leaderless of those
	// without a known leader. Down is the number of regions with a peer that does not answer its leader, and
	// Pending of those with a peer that has not caught up.
	Unavailable int `json:"unavailable,omitempty"`
	Leaderless  int `json:"leaderless,omitempty"`
	Down        int `json:"down,omitempty"`
	Pending     int `json:"pending,omitempty"`
	// Degraded is the number of available regions with a peer on a store that does not report. A hibernating
	// region does not notice that, so it is not Down.
	Degraded int `json:"degraded,omitempty"`
	// Holes is the number of ranges before regions of this bucket for which no region has been reported.
	Holes int `json:"holes,omitempty"`
}

// regionLoad is a region with its traffic.
type regionLoad struct {
	ID     uint64 `json:"id"`
	Start  hexKey `json:"start"`
	Leader uint64 `json:"leader"`
	loadJSON
}

// hexKey is a key in hexadecimal digits.
type hexKey []byte

// MarshalText implements encoding.TextMarshaler.
func (k hexKey) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, k), nil }

// fold creates a strip from regions in key order, without knowing their number in advance: when all buckets
// are used, it merges each pair into one.
type fold struct {
	present
	most  int // an even number
	width int // regions per bucket
	strip stripJSON
	end   []byte
	begun bool
}

func newFold(p present, most int) *fold {
	return &fold{
		present: p, most: max(2, most&^1), width: 1, strip: stripJSON{Buckets: []bucket{}, Hottest: []regionLoad{}},
	}
}

func (f *fold) add(r *cluster.Region) {
	load := f.load(r)
	one := bucketOf(r, load)
	if !f.available(r) {
		one.Unavailable = 1
	} else if slices.ContainsFunc(r.Meta.Peers, func(p *metapb.Peer) bool { return !f.alive(p.StoreId) }) {
		one.Degraded = 1
	}
	if f.begun && !bytes.Equal(f.end, r.Meta.StartKey) {
		one.Holes = 1
	}
	f.begun, f.end = true, r.Meta.EndKey
	f.strip.Regions++
	f.rank(r, load)
	last := len(f.strip.Buckets) - 1
	if last >= 0 && f.strip.Buckets[last].N < f.width {
		f.strip.Buckets[last].take(&one)
		return
	}
	if last+1 == f.most {
		f.halve()
	}
	f.strip.Buckets = append(f.strip.Buckets, one)
}

func (f *fold) halve() {
	for i := 0; i < f.most; i += 2 {
		f.strip.Buckets[i].take(&f.strip.Buckets[i+1])
		f.strip.Buckets[i/2] = f.strip.Buckets[i]
	}
	f.strip.Buckets = f.strip.Buckets[:f.most/2]
	f.width *= 2
}

// rank keeps the regions with the most traffic, in descending order.
func (f *fold) rank(r *cluster.Region, load loadJSON) {
	list, flow := f.strip.Hottest, load.flow()
	if flow == 0 || len(list) == hottest && flow <= list[hottest-1].flow() {
		return
	}
	l := regionLoad{ID: r.ID(), Start: r.Meta.StartKey, Leader: r.LeaderStore(), loadJSON: load}
	at := slices.IndexFunc(list, func(other regionLoad) bool { return other.flow() < flow })
	if at < 0 {
		at = len(list)
	}
	list = slices.Insert(list, at, l)
	f.strip.Hottest = list[:min(len(list), hottest)]
}

func bucketOf(r *cluster.Region, l loadJSON) bucket {
	b := bucket{
		Start: r.Meta.StartKey, N: 1, Region: r.ID(), Size: l.Size, Keys: l.Keys,
		Read: l.Read.Bytes, Write: l.Write.Bytes, ReadMost: l.Read.Bytes, WriteMost: l.Write.Bytes, BothMost: l.flow(),
	}
	if r.Leader == nil {
		b.Leaderless = 1
	}
	if len(r.Down) > 0 {
		b.Down = 1
	}
	if len(r.Pending) > 0 {
		b.Pending = 1
	}
	return b
}

// take merges the next bucket into this one.
func (b *bucket) take(next *bucket) {
	b.N += next.N
	b.Size += next.Size
	b.Keys += next.Keys
	b.Read += next.Read
	b.Write += next.Write
	b.ReadMost, b.WriteMost, b.BothMost = max(b.ReadMost, next.ReadMost), max(b.WriteMost, next.WriteMost),
		max(b.BothMost, next.BothMost)
	b.Unavailable += next.Unavailable
	b.Leaderless += next.Leaderless
	b.Down += next.Down
	b.Degraded += next.Degraded
	b.Pending += next.Pending
	b.Holes += next.Holes
}

// makeStrip aggregates the regions that overlap [start, end), one page at a time.
func makeStrip(s Source, o Overview, start, end []byte, most int) *stripJSON {
	f := newFold(presentOf(s, o), most)
	for at := start; ; {
		list := s.Regions(at, end)
		for _, r := range list {
			f.add(r)
		}
		if len(list) == 0 {
			break
		}
		at = list[len(list)-1].Meta.EndKey
		if len(at) == 0 || len(end) > 0 && bytes.Compare(at, end) >= 0 {
			break
		}
	}
	f.strip.Start, f.strip.End = hex.EncodeToString(start), hex.EncodeToString(end)
	return &f.strip
}

func (s *stripJSON) printKeys() {
	s.Printed.addBoundary(fromHex(s.Start))
	s.Printed.addBoundary(fromHex(s.End))
	for _, b := range s.Buckets {
		s.Printed.addBoundary(b.Start)
	}
	for _, r := range s.Hottest {
		s.Printed.addBoundary(r.Start)
	}
}

// strips caches recent strips.
type strips struct {
	mu     sync.Mutex // held while a strip is computed
	source Source     // of the cached strips
	kept   map[stripKey]keptStrip
}

type stripKey struct {
	start, end string
	most       int
}

type keptStrip struct {
	strip *stripJSON
	until time.Time
}

func (c *strips) get(s Source, start, end []byte, most int) *stripJSON {
	c.mu.Lock()
	defer c.mu.Unlock()
	key, began := stripKey{string(start), string(end), most}, time.Now()
	if k, ok := c.kept[key]; ok && c.source == s && began.Before(k.until) {
		return k.strip
	}
	if c.source != s || len(c.kept) >= keptStrips {
		c.source, c.kept = s, make(map[stripKey]keptStrip)
	}
	o := s.Overview(1)
	strip := makeStrip(s, o, start, end, most)
	strip.Printed = newPrinter(o)
	strip.printKeys()
	done := time.Now()
	c.kept[key] = keptStrip{strip, done.Add(max(keptFor, keptShare*done.Sub(began)))}
	return strip
}

func (h *Handler) strip(s Source, r *http.Request) (any, error) {
	most, err := number(r, "buckets", defaultBuckets, 2, maxBuckets)
	if err != nil {
		return nil, err
	}
	start, err := key(r, "start")
	if err != nil {
		return nil, err
	}
	end, err := key(r, "end")
	if err != nil {
		return nil, err
	}
	return h.strips.get(s, start, end, most), nil
}

func decimal(n uint64) string { return strconv.FormatUint(n, 10) }
