package pebbledb

import (
	"encoding/binary"
	"math"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"

	"github.com/shoal-kv/shoal/kv/engine"
)

// Each table and each block records the interval of the timestamps of its commit records, so that an iterator
// with IterOptions.NewerThan skips old ones. The interval depends only on keys. So the deletion of a record
// is skipped only if the record may be skipped too. A table without the property is read completely, and an
// earlier release ignores the property.
const timestampsProperty = "shoal.commit-ts"

func collectTimestamps() pebble.BlockPropertyCollector {
	return sstable.NewBlockIntervalCollector(timestampsProperty, timestamps{}, nil)
}

type timestamps struct{}

// MapPointKey returns an empty interval for the keys of other column families. A raw key in the column family
// write has an arbitrary interval, which does no harm: readers of raw keys use no filter.
func (timestamps) MapPointKey(key sstable.InternalKey, _ []byte) (sstable.BlockInterval, error) {
	k := key.UserKey
	if len(k) <= 8 || engine.CF(k[0]) != engine.Write {
		return sstable.BlockInterval{}, nil
	}
	ts := min(^binary.BigEndian.Uint64(k[len(k)-8:]), math.MaxUint64-1)
	return sstable.BlockInterval{Lower: ts, Upper: ts + 1}, nil
}

// MapRangeKeys returns an empty interval, because the engine writes no range keys.
func (timestamps) MapRangeKeys(sstable.Span) (sstable.BlockInterval, error) {
	return sstable.BlockInterval{}, nil
}

// newerThan returns the filters for IterOptions.NewerThan.
func newerThan(cf engine.CF, ts uint64) []pebble.BlockPropertyFilter {
	if cf != engine.Write || ts == 0 || ts >= math.MaxUint64-1 {
		return nil
	}
	return []pebble.BlockPropertyFilter{sstable.NewBlockIntervalFilter(timestampsProperty, ts+1, math.MaxUint64, nil)}
}
