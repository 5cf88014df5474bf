package machine

import (
	"io"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
)

// Applier applies the commands in a region's data to a state machine. It reads committed commands from the
// data engine. So a slow state machine delays neither the raftstore nor other groups, and needs no queue in
// memory.
type Applier struct {
	// Observer and Horizon are optional. They must be set before the first step.
	Observer Observer
	Horizon  Horizon

	group uint64
	// apply applies a command, and applyBatch several ones. The latter is nil for a machine that cannot do
	// this.
	apply      func(e Entry) []byte
	applyBatch func(entries []Entry) [][]byte
	snapshot   func() (write func(io.Writer) error, err error)
	restore    func(r io.Reader) error
	// durable is nil unless the machine stores its state itself. stored is the last command that it had at the
	// start.
	durable durableMachine
	stored  uint64
	trust   trust
	started bool
	// state describes the state of m.
	state    Head
	sessions *sessions
	// restored is set if a Restore may have followed the last command. Then state.Index does not identify the
	// state.
	restored bool
	// partial is set from the beginning of a restore until one has succeeded.
	partial bool
	// tried is set while m may have the state of a trial, and prepared once no trial has left anything on the
	// disk.
	tried, prepared bool
	// added is the size of the commands since the latest snapshot, and used are the uploads that they have
	// restored.
	added uint64
	used  []upload
	// begun is the number of the last command that was given to m. moved counts how often m has read or written
	// a part of a state while no command could be applied, and the calls of hide.
	begun, moved atomic.Uint64
	interrupted  atomic.Bool
	// hidden is the result of Hidden.
	hidden atomic.Uint64
	// entries are waiting to be applied, and places are their positions.
	entries []Entry
	places  []Position
	// results has the memory of the last Progress.
	results []Result
}

// Observer learns of the marks in the log; see Mark.
type Observer interface {
	// Marked is called when the state machine has exactly the commands before a mark. The last one has this
	// index. Marked may use the state machine.
	Marked(mark, index uint64)
	// Skipped is called before a snapshot replaces the state. Marked is not called for the marks before it.
	Skipped()
}

// Progress is the result of one Advance.
type Progress struct {
	// Results are those of the commands, in their order: one for each command of a position. They are valid
	// until the Applier's next step.
	Results []Result
	// Restored is the position to which a snapshot has replaced the state. The results of the commands up to
	// there are not known.
	Restored Position
	// Index is the last raft entry up to which the state has all effects. More is set, and Index is 0, if there
	// are more commands. Term is the entry's term if the commands were read from the data engine, otherwise 0.
	Index, Term uint64
	More        bool
}

// Result is what the state machine has returned for a command.
type Result struct {
	At    Position
	Index uint64
	Data  []byte
	// Repeated is set if the command was applied before, and this is its first result.
	Repeated bool
	// Expired is set if the command was not applied, because its client is not registered any more.
	Expired bool
}

// NewApplier returns the applier of a state machine in its first state.
func NewApplier[E entryType](group uint64, m StateMachine[E]) *Applier {
	a := &Applier{
		group: group, apply: func(e Entry) []byte { return m.Apply(E(e)) }, snapshot: m.Snapshot, restore: m.Restore,
		sessions: newSessions(),
	}
	a.durable, _ = m.(durableMachine)
	if b, ok := m.(batchMachine[E]); ok {
		var converted []E
		a.applyBatch = func(entries []Entry) [][]byte {
			for _, e := range entries {
				converted = append(converted, E(e))
			}
			defer a.hide(a.hide(uint64(len(entries) - 1)))
			results := b.ApplyBatch(converted)
			clear(converted)
			converted = converted[:0]
			return results
		}
	}
	return a
}

// Index returns the number of the last command that was applied.
func (a *Applier) Index() uint64 { return a.state.Index }

// At returns the position of the last command that was applied.
func (a *Applier) At() Position { return a.state.At }

// Begun returns the number of the last command that was given to the state machine. Unlike the other methods,
// it can be called at any time.
func (a *Applier) Begun() uint64 { return a.begun.Load() }

