// Package machine is the deterministic part of package replica: what a host does with the commands of a
// group. Its shells are package replica, with goroutines and files, and package replicatest, with events.
//
// A group is a region of the raftstore that never splits, and its data are the group's latest snapshot and
// the commands after it (layout.go). So replication, restarts, transfers of snapshots and changes of members
// are the raftstore's, unchanged. What is left is here:
//
//	Calls     gives each command of this host its position, and learns from the Applier how it ended
//	Applier   applies the commands in the region's data to the user's state machine
//	Trimmer   replaces commands by a snapshot of the state machine
//	Replace   uploads a state, tries it, and lets it replace the state of all replicas
//	Change    gives hosts their roles
package machine

import (
	"io"
	"time"
)

// StateMachine is replica.StateMachine. Package replica declares the types that users see, and imports this
// one. So their entries have another type E with the fields of Entry.
type StateMachine[E entryType] interface {
	Apply(e E) []byte
	Snapshot() (write func(io.Writer) error, err error)
	Restore(r io.Reader) error
}

// batchMachine has the other method of replica.BatchMachine, and durableMachine those of
// replica.DurableMachine.
type (
	batchMachine[E entryType] interface{ ApplyBatch(entries []E) [][]byte }

	durableMachine interface {
		Applied() (index uint64, err error)
		RestoreAt(r io.Reader, index uint64) error
	}
)

// Entry is replica.Entry.
type Entry struct {
	Index      uint64
	Term       uint64
	Time       time.Time
	Command    []byte
	Extensions []byte
}

type entryType interface {
	~struct {
		Index      uint64
		Term       uint64
		Time       time.Time
		Command    []byte
		Extensions []byte
	}
}

// Position is the place of a command in its group's log. Term is the term in which it was proposed. Number
// counts the commands that the leader's host has proposed since it started. The log has the commands in the
// order of their positions: a term has one leader, which proposes in this order, and the raftstore rejects a
// command if another term has begun.
type Position struct{ Term, Number uint64 }

// Before reports whether the log has p before q.
func (p Position) Before(q Position) bool {
	return p.Term < q.Term || p.Term == q.Term && p.Number < q.Number
}
