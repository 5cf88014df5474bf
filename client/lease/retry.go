package lease

import (
	"bytes"
	"context"
	stderrors "errors"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/internal/timestamp"
)

// A deletion waits until its timeout if one of its keys is locked, or is in an unavailable region. If the
// sweeper repeated it between its steps, each such key would delay all other leases by that timeout, again
// and again. So the sweeper moves on, and the entries of a failed step are retried concurrently, in ever
// smaller parts.

const (
	// MaxRetries limits the retries in progress. Entries that have failed alone get only maxBlocked of these
	// places, and wait for retryAfter between two attempts.
	MaxRetries, maxBlocked = 32, 8
	retryAfter             = time.Second
	// retryParts is the number of parts into which failed entries are divided.
	retryParts = 8
	// maxFailed limits the entries that a sweeper keeps for retries.
	maxFailed = 32 * maxBatch
)

// Retry is another attempt for some entries.
type Retry struct {
	index Index
	// entries are those that remain, in order.
	entries [][]byte
	// done are the entries that Run has processed, and failed is set after its error.
	done   [][]byte
	failed bool
	// blockedAt is the time at which the retry's only entry has last failed, or 0.
	blockedAt uint64
}

// Run may be called concurrently with the sweeper's steps and with other retries. It returns no conflicts.
func (r *Retry) Run(ctx context.Context, s Store) error {
	n, err := r.process(ctx, s)
	r.done, r.entries, r.failed = r.entries[:n], r.entries[n:], err != nil
	if stderrors.Is(err, ErrConflict) {
		return nil
	}
	return err
}

// process returns the number of leading entries that are done.
func (r *Retry) process(ctx context.Context, s Store) (int, error) {
	start, err := s.Timestamp(ctx)
	if err != nil {
		return 0, err
	}
	t := Begin(s, start)
	rows, err := t.get(ctx, r.entries...)
	if err != nil {
		return 0, err
	}
	present := slices.DeleteFunc(rows, func(row Row) bool { return row.Value == nil })
	done, err := t.deleteDue(ctx, r.index, present)
	switch {
	case err != nil:
		return 0, err
	case done == len(present):
		return len(r.entries), nil
	}
	return slices.IndexFunc(r.entries, func(e []byte) bool { return bytes.Equal(e, present[done].Key) }), nil
}

// retries has the failed entries of a sweeper.
type retries struct {
	// times has the time of each entry that is waiting, blocked or running.
	times map[string]uint64
	// waiting is a stack, so that a new failure does not wait behind older ones. blocked is a queue.
	waiting, blocked        []*Retry
	running, runningBlocked int
}

func (rs *retries) has(entry Row) bool {
	_, ok := rs.times[string(entry.Key)]
	return ok
}

// add accepts the entries of a failed step, unless it has no room for them.
func (rs *retries) add(x Index, failed []Row) (accepted bool) {
	if len(rs.times)+len(failed) > maxFailed {
		return false
	}
	entries := make([][]byte, len(failed))
	for i, row := range failed {
		entries[i], rs.times[string(row.Key)] = row.Key, x.timeOf(row.Key)
	}
	rs.divide(x, entries)
	return true
}

func (rs *retries) divide(x Index, entries [][]byte) {
	for part := range slices.Chunk(entries, (len(entries)+retryParts-1)/retryParts) {
		rs.waiting = append(rs.waiting, &Retry{index: x, entries: part})
	}
}

// blockedIsDue reports whether the first blocked retry may begin.
func (rs *retries) blockedIsDue(now uint64) bool {
	return len(rs.blocked) > 0 && rs.runningBlocked < maxBlocked &&
		timestamp.Elapsed(rs.blocked[0].blockedAt, now) >= retryAfter
}

// oldest returns the earliest time of an entry, or limit if that is earlier.
func (rs *retries) oldest(limit uint64) uint64 {
	for _, at := range rs.times { // order-free: it is a minimum
		limit = min(limit, at)
	}
	return limit
}

// Retries returns the retries that must begin now. The caller runs each of them, and then passes it to
// Finish.
func (s *Sweeper) Retries() (begun []*Retry) {
	rs := &s.retries
	for rs.running < MaxRetries {
		var next *Retry
		switch last := len(rs.waiting) - 1; {
		case last >= 0:
			next, rs.waiting = rs.waiting[last], rs.waiting[:last]
		case rs.blockedIsDue(s.latest):
			next, rs.blocked = rs.blocked[0], rs.blocked[1:]
			rs.runningBlocked++
		default:
			return begun
		}
		rs.running++
		begun = append(begun, next)
	}
	return begun
}

// Finish records the result of a retry that has run.
func (s *Sweeper) Finish(r *Retry) {
	rs := &s.retries
	rs.running--
	if r.blockedAt != 0 {
		rs.runningBlocked--
	}
	for _, entry := range r.done {
		delete(rs.times, string(entry))
	}
	switch {
	case len(r.entries) == 0:
	case !r.failed:
		rs.waiting = append(rs.waiting, r)
	case len(r.entries) > 1:
		rs.divide(r.index, r.entries)
	default:
		r.blockedAt = s.latest
		rs.blocked = append(rs.blocked, r)
	}
}
