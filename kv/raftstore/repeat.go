package raftstore

import (
	"encoding/binary"
	"iter"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
)

// An engine may defer the locks and the applied indexes of plain writes (engine.Repeatable). A crash can then
// keep the records and values of entries without their locks. So each such batch notes the indexes that its
// regions have reached, and a start applies the entries up to these again. S1: it does so before anything
// else reads the data, which therefore always belongs to its applied index.
//
// The previous release ignores the notes. It applies the same entries again, only later.

// reachedBy returns the notes of a batch. Each names the peer, because a note may outlive it.
func reachedBy(round *apply.Effects) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		var value [16]byte
		for i := range round.Mail {
			if a, ok := round.Mail[i].Mail.(apply.Applied); ok {
				binary.BigEndian.PutUint64(value[:], a.PeerID)
				binary.BigEndian.PutUint64(value[8:], a.Results.Applied.Index)
				if !yield(keys.Reached(a.RegionID), value[:]) {
					return
				}
			}
		}
	}
}

// readReached returns the index that a peer has noted, or 0.
func readReached(snap engine.Snapshot, regionID, peerID uint64) (uint64, error) {
	value, err := snap.Get(engine.Local, keys.Reached(regionID))
	switch {
	case err != nil || value == nil:
		return 0, err
	case len(value) != 16:
		return 0, errors.Errorf("region %d: the reached index has %d bytes, want 16", regionID, len(value))
	case binary.BigEndian.Uint64(value) != peerID:
		return 0, nil
	}
	return binary.BigEndian.Uint64(value[8:]), nil
}

// repeatWrites applies the entries that a region had reached before a crash, and reports whether there were
// any. It also counts them as committed, so that the store does not start if the log has lost them.
func (d *Disk) repeatWrites(storeID uint64, snap engine.Snapshot, r *machine.Restored) (repeated bool, err error) {
	reached, err := readReached(snap, r.Region.Id, r.PeerID)
	if err != nil || reached <= r.Apply.AppliedIndex {
		return false, err
	}
	state, hard := *r.Raft, *r.Raft.HardState
	hard.Commit = max(hard.Commit, reached)
	state.HardState, r.Raft = &hard, &state

	// Other entries lie before the reached index only if a repair has lowered the applied one. They wait for the
	// apply worker.
	work := apply.Work{RegionID: r.Region.Id, PeerID: r.PeerID}
	for i, e := range r.Tail {
		if e.Index <= r.Apply.AppliedIndex || e.Index > reached || !apply.IsPlainWrite(&e) {
			break
		}
		work.Entries = r.Tail[:i+1]
	}
	if len(work.Entries) == 0 {
		return false, nil
	}
	m, batch := machine.NewApplyMachine(storeID, machine.StoreState{Regions: []machine.Restored{*r}}), d.Data.NewBatch()
	defer func() { _ = batch.Close() }()
	for left := []apply.Work{work}; len(left) > 0 && err == nil; batch.Reset() {
		var round apply.Effects
		if round, left = m.Handle(left, batch); round.Err != nil {
			return false, round.Err
		}
		err = batch.Commit(false) // without notes, which would be lower than the stored one
	}
	return true, errors.Annotatef(err, "region %d: applying its last writes again", r.Region.Id)
}
