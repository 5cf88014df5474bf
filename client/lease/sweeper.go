package lease

import (
	"bytes"
	"cmp"
	"context"
	stderrors "errors"
	"time"

	"github.com/shoal-kv/shoal/internal/keyrange"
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
	store Store
	index Index
	wall  func() time.Time

	cursor []byte
	// batch is the number of entries of the next step.
	batch int
	// rewound and restarted are the times at which the cursor last went back.
	rewound, restarted uint64
	// skipped is the first entry that has failed since then, or nil.
	skipped []byte
	outages outages
	// yielding is set for the step after a conflict of visits; see visit.
	yielding bool
}

// NewSweeper returns a sweeper. wall is the clock of the scheduler that leads.
func NewSweeper(s Store, x Index, wall func() time.Time) *Sweeper {
	return &Sweeper{store: s, index: x, wall: wall, cursor: x.entry(0, ""), batch: maxBatch}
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

// Step processes the next entries that are due. After an error, the caller pauses and continues.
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
	s.outages.observe(start)
	t, now := Begin(s.store, start), s.present(start)
	entries, more, err := t.scan(ctx, keyrange.Range{Start: s.cursor, End: s.index.entry(now, "")}, s.batch)
	if err != nil {
		return p, err
	}
	if len(entries) > 0 {
		p.Entries, err = s.process(ctx, t, entries, now)
	}
	conflict := stderrors.Is(err, ErrConflict)
	s.yielding = conflict && s.index == Living && !s.yielding
	switch {
	case s.yielding:
		p.Entries = 0
	case conflict:
		s.narrow(entries)
		p.Entries = 0
	case err != nil && s.index == Living: // an outage, which ends only when these entries succeed
		return Progress{}, err
	case err != nil:
		s.narrow(entries)
		return Progress{}, err
	case p.Entries > 0:
		s.cursor, s.batch = keyrange.After(entries[p.Entries-1].Key), min(2*s.batch, maxBatch)
	}
	p.More = more || p.Entries < len(entries)
	if s.skipped != nil {
		p.Overdue = between(s.index.timeOf(s.skipped), now)
	} else if p.More {
		p.Overdue = between(s.index.timeOf(entries[0].Key), now)
	}
	if !p.More {
		s.moveCursor(now)
	}
	return p, nil
}

// present returns the time up to which entries are due. A new leader of the schedulers skips a few seconds of
// timestamps, which must not shorten any TTL. So timestamps count only as far as the clock has followed them.
// The correction is limited, or a clock that was set back by a day would stop all expiry for that day.
func (s *Sweeper) present(ts uint64) uint64 {
	if s.index == Ended {
		return ts
	}
	return min(ts, max(uint64(s.wall().UnixMilli())<<logicalBits, ts-span(maxAhead)))
}

// narrow looks for the entry that has made a batch fail, and then skips it until the cursor goes back. So a
// key in an unavailable region delays the other keys, but does not stop them.
func (s *Sweeper) narrow(failed []Row) {
	s.batch = max(1, len(failed)/8)
	if len(failed) > 1 || s.index == Living {
		return
	}
	if s.skipped == nil {
		s.skipped = failed[0].Key
	}
	s.cursor = keyrange.After(failed[0].Key)
}

// moveCursor chooses where to continue when no entry after the cursor is due.
func (s *Sweeper) moveCursor(now uint64) {
	s.restarted = cmp.Or(s.restarted, now)
	if between(s.rewound, now) < rewindEvery {
		if recent := s.index.entry(now-span(cursorLag), ""); bytes.Compare(recent, s.cursor) > 0 {
			s.cursor = recent
		}
		return
	}
	to := cmp.Or(s.rewound, now) - span(rewindBy)
	if s.skipped != nil {
		to = min(to, s.index.timeOf(s.skipped))
	}
	if between(s.restarted, now) >= restartEvery {
		to, s.restarted = 0, now
	}
	s.cursor, s.rewound, s.skipped = s.index.entry(to, ""), now, nil
}

// process commits what the first entries demand, and returns their number.
func (s *Sweeper) process(ctx context.Context, t *Txn, entries []Row, now uint64) (done int, err error) {
	if s.index == Expiring {
		members, err := t.resolve(ctx, entries)
		if err != nil {
			return 0, err
		}
		t.expire(members)
		return len(entries), t.commitDeletions(ctx)
	}
	if s.index == Living {
		return len(entries), s.visitAll(ctx, t, entries, now)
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
