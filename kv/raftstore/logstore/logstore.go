// Package logstore (internal) defines the raft log of a store: the logs of all its groups, and the records of
// its data directory.
//
// Each round of the raft workers produces a list of Updates, one or more per group. Log.Write turns the whole
// list into one atomic batch with at most one sync, which serves every region. The order within an Update is
// fixed: first the deletions (Destroy, Reset, or the entries below CompactTo), then the new entries, then the
// deletion of old entries with higher indexes, then the state. A group's updates take effect in the order of
// the list, so a group may be destroyed and created again in one batch.
//
// Reads go by group and index and may run concurrently with Write; each sees whole batches only. Stored data
// is checked when it is read: a hole in a log or an invalid entry is an error that names the group and the
// index, never a shorter answer.
//
// There are two implementations. Package segmentlog stores the log in files of its own. Store keeps it in an
// engine, for engines in memory, for badger, and for a store until the scheduler has accepted it.
package logstore

import (
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
)

// Log is the raft log of all groups, and the records of the data directory. Only one Write may run at a time;
// all other methods may run concurrently with it.
//
// After an error from Write, Sync or PutRecord that is not an *UpdateError, the caller must stop the store:
// the log accepts nothing more, and the outcome of the batch is undetermined.
type Log interface {
	// Write applies the updates of all groups in one atomic batch, which is synced if any update has Sync set.
	// It does not keep its argument. After an *UpdateError nothing was written.
	Write(updates []Update) error
	// Sync makes every earlier Write durable.
	Sync() error
	// State returns the group's last written hard state, and the index of its last entry. If the log has no
	// entries, the index is the last written one. State returns nil if no state was written.
	State(region uint64) (*raft_serverpb.RaftLocalState, error)
	// Entries returns the group's entries in [lo, hi): all of them, or the first ones whose encoded sizes add up
	// to at most maxBytes, but at least one. If maxBytes is 0, there is no limit. The entries share no memory
	// with the log. The error is a *GapError if an entry is missing, and a *CorruptError if a stored entry is
	// invalid.
	Entries(region, lo, hi, maxBytes uint64) ([]eraftpb.Entry, error)
	// Size returns the approximate size of the group's entries.
	Size(region uint64) (uint64, error)
	// Regions returns, in ascending order, the groups that have a raft state.
	Regions() ([]uint64, error)
	// Record returns a copy of the record with this key, or nil if there is none. The keys are in package keys.
	Record(key []byte) ([]byte, error)
	// PutRecord writes a record. It is durable, with every earlier Write, when PutRecord returns.
	PutRecord(key, value []byte) error
	// Close releases the log. Later calls are invalid.
	Close() error
}

// Update is a write of one group. The zero value of a field changes nothing.
type Update struct {
	RegionID uint64
	// State is the group's hard state and last index. It is required with every update that may leave the log
	// without an entry, or that changes the term or the vote. Entries may come without it: the last entry then
	// gives the last index.
	State *raft_serverpb.RaftLocalState
	// Entries are contiguous and replace everything in the log from the index of Entries[0] on.
	Entries []eraftpb.Entry
	// OldLast is the log's last index before the update: if Entries end below it, the entries up to it are
	// deleted.
	OldLast uint64
	// Reset means that a snapshot replaced the log: every entry is deleted before Entries are written.
	Reset bool
	// CompactTo means that the entries below it are no longer needed.
	CompactTo uint64
	// Destroy removes the entries of the group, and its state if State does not replace it. Only State and Sync
	// may be set with it.
	Destroy bool
	// Sync makes the update durable before Write returns. One such update makes the whole batch, and everything
	// before it, durable.
	Sync bool
}

// Check returns an *UpdateError if the update contradicts itself.
func (u *Update) Check() error {
	if u.Destroy && (len(u.Entries) > 0 || u.Reset || u.CompactTo > 0) {
		return &UpdateError{RegionID: u.RegionID, Reason: "destroy excludes every other change but what state is left"}
	}
	for i := 1; i < len(u.Entries); i++ {
		if u.Entries[i].Index != u.Entries[0].Index+uint64(i) {
			return &UpdateError{RegionID: u.RegionID, Index: u.Entries[i].Index, Reason: "entries are not contiguous"}
		}
	}
	return nil
}