// Steps returns a number that grows while the state machine makes progress: with each command, and with each
// read of a state that it restores. It can be called at any time.
func (a *Applier) Steps() uint64 { return a.begun.Load() + a.moved.Load() }

// Unbounded is the result of Hidden while a state is restored or tried.
const Unbounded = math.MaxUint64

// Hidden returns how many steps the present call of the state machine may make that Steps does not count: the
// commands of a batch after the first one, or Unbounded. It can be called at any time.
func (a *Applier) Hidden() uint64 { return a.hidden.Load() }

// hide sets the result of Hidden, and returns the former one. It also counts a step, because the beginning or
// the end of a call of the state machine is progress.
func (a *Applier) hide(steps uint64) (before uint64) {
	a.moved.Add(1)
	return a.hidden.Swap(steps)
}

// Interrupt makes all work fail as soon as possible, now and later: no further command is applied, and the
// readers and writers of states return an error. It can be called at any time.
func (a *Applier) Interrupt() { a.interrupted.Store(true) }

var errInterrupted = errors.New("the replica has stopped")

// Partial reports whether the state machine lacks a whole state, because it has not started or a restore has
// failed. It must not be read then. Prepare and Advance try again.
func (a *Applier) Partial() bool { return !a.started || a.partial }

// Reached reports whether the state machine has a whole state with all commands up to a position.
func (a *Applier) Reached(at Position) bool { return !a.Partial() && !a.state.At.Before(at) }

// Advance applies the commands in the data of snap that are not applied yet, but not many more than limit
// bytes of them. Prepare must have succeeded. After an error both may be called again only if Partial reports
// true.
func (a *Applier) Advance(snap engine.Snapshot, limit uint64) (p Progress, err error) {
	p.Results = a.reuse()
	defer func() { a.results = p.Results }()
	head, err := headOf(snap, a.group)
	if err != nil {
		return p, err
	}
	if a.state.At.Before(head.At) {
		if a.Observer != nil {
			a.Observer.Skipped()
		}
		if err := a.restoreHead(snap, &head); err != nil {
			return p, err
		}
		p.Restored = head.At
	}
	if p.More, err = a.applyFrom(snap, limit, &p.Results); err != nil || p.More {
		return p, err
	}
	s, err := appliedState(snap, a.group)
	if err != nil {
		return p, err
	}
	p.Index, p.Term = s.AppliedIndex, s.CommitTerm
	return p, a.checkReached(p.Index)
}

func (a *Applier) applyFrom(snap engine.Snapshot, limit uint64, results *[]Result) (more bool, err error) {
	next := tagged(a.group, commandTag, a.state.At.Term, a.state.At.Number+1)
	it, err := snap.NewIterator(engine.Default, engine.IterOptions{Lower: next, Upper: tagged(a.group, commandTag+1)})
	if err != nil {
		return false, err
	}
	defer func() {
		if closed := it.Close(); err == nil {
			err = closed
		}
	}()
	size := uint64(0)
	for ok := it.SeekGE(nil); ok; ok = it.Next() {
		if size >= limit {
			return true, a.flush(results)
		}
		at, err := positionIn(it.Key())
		if err != nil {
			return false, err
		}
		value := slices.Clone(it.Value())
		if err := a.applyValue(snap, at, value, results); err != nil {
			return false, err
		}
		size += uint64(len(value)) + 3*wordSize
	}
	return false, a.flush(results)
}

// applyValue applies the commands of a value, except those that wait for flush. Only a Restore needs snap,
// and such a command is always alone.
func (a *Applier) applyValue(snap engine.Snapshot, at Position, value []byte, results *[]Result) error {
	a.added += uint64(len(value)) + 3*wordSize
	err := decode(value, func(c *Command, now int64) error {
		a.state.Time = max(a.state.Time, now)
		if c.Kind == Plain {
			a.add(at, c)
			return nil
		}
		return a.applySpecial(snap, at, c, results)
	})
	return errors.Annotatef(err, "the commands at %+v", at)
}

