package spool

import (
	"bytes"
	"context"
	stderrors "errors"
	"slices"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/spool/internal/machine"
	"github.com/shoal-kv/shoal/spool/queue"
)

// Loser is a line of the file of losers.
type Loser struct {
	Row
	Reason string
	// Accepted is when the spool accepted the row.
	Accepted time.Time
	// Force makes Replay write the row even if its key may have been deleted later.
	Force bool
}

// ParseLoser parses a line of the file of losers.
func ParseLoser(line []byte) (Loser, error) {
	l, err := queue.ParseLoser(line)
	return Loser{Row: l.Pair, Reason: l.Reason, Accepted: time.UnixMilli(machine.Millis(l.Accepted))}, err
}

// Replayed counts the outcomes of a replay.
type Replayed struct {
	Written int `json:"written"`
	// Newer counts the rows that were skipped because their keys have changed since they were accepted.
	Newer int `json:"newer"`
	// Collected counts the rows that were skipped because their keys may have been deleted later.
	Collected int `json:"collected"`
	// Refused counts the rows that the cluster does not take, and Refusal is the reason for one of them.
	Refused int    `json:"refused"`
	Refusal string `json:"refusal,omitempty"`
}

// ErrWaiting rejects a replay while kept rows wait. A replayed row gets a new commit timestamp, so a waiting
// row for the same key would lose to it, although the waiting row is newer.
var ErrWaiting = errors.NewNoStackError("kept rows still wait")

// Replay writes the losers whose keys have not changed since they were accepted. Of two losers with one key,
// the later one counts. To replay a file in several calls, begin with its end: older rows then find the newer
// ones. Replay may be repeated, also after an error, because a row that is written counts as a change.
func (s *Spool) Replay(ctx context.Context, losers []Loser) (Replayed, error) {
	all := len(losers)
	losers = slices.Clone(losers)
	slices.Reverse(losers)
	slices.SortStableFunc(losers, func(a, b Loser) int { return bytes.Compare(a.Key, b.Key) })
	losers = slices.CompactFunc(losers, func(a, b Loser) bool { return bytes.Equal(a.Key, b.Key) })
	// Force must not write such a row after gc has removed the deletion to which it has lost.
	losers = slices.DeleteFunc(losers, func(l Loser) bool { return l.Reason == string(machine.Newer) })
	done := Replayed{Newer: all - len(losers)}
	c := s.reachable()
	if c == nil {
		return done, s.unreachable()
	}
	for batch := range slices.Chunk(losers, batchRows) {
		if err := s.replay(ctx, c, batch, &done); err != nil {
			return done, err
		}
	}
	return done, nil
}

// replay divides a batch until it has found the rows that the cluster refuses.
func (s *Spool) replay(ctx context.Context, c cluster, losers []Loser, done *Replayed) error {
	verdicts, err := s.replayOnce(ctx, c, losers)
	switch refused := stderrors.Is(err, ErrRow); {
	case err == nil:
		done.Written += verdicts[machine.Write]
		done.Newer += verdicts[machine.Newer]
		done.Collected += verdicts[machine.Collected]
	case refused && len(losers) == 1:
		done.Refused, done.Refusal = done.Refused+1, err.Error()
	case refused:
		half := len(losers) / 2
		if err := s.replay(ctx, c, losers[:half], done); err != nil {
			return err
		}
		return s.replay(ctx, c, losers[half:], done)
	default:
		return err
	}
	return nil
}

// replayOnce commits the losers that are newer than the records of their keys, in one transaction. It
// counts the verdicts.
func (s *Spool) replayOnce(ctx context.Context, c cluster, losers []Loser) (map[machine.Verdict]int, error) {
	s.replaying.Lock()
	defer s.replaying.Unlock()
	if s.queue.Counts().Waiting > 0 {
		return nil, ErrWaiting
	}
	ctx, cancel := context.WithTimeout(ctx, s.opts.WriteTimeout)
	defer cancel()
	keys, accepted := make([][]byte, len(losers)), make([]uint64, len(losers))
	for i, l := range losers {
		keys[i], accepted[i] = l.Key, machine.Timestamp(l.Accepted.UnixMilli())
	}
	for {
		start, err := s.timestamp(ctx, c)
		if err != nil {
			return nil, err
		}
		evidence, err := c.newest(ctx, start, keys)
		if err != nil {
			return nil, err
		}
		var rows []Row
		verdicts := make(map[machine.Verdict]int)
		for i, l := range losers {
			// An older row belongs to a deleted keyspace with the same name.
			evidence[i].Deleted = max(evidence[i].Deleted, c.identity().created)
			if l.Force {
				evidence[i].Deleted = 0
			}
			v := machine.Judge(accepted[i], evidence[i])
			verdicts[v]++
			if v == machine.Write {
				rows = append(rows, l.Row)
			}
		}
		if len(rows) == 0 {
			return verdicts, nil
		}
		commit, err := c.commit(ctx, start, rows)
		if err == nil {
			s.heard(commit) // rows that are kept from now on are newer
			return verdicts, nil
		}
		if !conflicting(err) || ctx.Err() != nil {
			return nil, err
		}
	}
}
