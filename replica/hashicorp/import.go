package hashicorp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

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
// one member. fsm is a new FSM that no group uses: Import restores the newest intact snapshot into it,
// applies the later commands, and passes its state to Group.RestoreAbove.
//
// A server does not store which entries are committed. So Import needs the stores of a majority of the
// voters, and takes the newest log among them, like an election. The state then has each acknowledged command
// once, and perhaps some whose callers received no answer. A hole in that log is an error.
//
// After an error, replica.OutcomeOf returns whether the import may still take effect. Import can be repeated
// with another new FSM, and refuses a group that has commands or has been imported into.
func Import(ctx context.Context, g *replica.Group, fsm raft.FSM, servers ...Server) (lastIndex uint64, err error) {
	m := &machine{fsm: fsm, encode: func(any) []byte { return nil }}
	write, err := rebuild(ctx, g, m, servers)
	if err != nil {
		return 0, &replica.Error{Outcome: replica.Rejected, Err: err}
	}
	r, w := io.Pipe()
	written := make(chan struct{})
	go func() {
		defer close(written)
		w.CloseWithError(write(w))
	}()
	err = g.RestoreAbove(ctx, r, m.LastIndex)
	_ = r.Close() // it ends a writer that waits
	<-written
	if err != nil {
		return 0, err
	}
	return m.LastIndex, nil
}

// rebuild gives m the state of the cluster, and returns the writer of its snapshot.
func rebuild(ctx context.Context, g *replica.Group, m *machine, servers []Server) (func(io.Writer) error, error) {
	s, err := g.Read(ctx, replica.Linearizable, nil)
	if err != nil {
		return nil, err
	}
	if s.Applied > 0 {
		return nil, fmt.Errorf("the group is not new: an import would replace its state at index %d", s.Applied)
	}
	h, err := readHistory(servers)
	if err != nil {
		return nil, err
	}
	base, err := h.restore(ctx, m.fsm)
	if err != nil {
		return nil, err
	}
	err = h.each(ctx, base, func(log *raft.Log) {
		if log.Type == raft.LogCommand {
			m.applyLog(log)
		}
	})
	if err != nil {
		return nil, err
	}
	m.numbering = numbering{LastIndex: h.last.index, LastTerm: h.last.term, AddTerm: h.last.term}
	return m.Snapshot()
}

// position identifies an entry.
type position struct{ term, index uint64 }

func (p position) before(q position) bool {
	return p.term < q.term || p.term == q.term && p.index < q.index
}

// snapshot is a snapshot with its server. The one without a store stands for the state before the first
// entry.
type snapshot struct {
	*raft.SnapshotMeta
	of Server
}

// history is what the servers have together.
type history struct {
	servers []Server
	// newest is the server with the newest log, and last the end of that log.
	newest Server
	last   position
	// snapshots are those of all servers, the newest first. Each has only committed entries.
	snapshots []snapshot
}

func readHistory(servers []Server) (*history, error) {
	h := &history{servers: servers}
	for _, s := range servers {
		if s.ID == "" || s.Log == nil || s.Snapshots == nil {
			return nil, errors.New("each server needs ID, Log and Snapshots")
		}
		last, err := h.add(s)
		if err != nil {
			return nil, fmt.Errorf("server %s: %w", s.ID, err)
		}
		if last.index == 0 { // it would count for the majority, although it may have lost commands
			return nil, fmt.Errorf("server %s has neither a log nor a snapshot: is a path wrong?", s.ID)
		}
		if h.last.before(last) {
			h.newest, h.last = s, last
		}
	}
	if len(servers) == 0 {
		return nil, errors.New("an import needs the servers of a majority")
	}
	slices.SortStableFunc(h.snapshots, func(a, b snapshot) int { return cmp.Compare(b.Index, a.Index) })
	return h, nil
}

