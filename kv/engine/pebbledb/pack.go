package pebbledb

import (
	"bytes"
	"encoding/binary"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/objstorage"
	"github.com/cockroachdb/pebble/v2/sstable"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/kv/engine"
)

// Packing converts a snapshot's content to the tables of an ingestion before they are sent to another store.
// The receiver then only writes bytes. A large range is halved, and one goroutine reads and packs each half,
// so that a pair is still in the core's cache when it is written to the table. With separate goroutines for
// reading and packing, each pair would have to be copied, and each goroutine would often wait for the other.

var _ engine.Packer = (*snapshot)(nil)

// TableForm names pebble's table format. The column family's byte in the key and the default comparer are
// part of it and do not change.
func (d *DB) TableForm() string { return "pebble " + d.pdb.TableFormat().String() }

func (s *snapshot) TableForm() string { return s.db.TableForm() }

// Pack reads and packs the range, with one goroutine for each lane.
func (s *snapshot) Pack(cf engine.CF, r engine.Range, to [engine.TableLanes]engine.TableSink) (engine.Packed, error) {
	f := family{cf: cf, Range: r}
	parts, err := s.halves(f.span())
	if err != nil {
		return engine.Packed{}, err
	}
	var (
		p      packing
		lanes  sync.WaitGroup
		packed [engine.TableLanes]engine.Packed
	)
	for i, part := range parts {
		lanes.Go(func() { packed[i] = p.lane(s, part, to[i]) })
	}
	lanes.Wait()
	if failed := p.over.Load(); failed != nil {
		return engine.Packed{}, *failed
	}
	var sum engine.Packed
	for _, lane := range packed {
		sum.Pairs += lane.Pairs
		sum.Bytes += lane.Bytes
	}
	return sum, nil
}

// packing is the shared state of a range's lanes.
type packing struct {
	// over is the error that stopped the packing. After it no sink receives data.
	over atomic.Pointer[error]
}

func (p *packing) stop(err error) { p.over.CompareAndSwap(nil, &err) }

// lane packs one part of the range.
func (p *packing) lane(s *snapshot, part keyrange.Range, to engine.TableSink) (packed engine.Packed) {
	out := &sinkFile{packing: p, sink: to}
	t := tables{
		db: s.db, start: part.Start, end: part.End,
		open: func() (objstorage.Writable, error) { return out, nil },
		done: func(table *sstable.Writer) error { return table.Close() },
	}
	err := s.eachIn(part, func(key, value []byte) error {
		packed.Pairs++
		packed.Bytes += uint64(len(key) - 1 + len(value)) // without the column family's byte
		return t.put(key, value)
	})
	if err == nil {
		err = t.finish()
	}
	if err != nil {
		p.stop(err)
	}
	t.abort()
	return packed
}

// eachIn calls do for every pair of a part, with pebble's keys.
func (s *snapshot) eachIn(part keyrange.Range, do func(key, value []byte) error) error {
	cf := engine.CF(part.Start[0])
	it, err := s.NewIterator(cf, engine.IterOptions{Lower: part.Start[1:], Upper: part.End[1:]})
	if err != nil {
		return err
	}
	var key []byte
	for more := it.SeekGE(nil); more && err == nil; more = it.Next() {
		key = appendKey(key[:0], cf, it.Key())
		err = do(key, it.Value())
	}
	return firstError(err, it.Close())
}

// halvedFrom is the size of tables above which a range is halved. Tests use a smaller one.
const halvedFrom = 4 << 20

// halves divides a large range at a key with about half of the bytes on each side, if there is one.
func (s *snapshot) halves(all keyrange.Range) ([]keyrange.Range, error) {
	first, last, err := s.ends(all)
	if err != nil || first == nil {
		return []keyrange.Range{all}, err
	}
	size := func(upper []byte) (uint64, error) {
		n, err := s.db.pdb.EstimateDiskUsage(all.Start, upper)
		return n, s.readError(err)
	}
	total, err := size(all.End)
	if err != nil || total < s.db.halvedFrom {
		return []keyrange.Range{all}, err
	}
	// Less than half of the bytes lie before low, and more before high. The search ends when no key lies between
	// them.
	low, high := first, last
	for middle := between(low, high); middle != nil; middle = between(low, high) {
		before, err := size(middle)
		if err != nil {
			return nil, err
		}
		switch {
		case before > total/2+total/32:
			high = middle
		case before < total/2-total/32:
			low = middle
		default:
			return []keyrange.Range{{Start: all.Start, End: middle}, {Start: middle, End: all.End}}, nil
		}
	}
	if bytes.Compare(first, high) >= 0 {
		return []keyrange.Range{all}, nil
	}
	return []keyrange.Range{{Start: all.Start, End: high}, {Start: high, End: all.End}}, nil
}

// ends returns the first and the last key of a range, or nil if it is empty.
func (s *snapshot) ends(all keyrange.Range) (first, last []byte, err error) {
	it, err := s.iterate(all)
	if err != nil {
		return nil, nil, err
	}
	if it.First() {
		first = bytes.Clone(it.Key())
		if it.Last() {
			last = bytes.Clone(it.Key())
		}
	}
	return first, last, s.readError(it.Close())
}

// between returns a key about halfway between low and high, with at most eight bytes more than their common
// prefix. It returns nil if there is none.
func between(low, high []byte) []byte {
	common := 0
	for common < min(len(low), len(high)) && low[common] == high[common] {
		common++
	}
	number := func(key []byte) uint64 {
		var b [8]byte
		copy(b[:], key[common:])
		return binary.BigEndian.Uint64(b[:])
	}
	a, b := number(low), number(high)
	middle := binary.BigEndian.AppendUint64(bytes.Clone(low[:common]), a+(b-a)/2)
	if bytes.Compare(middle, low) <= 0 || bytes.Compare(middle, high) >= 0 {
		return nil
	}
	return middle
}

// sinkFile is the file for the successive tables of a sink. A table's writer cannot be aborted and would end
// its table, so sinkFile passes nothing on after the packing has stopped.
type sinkFile struct {
	*packing
	sink engine.TableSink
}

func (f *sinkFile) Write(p []byte) error { return f.give(func() error { return f.sink.Write(p) }) }

func (f *sinkFile) Finish() error { return f.give(f.sink.EndTable) }

func (f *sinkFile) give(do func() error) error {
	if over := f.over.Load(); over != nil {
		return *over
	}
	err := do()
	if err != nil {
		f.stop(err)
	}
	return err
}

func (f *sinkFile) Abort() {}
