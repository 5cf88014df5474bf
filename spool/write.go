package spool

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/spool/internal/machine"
	"github.com/shoal-kv/shoal/spool/queue"
)

// Row is a key with its new value. Neither is empty.
type Row = queue.Pair

// Level is what a write waits for.
type Level string

const (
	// Any waits until the rows are committed or, if the cluster cannot do that now, kept on the local disk.
	Any Level = "any"
	// Quorum waits until the rows are committed: a majority of the replicas has them.
	Quorum Level = "quorum"
	// All also waits until every replica has them.
	All Level = "all"
)

// Levels are the possible levels.
var Levels = []string{string(Any), string(Quorum), string(All)}

// Errors of Write. Other errors come from the cluster, which has not taken the rows.
var (
	// ErrRow means that a row is not one that a cluster can hold. Nothing was written.
	ErrRow = errors.NewNoStackError("the row cannot be written")
	// ErrDenied means that the cluster takes no rows of this spool until an administrator changes something: a
	// grant is missing, the keyspace is disabled or does not exist, or the cluster holds another kind of data.
	// Nothing was written or kept.
	ErrDenied = errors.NewNoStackError("the cluster takes no rows of this spool")
	// ErrFull means that the queue has reached its maximum size. Nothing was kept.
	ErrFull = queue.ErrFull
	// ErrUndetermined means that the rows may be committed or not. Writing them again does no harm, unless
	// others have changed the keys since.
	ErrUndetermined = errors.NewNoStackError("it is not known whether the rows are written")
	// ErrNoReplicas means that the stores do not report what every replica has, so that All cannot be waited
	// for.
	ErrNoReplicas = errors.NewNoStackError("the level all is not available: the stores do not report what every replica has")
	// ErrReplicas means that the rows are committed, but some replica did not have them in time.
	ErrReplicas = errors.NewNoStackError("the rows are written, but not yet on every replica")
)

// anyPatience is how long a write with Any waits for its commit before it is kept.
const anyPatience = time.Second

// Write writes rows in one transaction; of two rows with one key the later one counts. It returns true if
// they are kept and not committed yet. Kept rows are handed over one by one: each of them may become a loser.
// Rows that the cluster is known to refuse are not kept.
func (s *Spool) Write(ctx context.Context, level Level, rows []Row) (kept bool, err error) {
	if !slices.Contains(Levels, string(level)) {
		return false, errors.Errorf("the level is %q; it must be any, quorum or all", string(level))
	}
	if rows, err = distinct(rows); err != nil || len(rows) == 0 {
		return false, err
	}
	patience := s.opts.WriteTimeout
	c := s.reachable()
	if c == nil {
		if err := s.unreachable(); level != Any || lasting(err) {
			return false, err
		}
	}
	if level == Any {
		patience = min(patience, anyPatience)
		if c == nil || s.failing(ctx, c, rows) {
			err := s.keep(s.asked(ctx, c), queue.Attempt{}, rows)
			return err == nil, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if level == All {
		if safe, err := c.replicated(ctx, keysOf(rows)); err != nil {
			return false, errors.Annotate(err, "a replica cannot be reached, and nothing was written")
		} else if safe == 0 {
			return false, ErrNoReplicas
		}
	}
	start, commit, err := s.commit(ctx, c, rows)
	if err != nil && level == Any && !lasting(err) {
		s.failed(c, rows, err)
		if full := s.keep(start > 0, queue.Attempt{Start: start, Primary: rows[0].Key}, rows); full == nil {
			return true, nil
		} else if errors.Cause(err) != ErrUndetermined {
			err = full
		}
	}
	if err != nil {
		return false, err
	}
	s.wrote(c, rows)
	if level == All {
		return false, awaitReplicas(ctx, c, rows, commit)
	}
	return false, nil
}

// The sizes that every store accepts by default. A row that the cluster always refuses must not be kept.
const (
	largestKey   = 8 << 10
	largestValue = 6 << 20 // the client's limit for a key with its value
)

// distinct sorts rows by their keys, and removes all but the last of each key.
func distinct(rows []Row) ([]Row, error) {
	for i, r := range rows {
		switch {
		case len(r.Key) == 0:
			return nil, errors.Annotatef(ErrRow, "the key of row %d is empty", i+1)
		case len(r.Value) == 0:
			return nil, errors.Annotatef(ErrRow, "the value of row %d is empty, and the spool accepts no empty values", i+1)
		case len(r.Key) > largestKey:
			return nil, errors.Annotatef(ErrRow, "the key of row %d has %d bytes; the limit is %d", i+1, len(r.Key), largestKey)
		case len(r.Value) > largestValue:
			return nil, errors.Annotatef(ErrRow, "the value of row %d has %d bytes; the limit is %d", i+1, len(r.Value), largestValue)
		}
	}
	rows = slices.Clone(rows)
	slices.Reverse(rows)
	slices.SortStableFunc(rows, func(a, b Row) int { return bytes.Compare(a.Key, b.Key) })
	return slices.CompactFunc(rows, func(a, b Row) bool { return bytes.Equal(a.Key, b.Key) }), nil
}

// commit repeats the transaction after conflicts, because it depends on nothing that it has read. It returns
// the start of the last one, which may have committed the rows in spite of an error.
func (s *Spool) commit(ctx context.Context, c cluster, rows []Row) (start, commit uint64, err error) {
	for {
		if start, err = s.timestampAfterKept(ctx, c); err != nil {
			return 0, 0, err
		}
		commit, err = c.commit(ctx, start, rows)
		switch {
		case err == nil:
			s.heard(commit)
			return start, commit, nil
		case undetermined(err):
			return start, 0, errors.Annotatef(ErrUndetermined, "%v", err)
		case ctx.Err() != nil:
			return start, 0, errors.Annotate(err, "the cluster did not commit the rows in time")
		case !conflicting(err):
			return start, 0, err
		}
	}
}

// longestLead is how far the estimate of the scheduler's time can be ahead. A time of acceptance that is
// further ahead comes from a wrong clock of this machine.
const longestLead = time.Second

// timestampAfterKept returns a timestamp above the estimated times of acceptance. Consider a row that was
// kept a moment before the scheduler answered again: with a lower timestamp, the next write to its key would
// seem older, and the kept row would replace it.
func (s *Spool) timestampAfterKept(ctx context.Context, c cluster) (uint64, error) {
	s.mu.Lock()
	estimated := s.estimated
	s.mu.Unlock()
	for {
		ts, err := s.timestamp(ctx, c)
		lead := time.Duration(machine.Millis(estimated)-machine.Millis(ts)+1) * time.Millisecond
		if err != nil || ts > estimated || lead > longestLead {
			return ts, err
		}
		if !wait.Sleep(ctx, lead) {
			return 0, ctx.Err()
		}
	}
}

// asked requests a timestamp, and reports whether one has arrived. c may be nil.
func (s *Spool) asked(ctx context.Context, c cluster) bool {
	if c == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, anyPatience)
	defer cancel()
	_, err := s.timestamp(ctx, c)
	return err == nil
}

// acceptance returns the time at which a write is kept. If a timestamp has arrived since the write began,
// that time is exact. Otherwise it is an estimate, which may be above the timestamps that the scheduler
// issues next.
func (s *Spool) acceptance(exact bool) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if exact {
		return s.clock.Latest()
	}
	now := s.clock.Now(s.since(), time.Now().UnixMilli())
	s.estimated = max(s.estimated, now)
	return now
}

