package raftstore

import "github.com/pingcap/kvproto/pkg/pdpb"

// Stepper runs a store without goroutines: its owner, the simulator, decides when each worker takes a step.
// Everything else is the store's own code: queues and their limits, the order of work, the handling of
// failures.
//
// After every call that may have put something into a queue, the owner checks with Waits which workers have
// work, and calls Step for each of them, at its own time and never concurrently.
type Stepper struct {
	s       *Store
	raft    []*raftWorker
	store   *storeWorker
	workers []worker
	kinds   []WorkerKind
	pulses  map[int]*watchdog // the watchdogs whose state is part of a Tick, by worker
	broken  bool
}

// WorkerKind is the type of a worker, so that the owner can model its cost.
type WorkerKind uint8

// The kinds of workers.
const (
	RaftWorker WorkerKind = iota
	StoreWorker
	LogWriter
	ApplyWorker
	QuickJobs
	SnapshotJobs
	ScanTasks
	Reporter
	HashTasks
)

// NewStepper returns the Stepper of a store that was opened but not started.
func NewStepper(s *Store) *Stepper {
	p := &Stepper{s: s, pulses: make(map[int]*watchdog)}
	add := func(kind WorkerKind, w worker) {
		p.workers, p.kinds = append(p.workers, w), append(p.kinds, kind)
	}
	out := s.sinks()
	for i, m := range s.machines {
		w := &raftWorker{s: s, m: m, box: s.raft[i], out: out, at: new(watchdog)}
		p.raft = append(p.raft, w)
		add(RaftWorker, w)
	}
	p.store = &storeWorker{s: s, out: out}
	add(StoreWorker, p.store)
	p.pulses[len(p.workers)] = s.writing
	add(LogWriter, &logWriter{s: s})
	for i, at := range s.applying {
		p.pulses[len(p.workers)] = at
		add(ApplyWorker, s.newApplyWorker(i))
	}
	add(QuickJobs, &jobWorker{s: s, queue: s.quick})
	add(SnapshotJobs, &jobWorker{s: s, queue: s.snapshots})
	add(ScanTasks, &jobWorker{s: s, queue: s.scans})
	add(Reporter, newReporter(s))
	add(HashTasks, &jobWorker{s: s, queue: s.background, counts: s.counts})
	return p
}

// Workers returns the kinds of the workers. The other methods identify a worker by its index in this list.
func (p *Stepper) Workers() []WorkerKind { return p.kinds }

// Waits reports whether a worker has work to do. The workers of a broken store have none.
func (p *Stepper) Waits(worker int) bool { return !p.broken && p.workers[worker].waiting() }

// Begin marks the beginning of a worker's next step, which takes time. The log writer's step writes the
// updates that are in its queue now. Later ones are written by the step after it.
func (p *Stepper) Begin(worker int) {
	if w, ok := p.workers[worker].(*logWriter); ok && !p.broken {
		w.begin()
	}
}

// Step lets a worker do its waiting work. An error ends the store, as on Store.Fatal.
func (p *Stepper) Step(worker int) error {
	if p.broken || !p.workers[worker].waiting() {
		return nil
	}
	p.workers[worker].step()
	if at := p.pulses[worker]; at != nil {
		at.end()
	}
	return p.ended()
}

// Tick passes one tick interval to all workers that count ticks.
func (p *Stepper) Tick() error {
	if p.broken {
		return nil
	}
	p.startWatchdogs()
	for _, w := range p.raft {
		w.handle(true)
	}
	if p.s.opts.Machine.HibernateTicks > 0 {
		p.store.handle(true)
	}
	return p.ended()
}

// startWatchdogs starts the watchdog of each worker that has waiting work, even if the owner does not let the
// worker run.
func (p *Stepper) startWatchdogs() {
	for worker, at := range p.pulses { // order-free: each by itself
		if at.at() == 0 && p.workers[worker].waiting() {
			at.begin(p.s.opts.Clock())
		}
	}
}

func (p *Stepper) ended() error {
	select {
	case err := <-p.s.fatal:
		p.broken = true
		return err
	default:
		return nil
	}
}

// EntryBytes returns the approximate memory of the raft entries.
func (p *Stepper) EntryBytes() (bytes uint64) {
	for _, w := range p.raft {
		bytes += w.m.EntryBytes()
	}
	return bytes
}

// StoreStats returns the store's report about itself; start is its start time in wall-clock seconds.
func (p *Stepper) StoreStats(start uint32) *pdpb.StoreStats { return p.s.storeStats(start) }
