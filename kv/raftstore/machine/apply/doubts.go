package apply

import (
	"encoding/binary"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
)

// This file stores what comparisons have not confirmed about a replica. op_confirm.go in package machine
// describes the whole operation.

// Doubts are the reasons for which a replica's data awaits a confirmation. Each is the log index at which it
// arose, or 0. They follow the data through restarts, splits and merges.
type Doubts struct {
	// CopiedAt: a snapshot has replaced the data, so the replica has every wrong value of its source.
	CopiedAt uint64
	// DiffersAt: a comparison has shown that the replica differs from the leader's.
	DiffersAt uint64
}

// Finding is the result of the comparison at Index. The replica differs from the leader's, or it is
// confirmed.
type Finding struct {
	Index   uint64
	Differs bool
}

// after returns the doubts that remain after a comparison. A confirmation does not cover later data, such as
// that of a merged region.
func (d Doubts) after(f Finding) Doubts {
	if f.Differs {
		d.DiffersAt = max(d.DiffersAt, f.Index)
		return d
	}
	if d.CopiedAt <= f.Index {
		d.CopiedAt = 0
	}
	if d.DiffersAt <= f.Index {
		d.DiffersAt = 0
	}
	return d
}

// inherit adds the doubts of another region, whose data arrives at an index of this region's log.
func (d Doubts) inherit(from Doubts, index uint64) Doubts {
	if from.CopiedAt > 0 {
		d.CopiedAt = index
	}
	if from.DiffersAt > 0 {
		d.DiffersAt = index
	}
	return d
}

// ReadDoubts returns the doubts about a replica in a snapshot of the data engine.
func ReadDoubts(snap engine.Snapshot, regionID uint64) (Doubts, error) {
	b, err := snap.Get(engine.Local, keys.Doubts(regionID))
	if err != nil || b == nil {
		return Doubts{}, err
	}
	if len(b) != 16 {
		return Doubts{}, errors.Errorf("region %d: the record of unconfirmed data has %d bytes, want 16", regionID, len(b))
	}
	return Doubts{CopiedAt: binary.BigEndian.Uint64(b), DiffersAt: binary.BigEndian.Uint64(b[8:])}, nil
}

// RestoreDoubts sets the doubts about a region that Restore has added.
func (m *Machine) RestoreDoubts(regionID uint64, d Doubts) { m.appliers[regionID].doubts = d }

// noteFinding handles the Finding of t, and reports whether it is set.
func (m *Machine) noteFinding(t *Work, batch engine.Batch) bool {
	if a := m.appliers[t.RegionID]; t.Finding != nil && a != nil && a.peerID == t.PeerID {
		a.setDoubts(batch, a.doubts.after(*t.Finding))
	}
	return t.Finding != nil
}

// setDoubts replaces the doubts about the replica.
func (a *applier) setDoubts(batch engine.Batch, d Doubts) {
	if d == a.doubts {
		return
	}
	a.doubts = d
	if d == (Doubts{}) {
		batch.Delete(engine.Local, keys.Doubts(a.region.Id))
		return
	}
	value := binary.BigEndian.AppendUint64(nil, d.CopiedAt)
	batch.Put(engine.Local, keys.Doubts(a.region.Id), binary.BigEndian.AppendUint64(value, d.DiffersAt))
}
