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

	"github.com/hashicorp/raft"

	"github.com/shoal-kv/shoal/replica"
)

// Wrap returns a state machine that passes each command to fsm as a raft.Log of the type LogCommand. It uses
// ApplyBatch if fsm is a raft.BatchingFSM. fsm receives no configurations; see replica.Group.Watch instead.
//
// encode turns a result of fsm into Result.Data, which may travel to another host. It must be deterministic.
// If it is nil, results are dropped.
//
// The index of the logs always rises, and their term never falls, also when the state comes from Import or
// from the snapshot of another group. So Log.Term differs from the term of the group, and Log.Index may
// differ from Result.Index after a Group.Restore. For this, the machine's snapshots have a short header
// before the bytes of fsm. It also restores a snapshot without the header: pass that to Group.RestoreAbove
// with its index. Terms then begin again.
func Wrap(fsm raft.FSM, encode func(result any) []byte) replica.StateMachine {
	if encode == nil {
		encode = func(any) []byte { return nil }
	}
	return &machine{fsm: fsm, encode: encode}
}

type machine struct {
	fsm    raft.FSM
	encode func(any) []byte
	// numbering is part of the replicated state.
	numbering
}

var _ replica.BatchMachine = (*machine)(nil)

// numbering translates the indexes and terms of the group into those that the FSM sees.
type numbering struct {
	// LastIndex and LastTerm are those of the last log in the FSM's state.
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
		Index: n.LastIndex, Term: n.LastTerm, Type: raft.LogCommand, Data: e.Command, Extensions: e.Extensions,
		AppendedAt: e.Time,
	}
}

func (m *machine) Apply(e replica.Entry) []byte { return m.ApplyBatch([]replica.Entry{e})[0] }

func (m *machine) ApplyBatch(entries []replica.Entry) [][]byte {
	logs := make([]*raft.Log, len(entries))
	for i := range entries {
		logs[i] = m.next(&entries[i])
	}
	return m.applyLogs(logs)
}

// applyLogs encodes the result of a single log at once, because the next log may change what it refers to.
func (m *machine) applyLogs(logs []*raft.Log) [][]byte {
	results := make([][]byte, 0, len(logs))
	if batching, ok := m.fsm.(raft.BatchingFSM); ok {
		for _, result := range batching.ApplyBatch(logs) {
			results = append(results, m.encode(result))
		}
		return results
	}
	for _, log := range logs {
		results = append(results, m.encode(m.fsm.Apply(log)))
	}
	return results
}

func (m *machine) Snapshot() (func(io.Writer) error, error) {
	header, err := binary.Append([]byte(magic), binary.BigEndian, m.numbering)
	if err != nil {
		return nil, err
	}
	id := fmt.Sprintf("%d-%d", m.LastTerm, m.LastIndex)
	snapshot, err := m.fsm.Snapshot()
	if err != nil {
		return nil, err
	}
	return func(w io.Writer) error {
		defer snapshot.Release()
		if _, err := w.Write(header); err != nil {
			return err
		}
		to := &sink{to: w, id: id}
		if err := snapshot.Persist(to); err != nil {
			return err
		}
		return to.err
	}, nil
}

func (m *machine) Restore(r io.Reader) error {
	buffered := bufio.NewReader(r)
	m.numbering = numbering{}
	start, err := buffered.Peek(len(magic))
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if string(start) == magic {
		_, _ = buffered.Discard(len(magic)) // Peek has read them
		if err := binary.Read(buffered, binary.BigEndian, &m.numbering); err != nil {
			return fmt.Errorf("the header of the snapshot: %w", err)
		}
	}
	return m.fsm.Restore(io.NopCloser(buffered))
}

// sink is a raft.SnapshotSink. It keeps the first error, which an FSM may ignore.
type sink struct {
	to  io.Writer
	id  string
	err error
}

func (s *sink) Write(p []byte) (n int, _ error) {
	if s.err == nil {
		n, s.err = s.to.Write(p)
	}
	return n, s.err
}

func (s *sink) ID() string   { return s.id }
func (s *sink) Close() error { return s.err }

func (s *sink) Cancel() error {
	if s.err == nil {
		s.err = errors.New("the FSM has cancelled its snapshot")
	}
	return nil
}
