package raftstore

import (
	"encoding/binary"
	"iter"
	"slices"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/eraftpb"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
)

// An engine may defer the locks and the applied indexes of plain writes (engine.Repeatable). A crash can then
// keep the records and values of entries without their locks. So each such batch notes the entries that its
// regions have reached, and a start applies the log up to these again. S1: it does so before anything else
// reads the data, so that no other code needs to know of deferred writes.

// noteSize is the size of a note: the peer's ID, because a note may outlive it, and the entry's index and
// term.
const noteSize = 24

// reachedBy returns the notes of a batch.
func reachedBy(round *apply.Effects) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		note := make([]byte, noteSize)
		for i := range round.Mail {
			if a, ok := round.Mail[i].Mail.(apply.Applied); ok {
				binary.BigEndian.PutUint64(note, a.PeerID)
				binary.BigEndian.PutUint64(note[8:], a.Results.Applied.Index)
				binary.BigEndian.PutUint64(note[16:], a.Results.Applied.Term)
				if !yield(keys.Reached(a.RegionID), note) {
					return
				}
			}
		}
	}
}

// readReached returns the entry that a peer has noted, or the zero value.
func readReached(snap engine.Snapshot, regionID, peerID uint64) (none logstore.EntryID, _ error) {
	note, err := snap.Get(engine.Local, keys.Reached(regionID))
	switch {
	case err != nil || note == nil:
		return none, err
	case len(note) != noteSize:
		return none, errors.Errorf("region %d: the note of its last write has %d bytes, want %d", regionID, len(note), noteSize)
	case binary.BigEndian.Uint64(note) != peerID:
		return none, nil
	}
	return logstore.EntryID{Index: binary.BigEndian.Uint64(note[8:]), Term: binary.BigEndian.Uint64(note[16:])}, nil
}

// repeatWrites applies the entries that a region had reached before a crash, and reports whether there were
// any. It changes nothing if the log lacks the last one, because an older log may have uncommitted entries.
func (d *Disk) repeatWrites(storeID uint64, snap engine.Snapshot, r *machine.Restored) (repeated bool, err error) {
	reached, err := readReached(snap, r.Region.Id, r.PeerID)
	if err != nil || reached.Index <= r.Apply.AppliedIndex {
		return false, err
	}
	last := slices.IndexFunc(r.Tail, func(e eraftpb.Entry) bool { return e.Index == reached.Index })
	if last < 0 || r.Tail[last].Term != reached.Term {
		return false, &machine.OlderCopyError{
			StoreID: storeID, RegionID: r.Region.Id, PeerID: r.PeerID, Last: min(r.Raft.LastIndex, reached.Index-1),
			Acknowledged: reached.Index,
		}
	}
	// Other entries lie before the noted one only if a repair has lowered the applied index. They wait for the
	// apply worker.
	work := apply.Work{RegionID: r.Region.Id, PeerID: r.PeerID, Entries: r.Tail[:last+1]}
	other := slices.IndexFunc(work.Entries, func(e eraftpb.Entry) bool { return !apply.IsPlainWrite(&e) })
	if other >= 0 {
		work.Entries = work.Entries[:other]
	}
	if len(work.Entries) == 0 {
		return false, nil
	}
	d.repeated += len(work.Entries)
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
