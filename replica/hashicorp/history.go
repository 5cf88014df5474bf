package hashicorp

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/hashicorp/raft"
)

// The obvious import puts the newest snapshot of any server under the newest log. But the stores may have two
// histories. Raft.Restore stores its snapshot before anything is committed, and RecoverCluster lets a server
// continue without the others, even in the same terms. And raft-boltdb has no checksums.
//
// So the history is the state of the newest server, and all that another server has must agree with it.
// Import never guesses which side of a contradiction is right: the administrator leaves a server out.

// history is the state of the newest server, which the other servers confirm.
type history struct {
	newest *source
	all    []*source
}

func readHistory(ctx context.Context, servers []Server) (h *history, err error) {
	defer func() {
		if reason := recover(); reason != nil { // bbolt and raft.DecodeConfiguration report damage so
			err = fmt.Errorf("a store of the old servers is damaged: %v", reason)
		}
	}()
	if len(servers) == 0 {
		return nil, errors.New("an import needs the servers of a majority")
	}
	h = new(history)
	for _, server := range servers {
		if err := h.add(server); err != nil {
			return nil, err
		}
	}
	h.newest = slices.MaxFunc(h.all, func(a, b *source) int { return a.last.compare(b.last) })
	if err := h.checkMajority(ctx); err != nil {
		return nil, err
	}
	for _, s := range h.all {
		if err := h.checkSnapshot(ctx, s.base); err != nil {
			return nil, err
		}
		if s == h.newest {
			continue
		}
		if err := h.checkLog(ctx, s); err != nil {
			return nil, err
		}
	}
	return h, nil
}

func (h *history) add(server Server) error {
	if server.ID == "" || server.Log == nil || server.Snapshots == nil {
		return errors.New("each server needs ID, Log and Snapshots")
	}
	dir, inFiles := server.Snapshots.(snapshotFiles)
	for _, s := range h.all {
		if inFiles && s.ID != server.ID && s.Snapshots == raft.SnapshotStore(dir) {
			return fmt.Errorf("the servers %s and %s have the same directory", s.ID, server.ID)
		}
	}
	s, err := readSource(server)
	if err != nil {
		return fmt.Errorf("server %s: %w", server.ID, err)
	}
	h.all = append(h.all, s)
	return nil
}

// checkMajority returns an error unless the servers are a majority of the last configuration. Each change
// adds or removes one server, so such a majority has a member of every majority of the configuration before
// it too.
func (h *history) checkMajority(ctx context.Context) error {
	last, err := h.newest.membersAt(ctx, h.newest.last.index)
	if err != nil {
		return err
	}
	voters := last.voters()
	present := slices.DeleteFunc(slices.Clone(voters), func(id raft.ServerID) bool {
		return !slices.ContainsFunc(h.all, func(s *source) bool { return s.ID == id })
	})
	if len(present) <= len(voters)/2 {
		return fmt.Errorf("the servers %v are no majority of the voters %v, so they may lack acknowledged commands",
			present, voters)
	}
	return nil
}

func twoHistories(a, b *source, format string, args ...any) error {
	return fmt.Errorf("the servers %s and %s have different histories, as after a failed Restore or a RecoverCluster: "+
		"%s. Leave out the one whose state the clients have not seen last", a.ID, b.ID, fmt.Sprintf(format, args...))
}

// checkSnapshot returns an error if something contradicts a snapshot.
func (h *history) checkSnapshot(ctx context.Context, s snapshot) error {
	n := h.newest
	if s.of == nil {
		return nil
	}
	if s.Index > n.last.index {
		return twoHistories(s.of, n, "the snapshot %s is beyond the newest log", s.ID)
	}
	for _, other := range h.all {
		log, err := other.entry(min(s.Index, other.lastIndex))
		if err != nil {
			return err
		}
		// An entry of an earlier term may be one that a leader has replaced, unless it is in the newest state.
		if log != nil && (log.Term > s.Term || other == n && s.Index > n.base.Index && log.Term != s.Term) {
			return twoHistories(s.of, other, "the snapshot %s ends in term %d, but entry %d has the term %d", s.ID, s.Term,
				log.Index, log.Term)
		}
	}
	if s.Index >= n.base.Index && s.Term < n.base.Term || s.Index <= n.base.Index && s.Term > n.base.Term {
		return twoHistories(s.of, n, "the terms of the snapshots %s and %s contradict each other", s.ID, n.base.ID)
	}
	if s.Version == 0 || s.Index < n.base.ConfigurationIndex { // one of the configurations is not known
		return nil
	}
	want, err := n.membersAt(ctx, s.Index)
	if have := membersOf(s.Configuration); err == nil && len(want) > 0 && !maps.Equal(have, want) {
		return twoHistories(s.of, n, "at index %d, their voters are %v and %v", s.Index, have.voters(), want.voters())
	}
	return err
}

