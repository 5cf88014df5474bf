package raftstore

import (
	"bytes"
	"cmp"
	stderrors "errors"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
)

// tableSize derives the size of a region from the properties of the engine's tables, so that a store need not
// read all its data whenever leaders change or a part of it is overwritten.
//
// The properties alone would mislead in two ways. They include overwritten and deleted pairs. And a table
// that crosses the region's boundary is divided between the regions in proportion to their compressed bytes,
// which is wrong if the neighbor's data compresses differently. So both ends of the region are read as
// probes, and the share of the stored data that is live in them is assumed for the whole region. If the
// probes disagree, or much is deleted, there is no result.
type tableSize struct {
	sizer engine.Sizer
	snap  engine.Snapshot
	paced pacedReader
}

// A probe has at least probeBytes and probeKeys. The properties of a smaller range are too coarse, because
// they count whole blocks.
const (
	probeBytes = 2 << 20
	probeKeys  = 1024
)

// The properties are used only if deletes are at most maxDeleted of the stored pairs, the live share of each
// probe is at least minLive, and these shares differ by at most tolerance.
const (
	maxDeleted = 1.0 / 16
	minLive    = 2.0 / 3
	tolerance  = 1.0 / 8
)

type regionSize struct{ bytes, keys uint64 }

// farBelow reports whether an estimate is so far below the limits that its error does not matter.
func (s regionSize) farBelow(l *machine.SplitLimits) bool {
	return float64(s.bytes) < (1-tolerance)*float64(l.MaxSize) && float64(s.keys) < (1-tolerance)*float64(l.MaxKeys)
}

// ofRegion returns a region's size, or false if the region must be read or the pace has refused.
func (t *tableSize) ofRegion(r *metapb.Region) (sum regionSize, ok bool, err error) {
	for _, cf := range engine.DataCFs {
		size, ok, err := t.ofRange(cf, engine.Range{Start: r.StartKey, End: rangeEnd(r)})
		if stderrors.Is(err, errRefused) {
			return regionSize{}, false, nil
		}
		if err != nil || !ok {
			return regionSize{}, false, err
		}
		sum = regionSize{sum.bytes + size.bytes, sum.keys + size.keys}
	}
	return sum, true, nil
}

func (t *tableSize) ofRange(cf engine.CF, r engine.Range) (size regionSize, ok bool, err error) {
	first, err := t.probe(cf, r, false)
	if err != nil || first.whole {
		return first.live, true, err
	}
	all, err := t.sizer.Stored(cf, r)
	if err != nil || all.RangeDeletes || float64(all.Deletes) > maxDeleted*float64(all.Pairs) {
		return size, false, err
	}
	last, err := t.probe(cf, r, true)
	if err != nil || last.whole {
		return last.live, true, err
	}
	liveBytes, bytesAgree := liveShare(first.live.bytes, first.stored.Bytes, last.live.bytes, last.stored.Bytes)
	liveKeys, keysAgree := liveShare(first.live.keys, first.stored.Pairs, last.live.keys, last.stored.Pairs)
	size = regionSize{uint64(liveBytes * float64(all.Bytes)), uint64(liveKeys * float64(all.Pairs))}
	return size, bytesAgree && keysAgree, nil
}

// liveShare returns the mean of two probes' live shares, and reports whether the mean may be assumed for the
// data between the probes.
func liveShare(liveA, storedA, liveB, storedB uint64) (share float64, ok bool) {
	a, b := float64(liveA)/float64(max(1, storedA)), float64(liveB)/float64(max(1, storedB))
	low, high := min(a, b), max(a, b)
	return (a + b) / 2, low >= minLive && high <= 1+tolerance && high-low <= tolerance
}

// probe is one end of a range.
type probe struct {
	live regionSize
	// whole is true if the range has no other pairs. Otherwise stored is what the engine stores in this end.
	whole  bool
	stored engine.Stored
}

// errRefused ends the probes when their pace has refused. On a slow disk, they would delay the store's stop.
var errRefused = errors.NewNoStackError("the pace has refused")

// probe reads the beginning of a range, or its end.
func (t *tableSize) probe(cf engine.CF, r engine.Range, fromEnd bool) (p probe, err error) {
	it, err := t.snap.NewIterator(cf, engine.IterOptions{Lower: r.Start, Upper: r.End, KeyOnly: true})
	if err != nil {
		return p, err
	}
	seek, step, boundary := it.SeekGE, it.Next, &r.End
	if fromEnd {
		seek, step, boundary = it.SeekLT, it.Prev, &r.Start
	}
	more := seek(nil)
	for ; more && (p.live.bytes < probeBytes || p.live.keys < probeKeys); more = step() {
		size := len(it.Key()) + it.ValueLen()
		p.live = regionSize{p.live.bytes + uint64(size), p.live.keys + 1}
		t.paced.count(size)
		if cf == engine.Lock { // thousands of released locks may lie before the next one
			t.paced.pay()
		}
		if t.paced.refused {
			return p, cmp.Or(it.Close(), errRefused)
		}
	}
	if p.whole = !more; more {
		*boundary = bytes.Clone(it.Key())
	}
	if err := it.Close(); err != nil || p.whole {
		return p, err
	}
	p.stored, err = t.sizer.Stored(cf, r)
	return p, err
}
