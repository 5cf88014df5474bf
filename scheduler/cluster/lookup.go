package cluster

import (
	"bytes"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/keyrange"
)

// Region returns a region; nil if the id is unknown.
func (p *Cluster) Region(id uint64) *Region {
	return regionOf(p.regions.Get(id))
}

// RegionCount returns the number of known regions.
func (p *Cluster) RegionCount() int { return p.regions.Len() }

// Heard returns the number of regions that have reported in this term; the others are known only from durable
// data.
func (p *Cluster) Heard() int { return p.reportedRegions }

// RegionOf returns the region that holds key. It returns nil if the key is in a hole, which exists between
// the reports of the two halves of a split (P4).
func (p *Cluster) RegionOf(key []byte) *Region { return regionOf(p.regions.Find(key)) }

// RegionBefore returns the region before the one that holds key; nil if that is the first, or if either is
// unknown.
func (p *Cluster) RegionBefore(key []byte) *Region {
	at := p.regions.Find(key)
	if at == nil {
		return nil
	}
	return regionOf(p.regions.Before(at.Region.StartKey))
}

// RegionAfter returns the region that begins where r ends; nil if r is the last, or the next one is unknown.
func (p *Cluster) RegionAfter(r *Region) *Region {
	if len(r.Meta.EndKey) == 0 {
		return nil
	}
	next := p.regions.Find(r.Meta.EndKey)
	if next == nil || !bytes.Equal(next.Region.StartKey, r.Meta.EndKey) {
		return nil
	}
	return next.Value.region
}

// Scan returns at most limit regions (all if limit is not positive) that overlap [start, end), in key order;
// an empty end means the end of the key space.
func (p *Cluster) Scan(start, end []byte, limit int) []*Region {
	var list []*Region
	for e := range p.regions.Overlapping(start, end) {
		list = append(list, e.Value.region)
		if len(list) == limit {
			break
		}
	}
	return list
}

// CheckRanges returns an error for ranges that are not in order, overlap, or end before they begin.
func CheckRanges(ranges []keyrange.Range) error {
	for i, rg := range ranges {
		switch {
		case len(rg.End) > 0 && bytes.Compare(rg.Start, rg.End) > 0:
			return errors.Errorf("range %d ends at %X, before its start %X", i+1, rg.End, rg.Start)
		case i > 0 && (len(ranges[i-1].End) == 0 || bytes.Compare(rg.Start, ranges[i-1].End) < 0):
			return errors.Errorf("range %d begins at %X, before the end %X of the range before it", i+1, rg.Start,
				ranges[i-1].End)
		}
	}
	return nil
}

// ScanRanges returns the regions that overlap any of the ranges, each region once, and at most limit in all
// (no limit if it is not positive). The ranges must satisfy CheckRanges. whole is true if no key of the
// ranges is in a hole; if the limit cuts the list, this applies only up to the last returned region.
func (p *Cluster) ScanRanges(ranges []keyrange.Range, limit int) (list []*Region, whole bool) {
	whole = true
	for _, rg := range ranges {
		// The last region of the previous range may also hold the first keys of this one.
		again := 0
		if n := len(list); n > 0 && (len(list[n-1].Meta.EndKey) == 0 || bytes.Compare(list[n-1].Meta.EndKey, rg.Start) > 0) {
			again = 1
		}
		left := 0
		if limit > 0 {
			if len(list) == limit {
				return list, whole
			}
			left = limit - len(list) + again
		}
		found := p.Scan(rg.Start, rg.End, left)
		whole = whole && covers(found, rg, left > 0 && len(found) == left)
		list = append(list, found[min(again, len(found)):]...)
	}
	return list, whole
}

// covers reports whether the regions leave no hole in rg; cut means that there may be more regions.
func covers(regions []*Region, rg keyrange.Range, cut bool) bool {
	at := rg.Start
	for i, r := range regions {
		if bytes.Compare(r.Meta.StartKey, at) > 0 {
			return false
		}
		at = r.Meta.EndKey
		if len(at) == 0 {
			return i == len(regions)-1
		}
	}
	return cut || (len(rg.End) > 0 && bytes.Compare(at, rg.End) >= 0)
}