// add adds a server's snapshots, and returns the end of its log.
func (h *history) add(s Server) (last position, err error) {
	if last.index, err = s.Log.LastIndex(); err != nil {
		return last, err
	}
	if last.index > 0 {
		var log raft.Log
		if err := s.Log.GetLog(last.index, &log); err != nil {
			return last, fmt.Errorf("entry %d: %w", last.index, err)
		}
		last.term = log.Term
	}
	all, err := s.Snapshots.List()
	for _, meta := range all {
		h.snapshots = append(h.snapshots, snapshot{meta, s})
		if end := (position{meta.Term, meta.Index}); last.before(end) {
			last = end
		}
	}
	return last, err
}

// restore restores the newest intact snapshot that the log continues, and returns it. It needs none if the
// log is whole.
func (h *history) restore(ctx context.Context, fsm raft.FSM) (*raft.SnapshotMeta, error) {
	var failures error
	untouched := true
	for _, s := range h.snapshots {
		if err := h.check(ctx, s.SnapshotMeta); err != nil {
			return nil, errors.Join(failures, err) // an older snapshot needs the same entries
		}
		_, r, err := s.of.Snapshots.Open(s.ID)
		if err == nil {
			untouched = false
			err = fsm.Restore(r)
			_ = r.Close() // the FSM may have closed it
		}
		if err == nil {
			return s.SnapshotMeta, nil
		}
		failures = errors.Join(failures, fmt.Errorf("snapshot %s of server %s: %w", s.ID, s.of.ID, err))
	}
	if !untouched { // the FSM may have a part of a snapshot
		return nil, failures
	}
	empty := new(raft.SnapshotMeta)
	if err := h.check(ctx, empty); err != nil {
		return nil, errors.Join(failures, err)
	}
	return empty, nil
}

// check returns an error unless the log continues a snapshot, and the servers are a majority of the last
// configuration. Each change adds or removes one server, so such a majority has a member of every majority of
// the configuration before it too.
func (h *history) check(ctx context.Context, base *raft.SnapshotMeta) error {
	members := base.Configuration
	err := h.each(ctx, base, func(log *raft.Log) {
		if log.Type == raft.LogConfiguration {
			members = raft.DecodeConfiguration(log.Data)
		}
	})
	if err != nil {
		return err
	}
	var voters, present []raft.ServerID
	for _, m := range members.Servers {
		if m.Suffrage != raft.Voter {
			continue
		}
		voters = append(voters, m.ID)
		if slices.ContainsFunc(h.servers, func(s Server) bool { return s.ID == m.ID }) {
			present = append(present, m.ID)
		}
	}
	if len(present) <= len(voters)/2 {
		return fmt.Errorf("the servers %v are no majority of the voters %v, so they may lack acknowledged commands",
			present, voters)
	}
	return nil
}

// each visits the entries after a snapshot.
//
// A follower that receives a snapshot keeps older entries, which the leader may have replaced. So if the
// newest snapshot is damaged, each compares the entries with the snapshots that they have to stand in for.
func (h *history) each(ctx context.Context, base *raft.SnapshotMeta, visit func(*raft.Log)) error {
	if base.Index > h.last.index {
		return fmt.Errorf("the snapshot %s is beyond the newest log: are all servers of one cluster?", base.ID)
	}
	term := base.Term
	for index := base.Index + 1; index <= h.last.index; index++ {
		if err := ctx.Err(); err != nil {
			return err
		}
		log := new(raft.Log)
		if err := h.newest.Log.GetLog(index, log); err != nil {
			return fmt.Errorf("the log of server %s has a hole at index %d: %w", h.newest.ID, index, err)
		}
		contradicts := func(s snapshot) bool { return s.Index == index && s.Term != log.Term }
		if log.Index != index || log.Term < term || slices.ContainsFunc(h.snapshots, contradicts) {
			return fmt.Errorf("entry %d of server %s does not belong to the committed log", index, h.newest.ID)
		}
		term = log.Term
		visit(log)
	}
	return nil
}
