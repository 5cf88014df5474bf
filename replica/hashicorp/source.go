package hashicorp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"
)

// position identifies an entry.
type position struct{ term, index uint64 }

func (p position) compare(q position) int {
	return cmp.Or(cmp.Compare(p.term, q.term), cmp.Compare(p.index, q.index))
}

// snapshot is a snapshot with its server. The zero value means the state before the first entry.
type snapshot struct {
	raft.SnapshotMeta
	of *source
}

func (s snapshot) end() position { return position{s.Term, s.Index} }

func newestFirst(a, b snapshot) int { return b.end().compare(a.end()) }

// source is what one server has. Its state is its newest snapshot and the entries after it. Earlier entries
// prove less: a follower that receives a snapshot keeps them, although the leader may have replaced them.
type source struct {
	Server
	// firstIndex and lastIndex are those of its log store.
	firstIndex, lastIndex uint64
	// snapshots begin with the newest, which is also base.
	snapshots []snapshot
	base      snapshot
	// last is the position of the server's last entry, which an election would compare.
	last position
}

// readSource returns an error unless a server's log and snapshots fit each other.
func readSource(server Server) (s *source, err error) {
	s = &source{Server: server}
	all, err := s.Snapshots.List()
	if err != nil {
		return nil, err
	}
	for _, meta := range all {
		s.snapshots = append(s.snapshots, snapshot{*meta, s})
	}
	if slices.SortStableFunc(s.snapshots, newestFirst); len(all) > 0 {
		s.base = s.snapshots[0]
	}
	if s.firstIndex, err = s.Log.FirstIndex(); err != nil {
		return nil, err
	}
	if s.lastIndex, err = s.Log.LastIndex(); err != nil {
		return nil, err
	}
	if err := s.findLast(); err != nil {
		return nil, err
	}
	// The servers that are rejected here would count for the majority, although they may lack acknowledged
	// commands.
	switch term := s.currentTerm(); {
	case s.last.index == 0:
		return nil, errors.New("it has neither a log nor a snapshot: is a path wrong?")
	case s.lastIndex == 0 && term == 0:
		return nil, errors.New("it has a snapshot, but its log store has no entry and no term: is the path wrong? If " +
			"the log is rightly empty, leave the server out, or let the old cluster elect a leader once more")
	case term != 0 && term < s.last.term:
		return nil, fmt.Errorf("its log store has the term %d, but entry %d has the term %d: the store is damaged, or an "+
			"older copy", term, s.last.index, s.last.term)
	case s.firstIndex > s.base.Index+1:
		return nil, fmt.Errorf("its log begins at index %d, and no snapshot reaches so far: is a path wrong?", s.firstIndex)
	}
	return s, nil
}

func (s *source) findLast() error {
	s.last = s.base.end()
	if s.lastIndex == 0 {
		return nil
	}
	last, err := s.mustHave(s.lastIndex)
	if err != nil {
		return err
	}
	if end := (position{last.Term, last.Index}); end.compare(s.last) > 0 {
		s.last = end
	}
	before, err := s.entry(s.lastIndex - 1)
	if before != nil && before.Index > s.base.Index && before.Term > last.Term {
		return fmt.Errorf("its log is damaged: the term falls at entry %d", last.Index)
	}
	return err
}

// currentTerm returns the term of a server whose log store is its stable store too, and otherwise 0.
func (s *source) currentTerm() uint64 {
	stable, ok := s.Log.(raft.StableStore)
	if !ok {
		return 0
	}
	term, _ := stable.GetUint64([]byte("CurrentTerm")) // stores have no common error for a missing key
	return term
}

// entry returns nil if the log lacks the entry.
func (s *source) entry(index uint64) (*raft.Log, error) {
	if index == 0 || index < s.firstIndex || index > s.lastIndex {
		return nil, nil
	}
	log := new(raft.Log)
	switch err := s.Log.GetLog(index, log); {
	case errors.Is(err, raft.ErrLogNotFound):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("entry %d of server %s: %w", index, s.ID, err)
	case log.Index != index || log.Type > raft.LogConfiguration:
		return nil, fmt.Errorf("entry %d of server %s is damaged", index, s.ID)
	}
	return log, nil
}

func (s *source) mustHave(index uint64) (*raft.Log, error) {
	log, err := s.entry(index)
	if log == nil && err == nil {
		err = fmt.Errorf("the log of server %s has a hole at index %d", s.ID, index)
	}
	return log, err
}

// each visits the entries after a snapshot up to an index. It fails if a term decreases, or if an entry has
// another term than a snapshot of this server at the same index. The latter matters if the visit begins at a
// snapshot older than base.
func (s *source) each(ctx context.Context, after snapshot, upTo uint64, visit func(*raft.Log)) error {
	term := after.Term
	for index := after.Index + 1; index <= upTo; index++ {
		log, err := s.mustHave(index)
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		contradicts := func(own snapshot) bool { return own.Index == index && own.Term != log.Term }
		if log.Term < term || slices.ContainsFunc(s.snapshots, contradicts) {
			return fmt.Errorf("entry %d of server %s does not belong to the committed log", index, s.ID)
		}
		term = log.Term
		visit(log)
	}
	return nil
}

// members are the servers of a configuration. Their order and addresses are left out, because servers that
// were bootstrapped together may differ in these.
type members map[raft.ServerID]raft.ServerSuffrage

func membersOf(c raft.Configuration) members {
	m := make(members)
	for _, s := range c.Servers {
		m[s.ID] = s.Suffrage
	}
	return m
}

func (m members) voters() (all []raft.ServerID) {
	for id, suffrage := range m {
		if suffrage == raft.Voter {
			all = append(all, id)
		}
	}
	slices.Sort(all)
	return all
}

// membersAt returns the configuration at an index, which is at least that of the configuration in base.
func (s *source) membersAt(ctx context.Context, index uint64) (members, error) {
	c := s.base.Configuration
	err := s.each(ctx, s.base, index, func(log *raft.Log) {
		if log.Type == raft.LogConfiguration {
			c = raft.DecodeConfiguration(log.Data)
		}
	})
	return membersOf(c), err
}
