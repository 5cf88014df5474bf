package machine

import (
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// The scheduler runs gc by itself, as a client would. A run has these steps, and each begins after the one
// above has ended:
//
//	tell     raise the txn safe point as far as barriers allow, and wait until every store rejects reads and
//	         locks below it
//	resolve  end the transactions that began below it, and remove their locks (package proto/gc)
//	done     raise the GC safe point to it: the stores delete what no reader needs any more
//
// A run ends with its term, and the next leader begins a new one. All steps may be repeated, also while a
// client runs gc.

const (
	// GCEvery is the interval at which AdvanceGC is called.
	GCEvery = time.Second
	// runEvery is the interval between two runs, and firstRunAfter the time before a term's first run. A shorter
	// life time replaces them. A scan steps over the keys that were deleted within the life time and
	// this interval together.
	runEvery, firstRunAfter = 3 * time.Minute, 10 * time.Minute
	// leaveToClients is the time after a recovery of lost schedulers in which the scheduler begins no run by
	// itself: clients must set their barriers again first, and it is unknown whether one of them runs gc.
	leaveToClients = time.Hour
)

// GCConfig configures gc.
type GCConfig struct {
	// Enable starts runs automatically. LifeTime is how far back in time data stays readable, unless an
	// administrator has set another life time (gc_keep.go).
	Enable   bool
	LifeTime time.Duration
}

// GCRun is the current or latest run.
type GCRun struct {
	Step api.GCStep
	// Target is the requested value of the safe points, and Point the value that barriers allow.
	Target, Point uint64
	// HeldBy describes the barrier that limits Point, if any.
	HeldBy string
	// Ended is the number of transactions whose remaining locks were removed.
	Ended int
	// Error is the reason why the run has failed, or why it waits.
	Error string
	// LastFailure is the error of the last finished run, if it failed. The next run often begins directly after
	// a failure, so that the step CollectFails is not seen.
	LastFailure string
	// due is the time at which the next run begins automatically.
	due time.Time
}

func (c *GCRun) runs() bool { return c.Step == api.TellStores || c.Step == api.ResolveLocks }

// GCRun returns the current or latest run of this term.
func (t *Term) GCRun() GCRun { return t.gcRun }

// AdvanceGC begins a run when it is due, and advances it to the step ResolveLocks. The caller then removes
// the locks of transactions below GCRun.Point, and calls EndGC.
func (t *Term) AdvanceGC(at Now) (*Save, error) {
	c := &t.gcRun
	t.jumps.observe(at, t.LifeTime())
	switch {
	case !t.data.HasTransactions(), t.emptying.number != 0:
	case c.Step == api.TellStores && t.HeardPoint() >= c.Point:
		c.Step, c.Error = api.ResolveLocks, ""
	case c.Step == api.TellStores:
		t.GCWaits(t.silentStoreBelow(c.Point))
	case !t.GCDue(at):
		return t.countAge(at), nil
	default:
		skipped := timestamp.Elapsed(at.Timestamp, t.leases.CaughtUp) // by a recovery, before this term
		keep := t.LifeTime() + t.jumps.sum + skipped
		if at.Now.Before(c.due) {
			keep = max(keep, timestamp.Elapsed(t.jumps.aging.Timestamp, at.Timestamp))
		}
		return t.BeginGC(keep, at)
	}
	return nil, nil
}

// GCDue reports whether AdvanceGC will begin a run.
func (t *Term) GCDue(at Now) bool {
	c := &t.gcRun
	early := c.Step == api.NotCollected && t.jumps.aging.allowsRun(t.safe.txn)
	return t.data.HasTransactions() && t.emptying.number == 0 && !c.runs() && t.gcConfig.Enable &&
		t.collector == nil && (early || !at.Now.Before(c.due))
}

// BeginGC begins a run that keeps data readable as far back in time as keep. It returns nil if a run
// is in progress.
func (t *Term) BeginGC(keep time.Duration, at Now) (*Save, error) {
	switch {
	case !t.data.HasTransactions():
		return nil, errNoVersions
	case keep < 0:
		return nil, errors.Errorf("gc cannot keep %v of the past: it must be 0 or more", keep)
	case t.gcRun.runs():
		return nil, nil
	}
	target := at.Timestamp - min(at.Timestamp, timestamp.Span(keep))
	if keep == 0 {
		target++ // gc keeps a record exactly at its safe point, and the last commit may be there
	}
	reached, blocker := t.safe.within(max(target, t.safe.txn), at)
	next := at.Now.Add(min(runEvery, t.LifeTime()))
	if t.gcRun.due.After(next) { // clients still have time to set their barriers again
		next = t.gcRun.due
	}
	run := GCRun{Step: api.TellStores, Target: target, Point: reached, LastFailure: t.gcRun.LastFailure, due: next}
	if blocker != nil {
		run.HeldBy = blocker.String()
	}
	if reached == 0 { // nothing may be deleted
		run.Step, run.LastFailure = api.Collected, ""
	}
	if reached == t.safe.txn {
		t.gcRun = run
		return nil, nil
	}
	save := t.raise(reached, t.safe.gc, at)
	raised := save.take
	save.take = func(now time.Time) {
		raised(now)
		t.gcRun = run
	}
	return save, nil
}

// GCWaits records why a run cannot continue at present; nil means that it continues.
func (t *Term) GCWaits(why error) {
	if t.gcRun.Error = ""; why != nil {
		t.gcRun.Error = why.Error()
	}
}

// EndGC ends a run after its locks were removed, or after an error.
func (t *Term) EndGC(ended int, err error) *Save {
	c := &t.gcRun
	t.GCWaits(err)
	c.Ended, c.LastFailure = ended, c.Error
	if err != nil {
		c.Step = api.CollectFails
		return nil
	}
	if c.Point <= t.safe.gc {
		c.Step = api.Collected
		return nil
	}
	save := t.raiseGC(c.Point)
	raised := save.take
	save.take = func(now time.Time) {
		raised(now)
		c.Step = api.Collected
	}
	return save
}
