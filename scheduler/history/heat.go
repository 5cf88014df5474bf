package history

import (
	"encoding/hex"
	"maps"
	"slices"
	"time"
)

const (
	// MaxRanges is the maximum number of ranges in a sample, and of rows in a heat map.
	MaxRanges = 96
	// longestKey is the size to which keys are cut: twelve groups of an encoded key.
	longestKey = 12 * 9
)

// Range is some adjacent regions in a sample of the key space. It ends where the next one begins.
type Range struct {
	Start string
	// Read and Write are bytes per second.
	Read, Write float32
	// Unavailable is set if one of the regions has lost its majority.
	Unavailable bool
}

// Sample records the traffic of the key space, in at most MaxRanges ranges in key order. The history keeps
// the slice. Samples with different boundaries have no average, so a step keeps one with unavailable regions,
// or else its busiest.
func (h *History) Sample(at time.Time, ranges []Range) {
	for i, r := range ranges {
		if len(r.Start) > longestKey {
			ranges[i].Start = string([]byte(r.Start[:longestKey])) // a copy, which frees the rest
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for i := range tiers {
		c, step := h.chunkAt(i, at.UnixMilli())
		c.sample(step, ranges)
	}
}

func (c *chunk) sample(step int, ranges []Range) {
	if len(ranges) == 0 {
		return
	}
	unavailable, traffic := weigh(ranges)
	if u, t := weigh(c.Heat[step]); unavailable && !u || unavailable == u && traffic >= t {
		c.Heat[step], c.dirty = ranges, true
	}
}

func weigh(ranges []Range) (unavailable bool, traffic float32) {
	for _, r := range ranges {
		unavailable, traffic = unavailable || r.Unavailable, traffic+r.Read+r.Write
	}
	return unavailable, traffic
}

// HeatMap is the traffic of the key space over time.
type HeatMap struct {
	// Start has the first key of each row, in hexadecimal digits.
	Start []string `json:"start"`
	// Columns has one for each step; nil if the step has no sample.
	Columns []*Column `json:"columns"`
}

// Column has the bytes per second of each row, and the numbers of the rows with unavailable regions.
type Column struct {
	Read        []uint64 `json:"read"`
	Write       []uint64 `json:"write"`
	Unavailable []int    `json:"unavailable,omitempty"`
	// Spans are the ranges with traffic that overlap several rows, such as a region before its split. Nothing
	// shows which of these rows had the traffic. Each span is its first row, the row after its last, and its
	// bytes per second of reads and of writes.
	Spans [][4]uint64 `json:"spans,omitempty"`
}

// heatMap gives samples common rows, chosen evenly from all their boundaries.
func heatMap(samples [][]Range) HeatMap {
	boundaries := map[string]bool{"": true}
	for _, ranges := range samples {
		for _, r := range ranges {
			boundaries[r.Start] = true
		}
	}
	all := slices.Sorted(maps.Keys(boundaries))
	rows := make([]string, min(len(all), MaxRanges))
	m := HeatMap{Start: make([]string, len(rows)), Columns: make([]*Column, len(samples))}
	for i := range rows {
		rows[i] = all[i*len(all)/len(rows)]
		m.Start[i] = hex.EncodeToString([]byte(rows[i]))
	}
	for i, ranges := range samples {
		if len(ranges) > 0 {
			m.Columns[i] = project(ranges, rows)
		}
	}
	return m
}

// project divides the traffic of each range equally among the rows that it overlaps.
func project(ranges []Range, rows []string) *Column {
	c := &Column{Read: make([]uint64, len(rows)), Write: make([]uint64, len(rows))}
	first := 0
	for i, r := range ranges {
		for first+1 < len(rows) && rows[first+1] <= r.Start {
			first++
		}
		end := first + 1
		for end < len(rows) && (i+1 == len(ranges) || rows[end] < ranges[i+1].Start) {
			end++
		}
		if end-first > 1 && r.Read+r.Write > 0 {
			c.Spans = append(c.Spans, [4]uint64{uint64(first), uint64(end), uint64(r.Read), uint64(r.Write)})
		}
		for row := first; row < end; row++ {
			c.Read[row] += uint64(r.Read) / uint64(end-first)
			c.Write[row] += uint64(r.Write) / uint64(end-first)
			if r.Unavailable {
				c.Unavailable = append(c.Unavailable, row)
			}
		}
	}
	c.Unavailable = slices.Compact(c.Unavailable)
	return c
}
