package lease

import (
	"bytes"
	"cmp"
	"context"
	stderrors "errors"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/internal/timestamp"
)

const (
	// StepEvery is the pause of a sweeper that has found nothing more to do.
	StepEvery = 200 * time.Millisecond
	// maxBatch limits the entries of one step.
	maxBatch = 512
	// maxAhead limits the correction of timestamps that are ahead of the clock; see Sweeper.present.
	maxAhead = 10 * time.Second
)

// The front of an index is full of deleted versions until gc removes them, so a sweeper reads from a cursor.
// But a slow transaction can commit an entry behind the cursor. So the cursor often goes back by more than
// the time limit of a request, and seldom to the beginning, for the entries of a process that was paused.
const (
	cursorLag             = 2 * time.Second
	rewindEvery, rewindBy = 5 * time.Second, 75 * time.Second
	restartEvery          = 5 * time.Minute
)

// Sweeper processes the entries of one index when their time has come. It keeps nothing that must survive,
// and several sweepers of one index do no harm, because each step is a transaction.
type Sweeper struct {
	// CaughtUp is that of the keyspace's Mark. Set it before the first step.
	CaughtUp uint64

	store Store
	index Index
	wall  func() time.Time

	cursor []byte
	// batch is the number of entries of the next step.
	batch int
	// rewound is the time at which the cursor last went back, and restarted the time at which it last went back
	// to the beginning of the index (moveCursor).
	rewound, restarted uint64
	// skipped is the key of the first entry that has failed since the cursor last went back, and that did not
	// fit into retries; nil if there is none. The next rewind goes back at least to this entry.
	skipped []byte
	retries retries
	// latest is the timestamp of the last step.
	latest  uint64
	outages outages
	// yielding is set for the step after a conflict of visits; see visit.
	yielding bool
}

// NewSweeper returns a sweeper. wall is the clock of the scheduler that leads. The Store of an index other
// than Living should have short timeouts, because a step that waits delays all following entries.
func NewSweeper(s Store, x Index, wall func() time.Time) *Sweeper {
	return &Sweeper{
		store: s, index: x, wall: wall, cursor: x.entry(0, ""), batch: maxBatch,
		retries: retries{times: make(map[string]uint64)},
	}
}

// Progress is the result of a step.
type Progress struct {
	// More is set if the next step should follow without a pause.
	More bool
	// Entries is the number of entries that the step has processed.
	Entries int
	// Overdue is how long the oldest remaining entry has been due.
	Overdue time.Duration
}

// Step processes the next entries that are due. The caller then starts the Retries, and pauses unless More is
// set. It does both also after an error.
func (s *Sweeper) Step(ctx context.Context) (Progress, error) {
	p, err := s.step(ctx)
	if err != nil {
		s.outages.fail()
	}
	return p, err
}

func (s *Sweeper) step(ctx context.Context) (p Progress, err error) {
	start, err := s.store.Timestamp(ctx)
	if err != nil {
		return p, err
	}
	s.latest = start
	s.outages.observe(start)
	t, now := Begin(s.store, start), s.present(start)
	entries, more, err := t.scan(ctx, keyrange.Range{Start: s.cursor, End: s.index.entry(now, "")}, s.batch)
	if err != nil {
		return p, err
	}
	var passed int // the entries that the cursor can pass
	switch {
	case len(entries) == 0:
	case s.index == Living:
		passed, err = s.visitOrYield(ctx, t, entries, now)
	default:
		passed, err = s.deleteOrDefer(ctx, t, entries)
	}
	if passed > 0 {
		s.cursor = keyrange.After(entries[passed-1].Key)
	}
	if err != nil {
		return Progress{}, err
	}
	p = Progress{Entries: passed, More: more || passed < len(entries)}
	oldest := s.retries.oldest(now)
	if s.skipped != nil {
		oldest = min(oldest, s.index.timeOf(s.skipped))
	}
	if p.More {
		oldest = min(oldest, s.index.timeOf(entries[0].Key))
	} else {
		s.moveCursor(now)
	}
	p.Overdue = timestamp.Elapsed(oldest, now)
	return p, nil
}

