package raftstore

import (
	"bytes"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/raftstore/snapfile"
)

// measure finds a region's size and, if it is too large, its split keys. It takes the size from the
// properties of the engine's tables if it can (table_size.go), and if they show that no split is near.
// Otherwise it reads the region's keys and the lengths of its values, but stops after Limits.Batch split
// keys, the most that one split uses. The remaining data stays in the last part, which is measured after the
// split. If pace returns an error, the measurement ends without a result.
func (d *Disk) measure(t machine.MeasureRegion, pace snapfile.Pace) (found machine.Measured, err error) {
	found.Task = t
	snap := d.Data.NewSnapshot()
	defer func() { _ = snap.Close() }()
	if sizer, ok := d.Data.(engine.Sizer); ok && !t.Half && !t.Exact {
		tables := tableSize{sizer: sizer, snap: snap, paced: pacedReader{pace: pace}}
		size, ok, err := tables.ofRegion(t.Region)
		tables.paced.pay()
		found.Failed = tables.paced.refused
		if err != nil || found.Failed || ok && size.farBelow(&t.Limits) {
			found.Size, found.Count = size.bytes, size.keys
			return found, err
		}
	}
	scan, err := newRegionScan(snap, t.Region)
	if err != nil {
		return found, err
	}
	scan.paced.pace = pace
	if t.Half {
		found.Size, found.Count, found.Keys = scan.middle(t.Region)
	} else {
		all, counted, at := scan.parts(t.Region, &t.Limits)
		found.Size, found.Count, found.Keys = all.bytes, all.keys, at
		found.ExemptSize, found.ExemptCount = all.bytes-counted.bytes, all.keys-counted.keys
	}
	found.Failed = scan.paced.refused
	return found, scan.close()
}

// approximateSize returns the approximate size of a region's data on disk.
func (d *Disk) approximateSize(r *metapb.Region) (size uint64, err error) {
	for _, cf := range engine.DataCFs {
		n, err := d.Data.ApproximateSize(cf, r.StartKey, rangeEnd(r))
		if err != nil {
			return 0, err
		}
		size += n
	}
	return size, nil
}

// estimate returns the approximate size of a region in bytes and keys. It reads little of the region.
func (d *Disk) estimate(r *metapb.Region) (size, count uint64, err error) {
	if size, err = d.approximateSize(r); err != nil {
		return 0, 0, err
	}
	snap := d.Data.NewSnapshot()
	defer func() { _ = snap.Close() }()
	scan, err := newRegionScan(snap, r)
	if err != nil {
		return size, 0, err
	}
	count = scan.estimateKeys(size)
	return size, count, scan.close()
}

// regionScan reads all column families of a region together, in the order of keys.
type regionScan struct {
	its   []engine.Iterator
	valid []bool
	at    int // the iterator with the least key, -1 at the end
	paced pacedReader
	// lastKey is the previous key of each column family without its timestamp, and old counts old versions.
	lastKey [len(engine.DataCFs)][]byte
	old     [len(engine.DataCFs)]int
}

func newRegionScan(snap engine.Snapshot, r *metapb.Region) (*regionScan, error) {
	s := &regionScan{at: -1}
	for _, cf := range engine.DataCFs {
		it, err := snap.NewIterator(cf, engine.IterOptions{Lower: r.StartKey, Upper: rangeEnd(r), KeyOnly: true})
		if err != nil {
			_ = s.close() // the first error counts
			return nil, err
		}
		s.its = append(s.its, it)
		s.valid = append(s.valid, it.SeekGE(nil))
	}
	s.choose()
	return s, nil
}

// choose finds the iterator with the least key.
func (s *regionScan) choose() {
	s.at = -1
	for i, ok := range s.valid {
		if ok && (s.at < 0 || bytes.Compare(s.its[i].Key(), s.its[s.at].Key()) < 0) {
			s.at = i
		}
	}
}

func (s *regionScan) next() {
	s.paced.count(int(s.size()))
	if s.paced.refused {
		s.at = -1
		return
	}
	s.valid[s.at] = s.its[s.at].Next()
	s.choose()
}

