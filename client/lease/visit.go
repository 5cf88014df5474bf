package lease

import (
	"context"
	"time"

	"github.com/shoal-kv/shoal/internal/timestamp"
)

// A holder cannot renew during an outage, so afterwards its lease gets a grace period. The sweeper takes for
// an outage each time in which it has not seen the cluster work: the time before its start, a step that
// fails, and a long time between two steps.

const (
	// outageAfter is the time between two timestamps of a sweeper that counts as an outage.
	outageAfter = time.Second
	maxGrace    = time.Minute
	// maxGraces limits the grace periods between two renewals. Otherwise schedulers that often change their
	// leader would keep the lease of a dead holder alive. The sweeper counts a grace period by writing the
	// lease's row, so an outage counts once however long it lasts.
	maxGraces = 3
	// visitEvery limits how long the entry of a revoked lease remains, because a revocation does not know it.
	visitEvery = 10 * time.Minute
)

// outages finds the end of the last outage.
type outages struct {
	// seen is the sweeper's latest timestamp; 0 if it has failed since.
	seen, ended uint64
}

func (o *outages) fail() { o.seen = 0 }

func (o *outages) observe(ts uint64) {
	if ts-o.seen > timestamp.Span(outageAfter) {
		o.ended = ts
	}
	o.seen = ts
}

func (l *lease) grace() uint64 { return timestamp.Span(min(l.TTL, maxGrace)) }

// probeAt is when the sweeper writes the row of a lease that has not been renewed, to find out whether that
// is possible. It would otherwise miss an outage that concerns only writes, or only this row's region, and
// that ends just before the deadline.
func (l *lease) probeAt() uint64 { return l.Deadline - l.grace()/3 }

func (l *lease) nextVisit(now uint64) uint64 {
	if now >= l.probeAt() {
		return l.Deadline
	}
	return min(l.probeAt(), now+timestamp.Span(visitEvery))
}

// visitAll ends the leases of some entries, or moves their entries ahead.
func (s *Sweeper) visitAll(ctx context.Context, t *Txn, entries []Row, now uint64) error {
	keys := make([][]byte, len(entries))
	for i, e := range entries {
		keys[i] = RowKey(idIn(e.Key))
	}
	leases, err := t.get(ctx, keys...)
	if err != nil {
		return err
	}
	ts, err := s.store.Timestamp(ctx) // the reads may have waited for the end of an outage
	if err != nil {
		return err
	}
	s.outages.observe(ts)
	for i, e := range entries {
		t.delete(e.Key)
		if l := t.parseLease(leases[i]); l != nil && !l.Ended {
			s.visit(t, l, now)
		}
	}
	return t.commit(ctx)
}

// visit leaves the row of a punctual holder alone, so that it has no conflict with the renewals.
//
// On saturated stores many holders are late, and nearly each batch would lose to one of their renewals. Small
// batches would not keep up, and the lease of a dead holder would wait behind all others. So the step after a
// conflict yields: it postpones its probes, and writes only the rows whose deadlines have passed.
func (s *Sweeper) visit(t *Txn, l *lease, now uint64) {
	graceEnds := s.outages.ended + l.grace()
	switch {
	case s.yielding && now >= l.probeAt() && now < l.Deadline:
		t.put(Living.entry(now+(l.Deadline-now)/2, l.id.String()), nil)
		return
	case l.Deadline < graceEnds && l.Graces < maxGraces && !l.restored && now >= l.probeAt():
		l.Deadline, l.Graces = graceEnds, l.Graces+1
		t.save(l)
	case now >= l.Deadline:
		t.end(l)
		return
	case now >= l.probeAt() && !l.restored: // a new stamp would make a restored lease renewable
		t.save(l)
	}
	t.put(Living.entry(l.nextVisit(now), l.id.String()), nil)
}