// checkLog returns an error if a server has other entries than the newest one, unless they were never
// committed.
func (h *history) checkLog(ctx context.Context, s *source) error {
	n := h.newest
	surplus, err := compareLogs(ctx, s, n)
	if err != nil {
		return err
	}
	own, err := s.membersAt(ctx, s.last.index)
	if _, knows := own[n.ID]; err != nil || knows {
		return err
	}
	// The newest server is not in the configuration of s. So it has joined later, or s has continued in a
	// cluster without it.
	if alone := slices.Equal(own.voters(), []raft.ServerID{s.ID}); alone || surplus {
		return twoHistories(s, n, "%s may have committed entries with the voters %v", s.ID, own.voters())
	}
	return nil
}

// compareLogs returns an error if two logs break raft's rule that they are equal up to a common entry.
// surplus reports whether the state of s has entries that the state of n lacks.
func compareLogs(ctx context.Context, s, n *source) (surplus bool, _ error) {
	surplus, common := s.last.index > n.last.index, false
	for index := min(s.lastIndex, n.lastIndex); index > 0; index-- {
		a, errA := s.entry(index)
		b, errB := n.entry(index)
		if err := cmp.Or(errA, errB, ctx.Err()); err != nil || a == nil || b == nil {
			return surplus, err // a Restore leaves a hole, which may be very wide
		}
		inStates := index > s.base.Index && index > n.base.Index
		stamped := !a.AppendedAt.IsZero() && a.AppendedAt.Equal(b.AppendedAt)
		switch same := sameContent(a, b); {
		case a.Term == b.Term && same:
			common = true
		case a.Term == b.Term, common && inStates, same && stamped && a.Type == raft.LogCommand:
			return surplus, fmt.Errorf("the servers %s and %s have different copies of entry %d. Leave out the one that is "+
				"damaged, or that belongs to another cluster", s.ID, n.ID, index)
		default:
			surplus = surplus || index > s.base.Index
		}
	}
	return surplus, nil
}

// sameContent compares all of two entries but their positions. Old releases of hashicorp/raft store no time.
func sameContent(a, b *raft.Log) bool {
	if a.Type == raft.LogConfiguration && b.Type == a.Type {
		return maps.Equal(membersOf(raft.DecodeConfiguration(a.Data)), membersOf(raft.DecodeConfiguration(b.Data)))
	}
	return a.Type == b.Type && bytes.Equal(a.Data, b.Data) && bytes.Equal(a.Extensions, b.Extensions) &&
		(a.AppendedAt.IsZero() || b.AppendedAt.IsZero() || a.AppendedAt.Equal(b.AppendedAt))
}

// candidates returns the snapshots in the order in which Import tries them: that of the newest state, and
// then the substitutes for it.
func (h *history) candidates() []snapshot {
	var substitutes []snapshot
	for _, s := range h.all {
		substitutes = append(substitutes, s.snapshots...)
	}
	base := h.newest.base
	if base.of == nil {
		return []snapshot{base}
	}
	substitutes = slices.DeleteFunc(substitutes, func(s snapshot) bool { return s.of == base.of && s.ID == base.ID })
	slices.SortStableFunc(substitutes, newestFirst)
	return append(append([]snapshot{base}, substitutes...), snapshot{})
}

// prove returns an error unless the newest server's log continues a snapshot, from the snapshot's index to
// the end of that log.
func (h *history) prove(ctx context.Context, s snapshot) error {
	n := h.newest
	if err := cmp.Or(h.checkSnapshot(ctx, s), n.each(ctx, s, n.last.index, func(*raft.Log) {})); err != nil {
		return err
	}
	if s.of == nil || s.of == n || s.end() == n.base.end() {
		return nil
	}
	// One leader has written all entries of a term, so the entry after the snapshot is a proof too.
	for _, index := range []uint64{s.Index, s.Index + 1} {
		if log, err := n.entry(index); err != nil || log != nil && log.Term == s.Term {
			return err
		}
	}
	return fmt.Errorf("nothing shows that the log of server %s continues it", n.ID)
}