// keep accepts rows for later. exact is as for acceptance.
func (s *Spool) keep(exact bool, tried queue.Attempt, rows []Row) error {
	s.replaying.RLock()
	defer s.replaying.RUnlock()
	if err := s.queue.Append(s.acceptance(exact), tried, rows); err != nil {
		s.delayed(err)
		return err
	}
	s.metrics.rows.WithLabelValues(outcomeKept).Add(float64(len(rows)))
	s.wake()
	return nil
}

// regions returns the regions of some rows. The last one is 0 if the search has failed.
func (s *Spool) regions(ctx context.Context, c cluster, rows []Row) []uint64 {
	found := make([]uint64, 0, 1)
	ctx, cancel := context.WithTimeout(ctx, anyPatience)
	defer cancel()
	for _, r := range rows {
		id, err := c.region(ctx, r.Key)
		if err != nil {
			return append(found, 0)
		}
		if !slices.Contains(found, id) {
			found = append(found, id)
		}
	}
	return found
}

// failing reports whether a region of the rows could not take its last write. After a denial it reports
// false, so that the write gets the cluster's answer.
func (s *Spool) failing(ctx context.Context, c cluster, rows []Row) bool {
	s.mu.Lock()
	none := len(s.machine.Pauses()) == 0 || lasting(s.lastError)
	s.mu.Unlock()
	if none {
		return false
	}
	regions := s.regions(ctx, c, rows)
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(regions, s.machine.Failing)
}

// failed makes writes with Any for the regions of these rows go to the queue at once.
func (s *Spool) failed(c cluster, rows []Row, err error) {
	regions := s.regions(s.ctx, c, rows)
	if len(regions) > 1 {
		return // it is unknown which one failed; the hand-over finds out
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastError = err
	s.machine.Fail(regions[0], s.since())
}

// wrote counts rows, and ends the pauses of their regions.
func (s *Spool) wrote(c cluster, rows []Row) {
	s.metrics.rows.WithLabelValues(outcomeCommitted).Add(float64(len(rows)))
	s.mu.Lock()
	s.committed += uint64(len(rows))
	pauses := len(s.machine.Pauses())
	s.mu.Unlock()
	if pauses == 0 {
		return
	}
	regions := s.regions(s.ctx, c, rows)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range regions {
		s.machine.Resume(id)
	}
	s.wake()
}

func keysOf(rows []Row) [][]byte {
	keys := make([][]byte, len(rows))
	for i, r := range rows {
		keys[i] = r.Key
	}
	return keys
}

// replicaPoll is how often a write with All looks whether every replica has it.
const replicaPoll = 50 * time.Millisecond

func awaitReplicas(ctx context.Context, c cluster, rows []Row, commit uint64) error {
	poll := time.NewTicker(replicaPoll)
	defer poll.Stop()
	for {
		safe, err := c.replicated(ctx, keysOf(rows))
		if err == nil && safe >= commit {
			return nil
		}
		select {
		case <-poll.C:
		case <-ctx.Done():
			if err == nil {
				err = ctx.Err()
			}
			return errors.Annotatef(ErrReplicas, "%v", err)
		}
	}
}
