package apply

import (
	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
)

// This file applies a compaction of the log. op_compact.go in package machine describes the whole operation.

// LogOrder sets whether compactions have an effect on a peer's log. A peer that waits for a snapshot to
// replace its data needs the entries after the snapshot (op_damage.go in package machine).
type LogOrder uint8

const (
	// KeepLog means that compactions have no effect.
	KeepLog LogOrder = iota + 1
	// CompactLog means that compactions have an effect, as usual.
	CompactLog
)

// orderLog handles the LogOrder of t, and reports whether t has one.
func (m *Machine) orderLog(t *Work) bool {
	if t.Log == 0 {
		return false
	}
	if a := m.appliers[t.RegionID]; a != nil && a.peerID == t.PeerID {
		a.keepsLog = t.Log == KeepLog
	}
	return true
}

// applyCompactLog raises the truncated index. The entries are deleted later, when this is durable.
func (a *applier) applyCompactLog(c *entry.Part) error {
	if a.keepsLog {
		return nil
	}
	index, term, err := entry.DecodeCompactLog(c.Body)
	if err != nil {
		return err
	}
	if index > a.truncated.Index && index <= a.applied.Index {
		a.truncated = logstore.EntryID{Index: index, Term: term}
		a.results.Truncated = a.truncated
	}
	return nil
}
