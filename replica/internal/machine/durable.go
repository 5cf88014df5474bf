package machine

import (
	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/kv/engine"
)

// A DurableMachine reports only an index, and an index counts only within the history of one group. Consider
// files that a former group has left at index 10: a new group would skip its own first ten commands. So the
// Applier trusts the index only if the machine has followed this replica from its beginning:
//
//   - A host marks each new replica as unverified, before the replica has data. The mark ends when the
//     machine has nothing stored, or has restored a snapshot of the group.
//   - A machine has only commands that were in the host's raft log. If it claims more, it is marked too.
//
// An unverified state is replaced by the group's snapshot. Without a snapshot the replica stops, because no
// call returns a machine to its first state.
const unverifiedPrefix = "\x02unvf" // the raftstore's own keys begin with 1

func unverifiedKey(group uint64) []byte { return appendWords([]byte(unverifiedPrefix), group) }

// MarkUnverified adds the mark of a new replica to a batch.
func MarkUnverified(batch engine.Batch, group uint64) {
	batch.Put(engine.Local, unverifiedKey(group), []byte{})
}

// Horizon is the term and the last index of a replica's raft log at the start of the Applier.
type Horizon struct{ Term, Index uint64 }

// trust is what the Applier knows about the origin of a DurableMachine's state.
type trust uint8

const (
	// trusted: the state belongs to the group's history.
	trusted trust = iota
	// refuted: the machine has claimed too much, and the engine has no mark yet.
	refuted
	// replacing: the engine has the mark, and the next Advance restores the snapshot.
	replacing
)

// start asks a DurableMachine what it has stored, and decides whether this counts.
func (a *Applier) start(e engine.Engine) (err error) {
	if a.trust == refuted {
		if err := a.setUnverified(e, true); err != nil {
			return err
		}
	}
	a.trust = trusted
	if a.durable != nil {
		if a.stored, err = a.durable.Applied(); err != nil {
			return errors.Annotate(err, "the state machine does not know what it has applied")
		}
	}
	snap := e.NewSnapshot()
	defer func() { _ = snap.Close() }()
	mark, err := snap.Get(engine.Local, unverifiedKey(a.group))
	if err != nil || mark == nil {
		return err
	}
	if a.stored == 0 {
		return a.setUnverified(e, false)
	}
	head, err := headOf(snap, a.group)
	if err != nil {
		return err
	}
	if head.At == (Position{}) {
		return errors.Errorf("the DurableMachine has stored the commands up to %d, but not as this replica, which "+
			"has no snapshot to replace them. If the files are of a former group or member, move them away and start again",
			a.stored)
	}
	a.trust, a.stored, a.partial = replacing, 0, true
	return nil
}

// verify removes the mark after the snapshot has replaced an unverified state.
func (a *Applier) verify(e engine.Engine) error {
	if a.trust != replacing || a.partial {
		return nil
	}
	a.trust = trusted
	return a.setUnverified(e, false)
}

func (a *Applier) setUnverified(e engine.Engine, on bool) error {
	batch := e.NewBatch()
	defer func() { _ = batch.Close() }()
	if on {
		MarkUnverified(batch, a.group)
	} else {
		batch.Delete(engine.Local, unverifiedKey(a.group))
	}
	return batch.Commit(a.durable != nil)
}

// checkSkip returns an error if the machine cannot have applied the command at this position before the
// start.
func (a *Applier) checkSkip(at Position) error {
	if a.Horizon.Term != 0 && at.Term > a.Horizon.Term {
		return a.refute()
	}
	return nil
}

// checkReached returns an error if the machine has more commands than the raft log up to this index, although
// the log had no later entry at the start.
func (a *Applier) checkReached(logIndex uint64) error {
	if a.Horizon.Index != 0 && logIndex >= a.Horizon.Index && a.state.Index < a.stored {
		return a.refute()
	}
	return nil
}

// refute makes the Applier start again, without trust in the machine's state.
func (a *Applier) refute() error {
	a.trust, a.started, a.prepared = refuted, false, false
	a.state, a.sessions, a.added, a.used = Head{}, newSessions(), 0, nil
	return errors.Errorf("the DurableMachine has stored the commands up to %d, which this host has never had: its "+
		"files belong to another group or host", a.stored)
}