// visitOrYield visits entries of Living. It passes no entry that fails: an error is an outage, which ends
// only when these entries succeed.
func (s *Sweeper) visitOrYield(ctx context.Context, t *Txn, entries []Row, now uint64) (passed int, err error) {
	err = s.visitAll(ctx, t, entries, now)
	conflict := stderrors.Is(err, ErrConflict)
	s.yielding = conflict && !s.yielding
	switch {
	case s.yielding:
		return 0, nil
	case conflict:
		s.batch = max(1, len(entries)/8)
		return 0, nil
	case err != nil:
		return 0, err
	}
	s.batch = min(2*s.batch, maxBatch)
	return len(entries), nil
}

// deleteOrDefer processes entries of Ended or Expiring, or leaves them to the retries.
func (s *Sweeper) deleteOrDefer(ctx context.Context, t *Txn, entries []Row) (passed int, err error) {
	fresh := slices.DeleteFunc(slices.Clone(entries), s.retries.has)
	done, err := t.deleteDue(ctx, s.index, fresh)
	if err == nil && done < len(fresh) {
		return slices.IndexFunc(entries, func(e Row) bool { return bytes.Equal(e.Key, fresh[done].Key) }), nil
	}
	if err != nil {
		accepted := s.retries.add(s.index, fresh)
		if !accepted && s.skipped == nil {
			s.skipped = fresh[0].Key
		}
	}
	if stderrors.Is(err, ErrConflict) {
		err = nil
	}
	return len(entries), err
}

// present returns the time up to which entries are due. A new leader of the schedulers skips a few seconds of
// timestamps, which must not shorten any TTL. So timestamps count only as far as the clock has followed them.
// The correction is limited, or a clock that was set back by a day would stop all expiry for that day.
func (s *Sweeper) present(ts uint64) uint64 {
	if s.index == Ended {
		return ts
	}
	return pastAt(ts, s.wall(), s.CaughtUp)
}

// pastAt returns the time up to which deadlines have passed, given a timestamp and a wall clock. It is the
// earlier of the two, but never before certainlyPast.
func pastAt(ts uint64, wall time.Time, caughtUp uint64) uint64 {
	return min(ts, max(timestamp.Compose(wall.UnixMilli(), 0), certainlyPast(ts, caughtUp)))
}

// certainlyPast returns a time that has certainly passed when ts is issued, whatever the scheduler's clock
// shows. Timestamps are usually at most maxAhead ahead of real time. A recovery of the schedulers skips more,
// and real time has caught up with that at the timestamp caughtUp.
func certainlyPast(ts, caughtUp uint64) uint64 {
	return ts - timestamp.Span(maxAhead+timestamp.Elapsed(ts, caughtUp))
}

// moveCursor chooses where to continue when no entry after the cursor is due.
func (s *Sweeper) moveCursor(now uint64) {
	s.restarted = cmp.Or(s.restarted, now)
	if timestamp.Elapsed(s.rewound, now) < rewindEvery {
		if recent := s.index.entry(now-timestamp.Span(cursorLag), ""); bytes.Compare(recent, s.cursor) > 0 {
			s.cursor = recent
		}
		return
	}
	to := cmp.Or(s.rewound, now) - timestamp.Span(rewindBy)
	if s.skipped != nil {
		to = min(to, s.index.timeOf(s.skipped))
	}
	if timestamp.Elapsed(s.restarted, now) >= restartEvery {
		to, s.restarted = 0, now
	}
	s.cursor, s.rewound, s.skipped = s.index.entry(to, ""), now, nil
}

// deleteDue commits the deletions that the first entries of Ended or Expiring demand, and returns their
// number.
func (t *Txn) deleteDue(ctx context.Context, x Index, entries []Row) (done int, err error) {
	if len(entries) == 0 {
		return 0, nil
	}
	if x == Expiring {
		members, err := t.resolve(ctx, entries)
		if err != nil {
			return 0, err
		}
		t.expire(members)
		return len(entries), t.commitDeletions(ctx)
	}
	ids := make([]ID, len(entries))
	for i, e := range entries {
		ids[i] = idIn(e.Key)
	}
	if done, err = t.remove(ctx, ids...); err != nil {
		return 0, err
	}
	for _, e := range entries[:done] {
		t.delete(e.Key)
	}
	return done, t.commitDeletions(ctx)
}
