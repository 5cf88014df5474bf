package hashicorp

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	"github.com/shoal-kv/shoal/replica"
)

// Server is a stopped server of hashicorp/raft.
type Server struct {
	// ID is its raft.Config.LocalID.
	ID raft.ServerID
	// Log and Snapshots are its stores. Import calls only their methods that read. But opening a store may
	// write: open raft-boltdb with the option ReadOnly, use ReadSnapshots, and give raft-wal a copy of its
	// directory.
	Log       raft.LogStore
	Snapshots raft.SnapshotStore
}

// Import gives a new group the state of a stopped cluster, and returns the last index of that cluster. The
// group's machines must come from Wrap, and it must receive no command until Import has returned. Call it on
// one member. fsm is a new FSM that no group uses: Import restores a snapshot into it, applies the later
// commands, and passes its state to Group.RestoreAbove. Only ctx limits the time that this takes.
//
// A server does not store which entries are committed. So Import needs the stores of a majority of the
// voters, and takes the newest log among them, like an election. The state then has each acknowledged command
// once, and perhaps some whose callers received no answer.
//
// Import fails if that log has a hole, if a snapshot or an entry of any server contradicts it, or if the
// FSM's snapshots do not carry its state. Pass all servers that you have: damage shows only in an entry of
// which Import has two copies.
//
// After an error, replica.OutcomeOf returns whether the import may still take effect. Import can be repeated
// with another new FSM, and refuses a group that has commands or has been imported into.
func Import(ctx context.Context, g *replica.Group, fsm raft.FSM, servers ...Server) (lastIndex uint64, err error) {
	im := &importer{machine: machine{fsm: fsm, encode: func(any) []byte { return nil }}}
	if err = checkNew(ctx, g); err == nil {
		err = im.rebuild(ctx, servers)
	}
	if err != nil {
		return 0, &replica.Error{Outcome: replica.Rejected, Err: err}
	}
	r, w := io.Pipe()
	written := make(chan struct{})
	go func() {
		defer close(written)
		err := im.write(w)
		if err == nil { // a command may have arrived meanwhile
			err = checkNew(ctx, g)
		}
		w.CloseWithError(err)
	}()
	err = g.RestoreAbove(ctx, r, im.LastIndex)
	_ = r.Close() // it ends a writer that waits
	<-written
	if err != nil {
		return 0, err
	}
	return im.LastIndex, nil
}

func checkNew(ctx context.Context, g *replica.Group) error {
	s, err := g.Read(ctx, replica.Linearizable, nil)
	if err == nil && s.Applied > 0 {
		err = fmt.Errorf("the group is not new: an import would replace its state at index %d", s.Applied)
	}
	return err
}

// importer is a machine that rebuilds the state of a cluster.
type importer struct {
	machine
	// blank is the checksum of the new FSM's snapshot, or nil if it cannot take one.
	blank []byte
	// fed is set when the FSM has received a snapshot or a command.
	fed bool
}

func (im *importer) rebuild(ctx context.Context, servers []Server) error {
	h, err := readHistory(ctx, servers)
	if err != nil {
		return err
	}
	im.blank, _ = im.writeState(io.Discard)
	base, err := im.restore(ctx, h)
	if err != nil {
		return err
	}
	last := h.newest.last
	im.numbering = numbering{LastIndex: last.index, LastTerm: last.term, AddTerm: last.term}
	return h.newest.each(ctx, base, last.index, func(log *raft.Log) {
		if log.Type == raft.LogCommand {
			im.fed = true
			im.applyLog(log)
		}
	})
}

// restore restores the first intact snapshot that the newest log continues, and returns it. It needs none if
// that log is whole.
func (im *importer) restore(ctx context.Context, h *history) (snapshot, error) {
	var failures error
	for _, s := range h.candidates() {
		err := h.prove(ctx, s)
		if s.of == nil { // the last candidate
			if err == nil && !im.fed { // otherwise the FSM may have a part of a snapshot
				return s, nil
			}
			return s, errors.Join(failures, err)
		}
		if err == nil {
			err = im.load(s)
		}
		if err == nil {
			return s, nil
		}
		failures = errors.Join(failures, fmt.Errorf("snapshot %s of server %s: %w", s.ID, s.of.ID, err))
	}
	return snapshot{}, failures
}

func (im *importer) load(s snapshot) error {
	_, r, err := s.of.Snapshots.Open(s.ID)
	if err != nil {
		return err
	}
	defer func() { _ = r.Close() }() // the FSM may have closed it
	im.fed = true
	return im.fsm.Restore(r)
}

// write writes the snapshot of the machine. An FSM with a database of its own may write nothing, or the same
// bytes for each state. That works with hashicorp/raft while no server needs a snapshot, but the group would
// be empty.
func (im *importer) write(w io.Writer) error {
	header, err := im.header()
	if err != nil {
		return err
	}
	if _, err := w.Write(header); err != nil {
		return err
	}
	sum, err := im.writeState(w)
	if empty := sha256.Sum256(nil); err == nil && im.fed && (bytes.Equal(sum, im.blank) || bytes.Equal(sum, empty[:])) {
		return errors.New("after all commands, the snapshot of the FSM is empty, or the same as before them. Either there " +
			"is nothing to import, or Persist does not write the FSM's state")
	}
	return err
}

// writeState writes a snapshot of the FSM, and returns its checksum.
func (im *importer) writeState(w io.Writer) ([]byte, error) {
	write, err := im.freeze(nil)
	if err != nil {
		return nil, err
	}
	sum := sha256.New()
	if err := write(io.MultiWriter(w, sum)); err != nil {
		return nil, err
	}
	return sum.Sum(nil), nil
}
