package raftstore

import (
	"bytes"
	"slices"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
)

// eraseUnownedData deletes data that belongs to no region. The tables of a snapshot are added to the engine
// shortly before the batch that assigns them to a region. A crash in between leaves them there, and the next
// snapshot of the region may have a smaller range. No read would return this data, and nothing else would
// delete it.
//
// Damaged data between regions is deleted too, by an ingestion that replaces it with nothing. No region needs
// it, and no other replica has it. If it stayed, compactions would fail on it.
func (d *Disk) eraseUnownedData(snap engine.Snapshot, regions []machine.Restored) error {
	sorted := slices.SortedFunc(slices.Values(regions), func(a, b machine.Restored) int {
		return bytes.Compare(a.Region.StartKey, b.Region.StartKey)
	})
	batch := d.Data.NewBatch()
	defer func() { _ = batch.Close() }()
	erase := func(start, end []byte) error {
		for _, cf := range engine.DataCFs {
			switch found, err := holds(snap, cf, start, end); {
			case engine.IsCorruption(err):
				gap := map[engine.CF]engine.Range{cf: {Start: start, End: end}}
				if err := d.Data.Ingest(engine.Ingestion{Replace: gap}); err != nil {
					return errors.Annotate(err, "replace damaged data of no region")
				}
			case err != nil:
				return err
			case found:
				batch.DeleteRange(cf, start, end)
			}
		}
		return nil
	}
	from, last := []byte{}, false
	for _, r := range sorted {
		if bytes.Compare(from, r.Region.StartKey) < 0 {
			if err := erase(from, r.Region.StartKey); err != nil {
				return err
			}
		}
		from, last = r.Region.EndKey, len(r.Region.EndKey) == 0
	}
	if !last {
		if err := erase(from, nil); err != nil {
			return err
		}
	}
	if batch.Size() == 0 {
		return nil
	}
	return errors.Annotate(batch.Commit(true), "erase the data of no region")
}

// holds reports whether a range has a key. It does not stop at the first key, because the caller deletes the
// range next, and must learn of every damaged block in it. A range deletion would hide such a block from all
// reads, so nothing would repair it, while compactions would keep failing on it.
func holds(snap engine.Snapshot, cf engine.CF, start, end []byte) (bool, error) {
	it, err := snap.NewIterator(cf, engine.IterOptions{Lower: start, Upper: end})
	if err != nil {
		return false, err
	}
	found := false
	for ok := it.SeekGE(start); ok; ok = it.Next() {
		found = true
	}
	return found, it.Close()
}
