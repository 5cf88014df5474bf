package apply

import (
	"bytes"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/proto/gap"
)

// This file records the changes that bypass change feeds. Package gap describes the whole operation.

// ReadGaps returns the gaps of a region in a snapshot of the data engine.
func ReadGaps(snap engine.Snapshot, regionID uint64) (gap.List, error) {
	stored, err := snap.Get(engine.Local, keys.Gaps(regionID))
	if err != nil {
		return nil, err
	}
	list, err := gap.Decode(stored)
	return list, errors.Annotatef(err, "region %d", regionID)
}

// RestoreGaps sets the gaps of a region that Restore has added.
func (m *Machine) RestoreGaps(regionID uint64, gaps gap.List) { m.appliers[regionID].gaps = gaps }

// addGap records a change of [start, end) at an index of the log. It copies the keys, which may alias an
// entry.
func (a *applier) addGap(batch engine.Batch, cause gap.Cause, start, end []byte, index uint64) {
	a.setGaps(batch, a.gaps.Add(gap.Gap{Start: bytes.Clone(start), End: bytes.Clone(end), Cause: cause, Index: index}))
}

// removedDeletion returns the gap for the record of a deletion that gc removes.
func removedDeletion(record []byte) gap.Gap {
	key, commitTS, _ := keys.SplitVersion(record) // gc has encoded it
	end := append(bytes.Clone(key), 0)
	return gap.Gap{Start: end[:len(key)], End: end, Cause: gap.Collected, Timestamp: commitTS}
}

// setGaps replaces the region's gaps.
func (a *applier) setGaps(batch engine.Batch, gaps gap.List) {
	if len(gaps)+len(a.gaps) > 0 {
		a.gaps = gaps
		putGaps(batch, a.region.Id, gaps)
	}
}

// putGaps writes the gaps of a region, or deletes them if there are none.
func putGaps(batch engine.Batch, regionID uint64, gaps gap.List) {
	if len(gaps) > 0 {
		batch.Put(engine.Local, keys.Gaps(regionID), gaps.Encode())
	} else {
		batch.Delete(engine.Local, keys.Gaps(regionID))
	}
	if _, unstamped := gaps.Unstamped(); unstamped {
		batch.Put(engine.Local, keys.UnstampedGaps(regionID), []byte{})
	} else {
		batch.Delete(engine.Local, keys.UnstampedGaps(regionID))
	}
}
