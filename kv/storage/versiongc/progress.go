package versiongc

import (
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/internal/timestamp"
)

// fullPassEvery is the interval between two passes over all keys of a region, measured in safe points. Such a
// pass finds the records that late rollbacks have written below the safe point.
const fullPassEvery = 24 * time.Hour

// progress is how far the old versions of a region are deleted. The deletions are replicated, so it stays
// true while another store leads the region.
type progress struct {
	// version is the region's version. A bulk load or a merge adds older records, and changes the version.
	version uint64
	// collected is the safe point up to which the region has no garbage, and full that of its last full pass.
	// Both are 0 before the first full pass.
	collected, full uint64
	// catchUp is an unfinished pass of the backlog, or nil. It is not saved.
	catchUp *cursor
}

// cursor is a pass with the start of its next page.
type cursor struct {
	Pass
	from []byte
}

// since returns Pass.Collected for the pass that brings the region up to a safe point.
func (p *progress) since(safePoint uint64) uint64 {
	if timestamp.Elapsed(p.full, safePoint) >= fullPassEvery {
		return 0
	}
	return p.collected
}

// finish records a pass that has reached the region's end. It counts only if it leaves no gap after the
// earlier passes.
func (p *progress) finish(pass Pass) {
	if pass.Collected <= p.collected {
		p.collected = max(p.collected, pass.SafePoint)
	}
	if pass.Collected == 0 {
		p.full = pass.SafePoint
	}
}

// encodeProgress returns four varints for each region: its ID, version, collected and full. Each is the
// difference to that of the previous region, which is often 0.
func encodeProgress(regions map[uint64]*progress) (encoded []byte) {
	var previous [4]uint64
	for _, id := range slices.Sorted(maps.Keys(regions)) {
		p := regions[id]
		row := [4]uint64{id, p.version, p.collected, p.full}
		for i := range row {
			encoded = binary.AppendVarint(encoded, int64(row[i]-previous[i]))
		}
		previous = row
	}
	return encoded
}

// decodeProgress returns no progress for malformed bytes. Gc then reads all keys again.
func decodeProgress(encoded []byte) map[uint64]*progress {
	regions := make(map[uint64]*progress)
	var row [4]uint64
	for len(encoded) > 0 {
		for i := range row {
			difference, n := binary.Varint(encoded)
			if n <= 0 {
				return make(map[uint64]*progress)
			}
			row[i] += uint64(difference)
			encoded = encoded[n:]
		}
		regions[row[0]] = &progress{version: row[1], collected: row[2], full: row[3]}
	}
	return regions
}