func (s *regionScan) more() bool  { return s.at >= 0 }
func (s *regionScan) key() []byte { return s.its[s.at].Key() }

func (s *regionScan) size() uint64 {
	it := s.its[s.at]
	return uint64(len(it.Key()) + it.ValueLen())
}

func (s *regionScan) close() (err error) {
	for _, it := range s.its {
		if e := it.Close(); err == nil {
			err = e
		}
	}
	return err
}

// counts reports whether the present pair counts towards a split. The newest version of a key always counts,
// but only every second older version does. A small set of busy keys would otherwise be split for versions
// that gc deletes minutes later, and a transaction across two regions costs much more than within one. But
// snapshots carry old versions too, so these must count in part.
func (s *regionScan) counts() bool {
	key := keys.SplitKey(s.key())
	if len(key) == len(s.key()) {
		return true
	}
	if !bytes.Equal(key, s.lastKey[s.at]) {
		s.lastKey[s.at] = append(s.lastKey[s.at][:0], key...)
		return true
	}
	s.old[s.at]++
	return s.old[s.at]%2 == 0
}

// parts divides the region into parts of the configured size, and returns no keys if the region is not too
// large. A small last part stays with the one before it.
func (s *regionScan) parts(r *metapb.Region, l *machine.SplitLimits) (all, counted regionSize, at [][]byte) {
	var part, partKeys uint64
	start := r.StartKey
	for ; s.more(); s.next() {
		if part >= l.SplitSize || partKeys >= l.SplitKeys {
			if len(at) == l.Batch {
				break // one split cannot divide more: the last part is measured after it
			}
			if k := keys.SplitKey(s.key()); bytes.Compare(k, start) > 0 {
				start = bytes.Clone(k)
				at = append(at, start)
				part, partKeys = 0, 0
			}
		}
		n := s.size()
		all = regionSize{all.bytes + n, all.keys + 1}
		if counts := s.counts(); counts {
			counted = regionSize{counted.bytes + n, counted.keys + 1}
			part, partKeys = part+n, partKeys+1
		}
	}
	if counted.bytes < l.MaxSize && counted.keys < l.MaxKeys {
		return all, counted, nil
	}
	if n := len(at); n > 1 && !s.more() && part < l.MaxSize-l.SplitSize && partKeys < max(1, l.MaxKeys-l.SplitKeys) {
		at = at[:n-1]
	}
	return all, counted, at
}

// middle finds a key with about half of the region's data before it, in one pass. It collects evenly spread
// candidates, and drops every second one when there are too many.
func (s *regionScan) middle(r *metapb.Region) (size, count uint64, at [][]byte) {
	type candidate struct {
		key    []byte
		before uint64
	}
	const enough = 1024
	var seen []candidate
	var last []byte
	stride := uint64(1)
	for ; s.more(); s.next() {
		k := keys.SplitKey(s.key())
		if count%stride == 0 && bytes.Compare(k, r.StartKey) > 0 && !bytes.Equal(k, last) {
			last = bytes.Clone(k)
			seen = append(seen, candidate{last, size})
		}
		if len(seen) == enough {
			for i := range enough / 2 {
				seen[i] = seen[2*i]
			}
			seen, stride = seen[:enough/2], 2*stride
		}
		size += s.size()
		count++
	}
	for i, c := range seen {
		if best := distance(c.before, size/2); i == 0 || best <= distance(seen[0].before, size/2) {
			seen[0] = c
		}
	}
	if len(seen) == 0 || seen[0].before == 0 {
		return size, count, nil
	}
	return size, count, [][]byte{seen[0].key}
}

func distance(a, b uint64) uint64 { return max(a, b) - min(a, b) }

// estimateKeys returns the number of keys in size bytes, if the first keys are like the others.
func (s *regionScan) estimateKeys(size uint64) uint64 {
	const sample = 1024
	var seen, bytes uint64
	for ; s.more() && seen < sample; s.next() {
		seen, bytes = seen+1, bytes+s.size()
	}
	if !s.more() {
		return seen
	}
	return max(seen, uint64(float64(size)/float64(bytes)*float64(seen)))
}
