package pebbledb

import (
	"bytes"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/colblk"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/proto/memcomparable"
)

// Bloom filters. A transaction knows the key that it reads, but not the timestamp of the key's record. So the
// filter of a table contains the prefixes of commit records: their keys without the timestamps.
//
// The obvious way is to give Pebble's comparer a Split function, and nothing else. That would hide the keys
// of tables that were written without it, in two ways. Their filters contain whole keys, so a prefix seems
// absent. And Pebble stores prefix and suffix in two columns, so it would search their blocks in the wrong
// column.
//
// Therefore blocks still store whole keys, and the two kinds of filter have different names. A release that
// does not know a name reads the table without its filter. So every release reads every table, and the
// filters need no feature level. Pebble's NextPrefix relies on marks in a block that differ between the two
// kinds of table, so in an old one it may stop within the same prefix.

// prefixLen is Pebble's Split. All keys that begin with a prefix have that prefix, because no memcomparable
// string begins with another one. Pebble relies on that, also for raw keys in the column family write.
func prefixLen(key []byte) int {
	if n := recordPrefixLen(key); n > 0 {
		return n
	}
	return len(key)
}

// recordPrefixLen returns the length of a commit record's prefix, and 0 for other keys.
func recordPrefixLen(key []byte) int {
	if len(key) == 0 || engine.CF(key[0]) != engine.Write {
		return 0
	}
	if n := memcomparable.PrefixLen(key[1:]); n > 0 {
		return 1 + n
	}
	return 0
}

// nextPrefix is Pebble's ImmediateSuccessor. With a further zero byte, a prefix would precede its own
// records.
func nextPrefix(dst, prefix []byte) []byte {
	dst = append(dst, prefix...)
	if recordPrefixLen(prefix) == 0 {
		return append(dst, 0)
	}
	dst[len(dst)-1]++ // the last marker of a memcomparable string is below 0xff
	return dst
}

func hasSuffix(key []byte) bool { return prefixLen(key) < len(key) }

// wholePrefixes widens a span until its bounds have no suffix, as Pebble requires for range keys.
func wholePrefixes(s keyrange.Range) keyrange.Range {
	s.Start = s.Start[:prefixLen(s.Start)]
	if hasSuffix(s.End) {
		s.End = bytes.Clone(s.End[:prefixLen(s.End)])
		s.End[len(s.End)-1]++ // the last marker of a memcomparable string is below 0xff
	}
	return s
}

// setFilters makes new tables use prefixFilter.
func setFilters(o *pebble.Options) {
	const bitsPerKey, keysPerBundle = 10, 16
	wholeKeys := colblk.DefaultKeySchema(pebble.DefaultComparer, keysPerBundle)
	newWriter := wholeKeys.NewKeyWriter
	wholeKeys.NewKeyWriter = func() colblk.KeyWriter { return wholeKeyWriter{newWriter()} }
	o.KeySchema, o.KeySchemas = wholeKeys.Name, sstable.MakeKeySchemas(&wholeKeys)
	o.Comparer.Split, o.Comparer.ImmediateSuccessor = prefixLen, nextPrefix
	// Pebble would move the values of a key's older records into separate blocks. They are short, and gc and
	// reads of the past need them.
	o.Experimental.SpanPolicyFunc = func([]byte) (pebble.SpanPolicy, []byte, error) {
		return pebble.SpanPolicy{DisableValueSeparationBySuffix: true}, nil, nil
	}
	policy := bloom.FilterPolicy(bitsPerKey)
	o.Levels[0].FilterPolicy = prefixFilter{policy}
	o.Filters = map[string]pebble.FilterPolicy{policy.Name(): wholeKeyFilter{policy}}
}

// writerOptions are for the tables that the engine writes itself. They keep values beside their keys too.
func (d *DB) writerOptions() sstable.WriterOptions {
	opts := d.popts.MakeWriterOptions(0, d.pdb.TableFormat())
	opts.DisableValueBlocks = true
	return opts
}

// wholeKeyWriter stores whole keys in a block, but describes them to Pebble by their prefixes.
type wholeKeyWriter struct{ colblk.KeyWriter }

func (w wholeKeyWriter) ComparePrev(key []byte) colblk.KeyComparison {
	c := w.KeyWriter.ComparePrev(key)
	c.PrefixLen = int32(prefixLen(key))
	c.CommonPrefixLen = min(c.CommonPrefixLen, c.PrefixLen)
	return c
}

func (w wholeKeyWriter) WriteKey(row int, key []byte, prefix, shared int32) {
	if shared == prefix { // the previous key may share a part of the suffix too
		shared = w.KeyWriter.ComparePrev(key).CommonPrefixLen
	}
	w.KeyWriter.WriteKey(row, key, int32(len(key)), shared)
}

// prefixFilter is a Bloom filter of prefixes.
type prefixFilter struct{ pebble.FilterPolicy }

func (prefixFilter) Name() string { return "shoal.PrefixBloomFilter" }

// wholeKeyFilter reads the filters of releases up to 0.4.0, which cannot exclude the prefix of a record.
type wholeKeyFilter struct{ pebble.FilterPolicy }

func (f wholeKeyFilter) MayContain(kind pebble.FilterType, filter, prefix []byte) bool {
	return recordPrefixLen(prefix) > 0 || f.FilterPolicy.MayContain(kind, filter, prefix)
}
