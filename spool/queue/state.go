package queue

import (
	"encoding/json"
	"slices"

	"github.com/pingcap/errors"
)

// state is what became of the rows. A file with notes begins with a whole state, twice, so that damage of one
// copy loses nothing. Each further note changes it.
type state struct {
	// Accepted is the last row that is known to be durable.
	Accepted uint64    `json:"accepted"`
	Finished intervals `json:"finished"`
	// Tried has the unfinished rows that a transaction may have committed.
	Tried []trial `json:"tried"`
	// Own are the sorted commit timestamps of rows of this queue, as long as it has unfinished rows.
	Own []uint64 `json:"own"`
	// Newest is the greatest of all these timestamps. Rows that are accepted later get a greater one.
	Newest uint64 `json:"newest"`
	// Purged is the last row that an administrator has given up.
	Purged uint64 `json:"purged"`
	// Keyspace is the keyspace for which the unfinished rows were accepted.
	Keyspace string `json:"keyspace,omitempty"`
	// Target identifies that keyspace and its cluster. Orphaned is the last row whose keyspace was deleted.
	Target   Target `json:"target,omitzero"`
	Orphaned uint64 `json:"orphaned,omitempty"`
	// Losers is the size of the file of losers behind the last loser that is finished.
	Losers int64 `json:"losers"`
	// HandedOver and Lost count rows. Together they are all that are finished.
	HandedOver uint64            `json:"handed_over"`
	Lost       map[string]uint64 `json:"lost"`
}

type trial struct {
	Attempt
	Rows intervals `json:"rows"`
}

// note is one change of the state.
type note struct {
	State *state `json:"state,omitempty"`
	// Accepted is the last row that was accepted before the note.
	Accepted uint64 `json:"accepted,omitempty"`
	// Rows are the rows to which the note applies.
	Rows intervals `json:"rows,omitempty"`
	// Tried is the transaction that is about to commit the rows.
	Tried *Attempt `json:"tried,omitempty"`
	// Commit is the timestamp at which the rows were committed.
	Commit uint64 `json:"commit,omitempty"`
	// Direct means that the client's own transaction committed them, before the rows were accepted.
	Direct bool `json:"direct,omitempty"`
	// Lost is the reason why the rows are in the file of losers, which then had the size Losers.
	Lost   string `json:"lost,omitempty"`
	Losers int64  `json:"losers,omitempty"`
	Purged uint64 `json:"purged,omitempty"`
	// Keyspace is the keyspace of all further rows.
	Keyspace *string `json:"keyspace,omitempty"`
	// Target is that of all unfinished rows after Orphaned.
	Target   *Target `json:"target,omitempty"`
	Orphaned uint64  `json:"orphaned,omitempty"`
}

func decodeNote(b []byte) (n note, err error) {
	if err := json.Unmarshal(b, &n); err != nil {
		return n, errors.WithStack(err)
	}
	for _, s := range append([]intervals{n.Rows}, stateIntervals(n.State)...) {
		for i, r := range s {
			if r[0] == 0 || r[1] < r[0] || i > 0 && r[0] <= s[i-1][1] {
				return n, errDamaged
			}
		}
	}
	return n, nil
}

func stateIntervals(s *state) (all []intervals) {
	if s != nil {
		all = append(all, s.Finished)
		for _, t := range s.Tried {
			all = append(all, t.Rows)
		}
	}
	return all
}

// apply changes the state. Once all rows up to last are finished, no other row is older than their commits.
func (s *state) apply(n note, last uint64) {
	if n.State != nil {
		*s = *n.State
	}
	s.Newest, s.Purged = max(s.Newest, n.Commit), max(s.Purged, n.Purged)
	s.Accepted = max(s.Accepted, n.Accepted)
	for _, rows := range append(stateIntervals(n.State), n.Rows) { // the notes of release 0.3.0 lack Accepted
		if len(rows) > 0 {
			s.Accepted = max(s.Accepted, rows[len(rows)-1][1])
		}
	}
	if n.Keyspace != nil {
		s.Keyspace, s.Target = *n.Keyspace, Target{}
	}
	if n.Target != nil {
		s.Target, s.Orphaned = *n.Target, max(s.Orphaned, n.Orphaned)
	}
	if len(n.Rows) == 0 {
		return
	}
	s.forgetTrials(n.Rows)
	if n.Tried != nil {
		s.Tried = append(s.Tried, trial{*n.Tried, n.Rows})
		return
	}
	var added, total uint64
	for _, r := range n.Rows {
		s.Finished, added = s.Finished.add(r)
		total += added
	}
	if n.Lost != "" {
		if s.Lost == nil {
			s.Lost = make(map[string]uint64)
		}
		s.Lost[n.Lost] += total
		s.Losers = n.Losers
	} else {
		s.HandedOver += total
		if at, found := slices.BinarySearch(s.Own, n.Commit); !found && !n.Direct {
			s.Own = slices.Insert(s.Own, at, n.Commit)
		}
	}
	if s.Finished.through() >= last {
		s.Own = nil // later rows are accepted after all these commits
	}
}

// forgetTrials removes rows from earlier attempts, which have failed or are finished.
func (s *state) forgetTrials(rows intervals) {
	for i := range s.Tried {
		t := &s.Tried[i]
		var left intervals
		for _, r := range t.Rows {
			left = append(left, without(r, rows)...)
		}
		t.Rows = left
	}
	s.Tried = slices.DeleteFunc(s.Tried, func(t trial) bool { return len(t.Rows) == 0 })
}

// without returns the parts of a range that are not in a set.
func without(r interval, rows intervals) (left intervals) {
	at, _ := rows.search(r[0])
	for ; at < len(rows) && rows[at][0] <= r[1]; at++ {
		if rows[at][0] > r[0] {
			left = append(left, interval{r[0], rows[at][0] - 1})
		}
		r[0] = rows[at][1] + 1
	}
	if r[0] <= r[1] {
		left = append(left, r)
	}
	return left
}

// attempt returns the last transaction that may have committed a row.
func (s *state) attempt(id uint64) (Attempt, bool) {
	for _, t := range s.Tried {
		if t.Rows.has(id) {
			return t.Attempt, true
		}
	}
	return Attempt{}, false
}
