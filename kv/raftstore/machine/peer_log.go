package machine

import (
	"github.com/pingcap/kvproto/pkg/eraftpb"

	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/raft"
)

// peerLog is raft's Storage for one region's persisted log. It never blocks. Recent entries are in raft's own
// memory. For older ones it returns ErrLogTemporarilyUnavailable and records the request, and the machine
// loads them.
type peerLog struct {
	initial   eraftpb.HardState
	conf      eraftpb.ConfState
	truncated logstore.EntryID // the last compacted entry
	last      logstore.EntryID // the last entry that the log writer has received
	start     logstore.EntryID // the last applied entry at the peer's start; its term is in the apply state
	bytes     logBytes
	// window contains consecutive old entries that were loaded on demand or at the start. windowBytes is their
	// approximate size in memory.
	window      []eraftpb.Entry
	windowBytes uint64
	wanted      struct {
		lo, hi uint64
		asked  bool
	}
	snapshot     *eraftpb.Snapshot
	wantSnapshot bool
	// minSnapshot is the minimum index of a snapshot for a peer that has requested one. applied is the
	// highest index that a snapshot can have now.
	minSnapshot, applied uint64
}

var _ raft.Storage = (*peerLog)(nil)

func (l *peerLog) InitialState() (eraftpb.HardState, eraftpb.ConfState, error) {
	return l.initial, l.conf, nil
}

func (l *peerLog) FirstIndex() (uint64, error) { return l.truncated.Index + 1, nil }
func (l *peerLog) LastIndex() (uint64, error)  { return l.last.Index, nil }

func (l *peerLog) Term(i uint64) (uint64, error) {
	switch {
	case i == l.truncated.Index:
		return l.truncated.Term, nil
	case i < l.truncated.Index:
		return 0, raft.ErrCompacted
	case i == l.last.Index:
		return l.last.Term, nil
	case i > l.last.Index:
		return 0, raft.ErrUnavailable
	case i == l.start.Index:
		return l.start.Term, nil
	}
	if e := l.at(i); e != nil {
		return e.Term, nil
	}
	l.want(i, i+1)
	return 0, raft.ErrLogTemporarilyUnavailable
}

// Entries returns the part of [lo, hi) that is in memory, beginning with lo.
func (l *peerLog) Entries(lo, hi uint64) ([]eraftpb.Entry, error) {
	if lo <= l.truncated.Index {
		return nil, raft.ErrCompacted
	}
	if hi > l.last.Index+1 {
		return nil, raft.ErrUnavailable
	}
	if l.at(lo) == nil {
		l.want(lo, hi)
		return nil, raft.ErrLogTemporarilyUnavailable
	}
	from := lo - l.window[0].Index
	to := min(hi-l.window[0].Index, uint64(len(l.window)))
	return l.window[from:to:to], nil
}

// Snapshot returns the last snapshot that was built, if the log continues it, and if a newer one would not
// help a peer that has requested one. It must not wait until the requested index is applied: a voter without
// data may need a snapshot before anything more can be committed and applied.
func (l *peerLog) Snapshot() (eraftpb.Snapshot, error) {
	if s := l.snapshot; s != nil && s.Metadata.Index >= max(l.truncated.Index, min(l.minSnapshot, l.applied)) {
		return *s, nil
	}
	l.wantSnapshot = true
	return eraftpb.Snapshot{}, raft.ErrSnapshotTemporarilyUnavailable
}

func (l *peerLog) at(i uint64) *eraftpb.Entry {
	if len(l.window) == 0 || i < l.window[0].Index || i-l.window[0].Index >= uint64(len(l.window)) {
		return nil
	}
	return &l.window[i-l.window[0].Index]
}

func (l *peerLog) want(lo, hi uint64) {
	if l.wanted.asked {
		return
	}
	// Also load the entry before: an append to a follower contains its term.
	l.wanted.lo, l.wanted.hi = max(lo-1, l.truncated.Index+1), hi
}

// loaded stores the entries that were requested by wanted and read from disk.
func (l *peerLog) loaded(entries []eraftpb.Entry) {
	l.wanted.lo, l.wanted.hi, l.wanted.asked = 0, 0, false
	if len(entries) > 0 && entries[len(entries)-1].Index <= l.last.Index {
		l.keep(entries)
	}
}

// overheadInMemory is the approximate size of an entry in memory without its data. Raft uses the same value
// for its own entries.
const overheadInMemory = 128

// keep replaces the window.
func (l *peerLog) keep(entries []eraftpb.Entry) {
	l.window, l.windowBytes = entries, 0
	for i := range entries {
		l.windowBytes += uint64(len(entries[i].Data)) + overheadInMemory
	}
}

// appended records entries that the log writer receives. They replace those at the same indexes.
func (l *peerLog) appended(entries []eraftpb.Entry) {
	if len(entries) == 0 {
		return
	}
	l.bytes.append(entries, l.last.Index)
	tail := &entries[len(entries)-1]
	l.last = logstore.EntryID{Index: tail.Index, Term: tail.Term}
	if n := len(l.window); n > 0 && l.window[n-1].Index >= entries[0].Index {
		l.keep(nil)
	}
}

// compact removes the entries up to and including at.
func (l *peerLog) compact(at logstore.EntryID) {
	l.truncated = at
	l.bytes.compact(at.Index, l.last.Index)
	if len(l.window) > 0 && l.window[0].Index <= at.Index {
		l.keep(nil)
	}
}

// reset clears the log after a snapshot has replaced it; at is the snapshot's last entry.
func (l *peerLog) reset(at logstore.EntryID) {
	l.truncated, l.last, l.bytes = at, at, logBytes{}
	l.keep(nil)
}
