// Package hashicorp moves a program from hashicorp/raft to package replica. Wrap runs its FSM unchanged, and
// Import takes over the state of its stopped cluster. Hosts of the two libraries cannot form one group.
//
// The package is a module of its own, so that other users of Shoal do not depend on hashicorp/raft.
package hashicorp

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoal-kv/shoal/replica"
)

// Wrap returns a state machine that passes each command to fsm as a raft.Log of the type LogCommand. It uses
// ApplyBatch if fsm is a raft.BatchingFSM. fsm receives no configurations; see replica.Group.Watch instead.
//
// encode turns a result of fsm into Result.Data, which may travel to another host. It must be deterministic.
// If it is nil, results are dropped.
//
// fsm has the guarantees that hashicorp/raft gives it; docs/library/replica.md lists them. The index of the
// logs always rises, and their term never falls, also across Import and Group.Restore. So Log.Term differs
// from the term of the group, and Log.Index may differ from Result.Index after a Group.Restore. For this, the
// machine's snapshots have a short header before the bytes of fsm. It also restores a snapshot without the
// header: pass that to Group.RestoreAbove with its index. The terms of that snapshot are not continued.
func Wrap(fsm raft.FSM, encode func(result any) []byte) replica.StateMachine {
	if encode == nil {
		encode = func(any) []byte { return nil }
	}
	m := &machine{fsm: fsm, encode: encode}
	if _, ok := fsm.(raft.BatchingFSM); ok {
		return batchMachine{m}
	}
	return m // the host sees the progress of each command
}

type machine struct {
	fsm    raft.FSM
	encode func(any) []byte
	// numbering is part of the replicated state.
	numbering
	// frozen is set from a Snapshot of the FSM until its Release.
	frozen atomic.Bool
	// named is the time in the ID of the last sink, in milliseconds. It rises, so that no two sinks have the
	// same ID.
	named int64
}

// batchMachine is the machine of a raft.BatchingFSM.
type batchMachine struct{ *machine }

var _ replica.BatchMachine = batchMachine{}

// numbering translates the indexes and terms of the group into those that the FSM sees.
type numbering struct {
	// LastIndex and LastTerm are the highest ones of all logs so far, also of those that a Restore has undone.
	LastIndex, LastTerm uint64
	// AddIndex and AddTerm are added to those of the group.
	AddIndex, AddTerm uint64
}

// magic begins a snapshot. The numbering follows, and then the snapshot of the FSM.
const magic = "\x00shoal-hashicorp-1\n"

// next returns the log of an entry.
func (n *numbering) next(e *replica.Entry) *raft.Log {
	if e.Index+n.AddIndex <= n.LastIndex {
		n.AddIndex = n.LastIndex + 1 - e.Index
	}
	if e.Term+n.AddTerm < n.LastTerm {
		n.AddTerm = n.LastTerm + 1 - e.Term
	}
	n.LastIndex, n.LastTerm = e.Index+n.AddIndex, e.Term+n.AddTerm
	return &raft.Log{
		Index: n.LastIndex, Term: n.LastTerm, Type: raft.LogCommand, AppendedAt: e.Time,
		Data: slices.Clip(e.Command), Extensions: slices.Clip(e.Extensions), // the next command follows in memory
	}
}

func (m *machine) Apply(e replica.Entry) []byte { return m.applyLog(m.next(&e)) }

// applyLog encodes the result at once, because the next log may change what it refers to.
func (m *machine) applyLog(log *raft.Log) []byte {
	if _, ok := m.fsm.(raft.BatchingFSM); ok {
		return m.applyBatch([]*raft.Log{log})[0]
	}
	return m.encode(m.fsm.Apply(log))
}

// maxBatch is the default of raft.Config.MaxAppendEntries. An FSM may rely on it, for example to fit a batch
// into one transaction of its database.
const maxBatch = 64

func (m batchMachine) ApplyBatch(entries []replica.Entry) [][]byte {
	results := make([][]byte, 0, len(entries))
	for part := range slices.Chunk(entries, maxBatch) {
		logs := make([]*raft.Log, len(part))
		for i := range part {
			logs[i] = m.next(&part[i])
		}
		results = append(results, m.applyBatch(logs)...)
	}
	return results
}

// applyBatch panics after a wrong number of results, as hashicorp/raft does. That stops the replica.
func (m *machine) applyBatch(logs []*raft.Log) [][]byte {
	results := m.fsm.(raft.BatchingFSM).ApplyBatch(logs)
	if len(results) != len(logs) {
		panic(fmt.Sprintf("ApplyBatch has returned %d results for %d logs", len(results), len(logs)))
	}
	encoded := make([][]byte, len(results))
	for i, result := range results {
		encoded[i] = m.encode(result)
	}
	return encoded
}

func (m *machine) Snapshot() (func(io.Writer) error, error) {
	header, err := m.header()
	if err != nil {
		return nil, err
	}
	return m.freeze(header)
}

func (m *machine) header() ([]byte, error) {
	return binary.Append([]byte(magic), binary.BigEndian, m.numbering)
}

// freeze returns a function that writes header and then the FSM's present state. hashicorp/raft releases each
// snapshot before it asks for the next, so an FSM may keep its frozen state in one place.
func (m *machine) freeze(header []byte) (func(io.Writer) error, error) {
	if m.frozen.Load() {
		return nil, replica.ErrSnapshotInProgress
	}
	snapshot, err := m.fsm.Snapshot()
	if err != nil {
		return nil, err
	}
	m.frozen.Store(true)
	m.named = max(m.named+1, time.Now().UnixMilli())
	id := fmt.Sprintf("%d-%d-%d", m.LastTerm, m.LastIndex, m.named)
	return func(w io.Writer) error {
		defer m.frozen.Store(false)
		defer snapshot.Release()
		if _, err := w.Write(header); err != nil {
			return err
		}
		return persist(snapshot, w, id)
	}, nil
}

// uploaded is the reader from which a host restores the state of a Group.Restore. Any other reader has a
// snapshot of the group's own history, whose numbering is already the right one for its place in the log.
type uploaded interface{ ReplacesHistory() }

func (m *machine) Restore(r io.Reader) error {
	buffered := bufio.NewReader(r)
	start, err := buffered.Peek(len(magic))
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	var restored numbering
	if string(start) == magic {
		_, _ = buffered.Discard(len(magic)) // Peek has read them
		if err := binary.Read(buffered, binary.BigEndian, &restored); err != nil {
			return fmt.Errorf("the header of the snapshot: %w", err)
		}
	}
	if _, ok := r.(uploaded); ok {
		restored.LastIndex, restored.LastTerm = max(restored.LastIndex, m.LastIndex), max(restored.LastTerm, m.LastTerm)
	}
	if err := m.fsm.Restore(io.NopCloser(buffered)); err != nil {
		return err
	}
	m.numbering = restored
	return nil
}