// add adds a command to those that flush applies.
func (a *Applier) add(at Position, c *Command) {
	a.entries = append(a.entries, Entry{
		Index: a.state.Index + uint64(len(a.entries)) + 1, Term: at.Term, Time: time.Unix(0, a.state.Time).UTC(),
		Command: c.Data, Extensions: c.Extensions,
	})
	a.places = append(a.places, at)
}

// reuse returns the memory of the last results, unless it is large.
func (a *Applier) reuse() []Result {
	const most = 4096
	if cap(a.results) > most {
		a.results = nil
	}
	clear(a.results)
	return a.results[:0]
}

// flush applies the commands that wait.
func (a *Applier) flush(results *[]Result) error {
	if len(a.entries) == 0 {
		return nil
	}
	defer func() { a.entries, a.places = a.entries[:0], a.places[:0] }()
	defer clear(a.entries)
	a.restored = false
	if err := a.skipStored(); err != nil || len(a.entries) == 0 {
		return err
	}
	var all [][]byte
	if a.applyBatch != nil {
		a.begun.Store(a.entries[0].Index)
		if all = a.applyBatch(a.entries); len(all) != len(a.entries) {
			return errors.Errorf("ApplyBatch has returned %d results for %d commands", len(all), len(a.entries))
		}
	}
	for i := range a.entries {
		r := Result{At: a.places[i], Index: a.entries[i].Index}
		if a.applyBatch != nil {
			r.Data = all[i]
		} else if a.interrupted.Load() {
			return errInterrupted
		} else {
			a.begun.Store(r.Index)
			r.Data = a.apply(a.entries[i])
		}
		*results = append(*results, r)
		a.state.At, a.state.Index = r.At, r.Index
	}
	return nil
}

// skipStored removes the commands whose effects a DurableMachine has since before the start. No call waits
// for their results.
func (a *Applier) skipStored() error {
	n := 0
	for n < len(a.entries) && a.entries[n].Index <= a.stored {
		if err := a.checkSkip(a.places[n]); err != nil {
			return err
		}
		a.state.At, a.state.Index = a.places[n], a.entries[n].Index
		n++
	}
	a.entries, a.places = a.entries[n:], a.places[n:]
	return nil
}

// applySpecial applies a command of another kind than Plain.
func (a *Applier) applySpecial(snap engine.Snapshot, at Position, c *Command, results *[]Result) error {
	if err := a.flush(results); err != nil { // the commands before it
		return err
	}
	if c.Kind == Once {
		s := a.sessions.of(c.Numbers[0])
		if s != nil && c.Numbers[1] > s.seq {
			a.add(at, c)
			before := len(*results)
			err := a.flush(results)
			s.seq, s.index, s.data = c.Numbers[1], 0, nil
			if len(*results) > before {
				s.index, s.data = (*results)[before].Index, (*results)[before].Data
			}
			return err
		}
		if c.Numbers[0] == noClient && a.Observer != nil {
			a.Observer.Marked(c.Numbers[1], a.state.Index)
		}
		r := Result{At: at, Expired: s == nil || c.Numbers[1] < s.seq || s.index == 0}
		if !r.Expired {
			r.Index, r.Data, r.Repeated = s.index, s.data, true
		}
		*results = append(*results, r)
		a.state.At = at
		return nil
	}
	if c.Kind == Register {
		a.sessions.register(c.Numbers[0], c.Numbers[1])
	} else if err := a.restoreUploaded(snap, at, c); err != nil {
		return err
	}
	*results = append(*results, Result{At: at, Index: a.state.Index})
	a.state.At = at
	return nil
}

// appliedState returns what the region has applied: nothing if it has no data.
func appliedState(snap engine.Snapshot, group uint64) (s raft_serverpb.RaftApplyState, err error) {
	b, err := snap.Get(engine.Local, keys.ApplyState(group))
	if err != nil || b == nil {
		return s, err
	}
	return s, errors.Annotatef(s.Unmarshal(b), "group %d: apply state", group)
}
