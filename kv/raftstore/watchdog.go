package raftstore

import (
	"sync/atomic"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/proto/registration"
)

// watchdog records when a worker began its current piece of work. Only the worker writes it.
type watchdog struct {
	worker registration.WorkerKind
	since  atomic.Int64 // an Instant; 0 while the worker waits
	// finished counts the pieces of work that have ended, slow those of them that took longer than slowWrite.
	finished, slow atomic.Int64
	// busy is the time.Duration of all pieces of work that have ended.
	busy atomic.Int64
}

func (p *watchdog) begin(now machine.Instant) { p.since.Store(int64(now)) }

func (p *watchdog) end() { p.since.Store(0) }

// count ends a piece of work that counts for the store's slow score.
func (p *watchdog) count(now machine.Instant) {
	if p.longer(now, slowWrite) {
		p.slow.Add(1)
	}
	p.finished.Add(1)
	p.busy.Add(int64(now - p.at()))
	p.end()
}

// counts returns how many pieces of work there were, and how many slow ones. The current one counts once it
// is slow.
func (p *watchdog) counts(now machine.Instant) (all, slow int64) {
	all, slow = p.finished.Load(), p.slow.Load()
	if p.longer(now, slowWrite) {
		return all + 1, slow + 1
	}
	return all, slow
}

// at returns when the worker began its current piece of work, or 0 while it waits.
func (p *watchdog) at() machine.Instant { return machine.Instant(p.since.Load()) }

// newWatchdog returns a watchdog for a worker that is about to start.
func (s *Store) newWatchdog(worker registration.WorkerKind) *watchdog {
	p := &watchdog{worker: worker}
	s.watchdogs = append(s.watchdogs, p)
	return p
}

// watched returns w as a worker that updates its watchdog at each step.
func (s *Store) watched(at *watchdog, w worker) worker { return &watchedWorker{w, at, s.opts.Clock} }

// tick returns the mail for raft workers at each tick interval.
func (s *Store) tick() machine.Tick {
	return machine.Tick{Writing: s.writing.at(), Applying: s.slowestApplying().at(), Stuck: s.stuck.Load()}
}

// slowestApplying returns the watchdog of the apply worker whose current piece of work is the oldest. If one
// worker hangs, the whole store counts as stalled, because the next split makes all others wait for it.
func (s *Store) slowestApplying() *watchdog {
	slowest, oldest := s.applying[0], machine.Instant(0)
	for _, p := range s.applying {
		if since := p.at(); since != 0 && (oldest == 0 || since < oldest) {
			slowest, oldest = p, since
		}
	}
	return slowest
}

// BusyTimes returns the time for which each worker has worked since the start. That includes its waits for
// the disk and for a core. It may be called once the store is started.
func (s *Store) BusyTimes() map[registration.WorkerKind][]time.Duration {
	times := make(map[registration.WorkerKind][]time.Duration)
	for _, p := range s.watchdogs {
		times[p.worker] = append(times[p.worker], time.Duration(p.busy.Load()))
	}
	return times
}

// SetStuck reports whether the store's server answers no request. Meanwhile the store lets other stores lead
// its regions, as it does when an apply worker hangs.
func (s *Store) SetStuck(stuck bool) { s.stuck.Store(stuck) }

type watchedWorker struct {
	worker
	at    *watchdog
	clock func() machine.Instant
}

func (w *watchedWorker) step() bool {
	w.at.begin(w.clock())
	defer func() { w.at.count(w.clock()) }()
	return w.worker.step()
}

// Stalled reports whether a worker hangs. The scheduler should then move no region to this store.
func (s *Store) Stalled() bool {
	limit := time.Duration(s.opts.Machine.StallTicks) * s.opts.Tick
	return limit > 0 && (s.writing.longer(s.opts.Clock(), limit) || s.slowestApplying().longer(s.opts.Clock(), limit))
}

// longer reports whether the worker's current piece of work has taken longer than limit.
func (p *watchdog) longer(now machine.Instant, limit time.Duration) bool {
	since := p.at()
	return since != 0 && time.Duration(now-since) > limit
}

// Stuck returns an error that names a worker whose current piece of work has taken longer than limit. The
// usual cause is a disk that hangs. Idle workers never count. It may be called once the store is started.
func (s *Store) Stuck(limit time.Duration) error {
	now := s.opts.Clock()
	for _, p := range s.watchdogs {
		if p.longer(now, limit) {
			return errors.Errorf("the %s has been at one piece of work for %v", p.worker,
				time.Duration(now-p.at()).Round(time.Millisecond))
		}
	}
	return nil
}
