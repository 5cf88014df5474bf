package raftstore

import (
	stderrors "errors"
	"runtime"
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/kv/raftstore/snapfile"
)

// sinks connects a round's effects with the goroutines that perform them.
func (s *Store) sinks() machine.Sinks {
	return machine.Sinks{
		Publish: s.publish,
		Send:    s.opts.Transport.Send,
		Write:   s.enqueueWrites,
		Apply:   s.enqueueApply,
		Post:    s.post,
		Reply:   carryReply,
		Ask:     func(c machine.SchedulerCall) { s.reports.put(c) },
		Run:     s.enqueueJob,
	}
}

func (s *Store) enqueueWrites(tasks []machine.LogWrite) {
	// Let the transport's goroutines run first: a write is committed only when a follower has synced it too, and
	// the follower's sync begins later than this store's.
	runtime.Gosched()
	for i := range tasks {
		s.logBytes.Add(sizeOf(&tasks[i].Update))
	}
	s.logQueue.put(tasks...)
}

// enqueueApply passes work to the apply workers. If the data engine has failed, it answers the callers that
// wait for this work at once.
func (s *Store) enqueueApply(tasks []apply.Work) {
	if !s.applyQueue.put(tasks) {
		abandonTasks(tasks)
	}
}

func sizeOf(u *logstore.Update) int64 {
	n := int64(64)
	for i := range u.Entries {
		n += int64(len(u.Entries[i].Data)) + 64
	}
	return n
}

// enqueueJob passes a job to its worker. One worker builds the snapshots that are sent and deletes them, in
// order: otherwise a late deletion could delete a newer snapshot of the same key.
func (s *Store) enqueueJob(t machine.Job) {
	drop, isDrop := t.(machine.DropSnapshot)
	_, isBuild := t.(machine.BuildSnapshot)
	scan, isScan := t.(machine.MeasureRegion)
	switch {
	case isScan && scan.Background:
		s.counts.put(t)
	case isScan:
		s.scans.put(t)
	case isBuild, isDrop && !drop.Received:
		s.snapshots.put(t)
	default:
		s.quick.put(t)
	}
}

// enqueueHash queues a hash that apply has requested. If maxHashes jobs wait already, it drops the hash,
// because each waiting one keeps an engine snapshot open.
func (s *Store) enqueueHash(t *apply.ComputeHash) {
	if !s.background.tryPut(t) {
		_ = t.Snapshot.Close() // nothing was read from it
	}
}

// maxHashes is the number of hashes that may wait.
const maxHashes = 16

// dropHashes drops the waiting hashes when the store stops.
func (s *Store) dropHashes() {
	s.background.close()
	for _, t := range s.background.take(nil) {
		if hash, ok := t.(*apply.ComputeHash); ok {
			_ = hash.Snapshot.Close() // nothing was read from it
		}
	}
}

func carryReply(r machine.Reply) {
	if r.Grant != nil {
		r.Grant(r.Read, r.Err)
	} else {
		r.Done(r.Err)
	}
}

// carryOut performs the effects of a round, after Watch has received them.
func (s *Store) carryOut(round *machine.Effects, out *machine.Sinks) {
	if s.opts.Watch.Round != nil {
		s.opts.Watch.Round(round)
	}
	if round.Err != nil {
		s.fail(round.Err)
	}
	round.Dispatch(*out)
}

// A worker is the work of one of the store's goroutines, divided into steps. In production serve calls the
// steps; in the simulator a Stepper does.
type worker interface {
	// waiting reports whether a step has work to do.
	waiting() bool
	// step does the waiting work. It returns false when the store is broken and step must not be called again.
	step() bool
}

// serve calls a worker's steps until done is closed. With drain, it then also finishes the remaining work.
func serve(done, wake <-chan struct{}, w worker, drain bool) {
	for {
		select {
		case <-wake:
		case <-done:
			for drain && w.waiting() && w.step() {
			}
			return
		}
		for w.waiting() && (drain || !closed(done)) {
			if !w.step() {
				return
			}
		}
	}
}

func closed(done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	default:
		return false
	}
}

// raftWorker drives one RaftMachine.
type raftWorker struct {
	s    *Store
	m    *machine.RaftMachine
	box  *mailbox[machine.Mail]
	out  machine.Sinks
	at   *watchdog
	mail []machine.Mail
	// due is the time at which the machine must be called again even if there is no mail; 0 if there is none.
	due machine.Instant
	// entryBytes is the last value that was added to the metric.
	entryBytes float64
}

// Only a Stepper calls waiting and step. Proposals that have not woken the worker are no work yet, as in run.
// A Stepper has no alarm for due, so what is due waits for other mail or the next tick.
func (w *raftWorker) waiting() bool { return len(w.box.wake) > 0 && w.box.waiting() }

func (w *raftWorker) step() bool {
	<-w.box.wake
	w.handle(false)
	return true
}

// handle passes the waiting mail to the machine, followed by a tick if tick is set. It reads the clock after
// it has taken the mail and before it calls Handle, as Handle requires.
func (w *raftWorker) handle(tick bool) {
	w.mail = w.box.take(w.mail)
	if tick {
		w.mail = append(w.mail, w.s.tick())
	}
	now := w.s.opts.Clock()
	if len(w.mail) == 0 && (w.due == 0 || now < w.due) {
		return
	}
	w.at.begin(now)
	defer w.at.end()
	w.s.opts.Metrics.raftMail.Add(float64(len(w.mail)))
	began := time.Now()
	received := entryBytes(w.mail)
	round := w.m.Handle(w.mail, now)
	w.due = round.Wake
	w.s.carryOut(&round, &w.out)
	w.m.Recycle(&round)
	w.s.logBytes.Add(-received)
	took := time.Since(began)
	w.at.busy.Add(int64(took))
	w.s.opts.Metrics.handled(took, tick)
	w.s.opts.Metrics.replicated(&round)
	if tick {
		w.weigh()
	}
}

// weigh updates the metric of the memory that the machine's raft entries use.
func (w *raftWorker) weigh() {
	now := float64(w.m.EntryBytes())
	w.s.opts.Metrics.entryBytes.Add(now - w.entryBytes)
	w.entryBytes = now
}

func (w *raftWorker) run(done <-chan struct{}) {
	ticker := time.NewTicker(w.s.opts.Tick)
	defer ticker.Stop()
	alarm := time.NewTimer(w.s.opts.Tick)
	defer alarm.Stop()
	set := machine.Instant(0) // the time for which the alarm is set; most rounds do not change it
	for {
		tick := false
		if w.due > 0 && w.due != set {
			set = w.due
			alarm.Reset(time.Duration(w.due - w.s.opts.Clock()))
		}
		select {
		case <-alarm.C:
			set = 0
		case <-w.box.wake:
		case <-ticker.C:
			tick = true // missed ticks are not repeated: a follower that was paused would campaign too early
		case <-done:
			w.stop()
			return
		}
		w.handle(tick)
	}
}

// stop answers all waiting callers: first those of the machine, then those whose mail is still in the
// mailbox.
func (w *raftWorker) stop() {
	round := w.m.Stop(w.s.opts.Clock())
	w.s.carryOut(&round, &w.out)
	w.box.close()
	left := w.box.take(nil)
	round = w.m.Handle(left, w.s.opts.Clock())
	w.s.carryOut(&round, &w.out)
}

// storeWorker drives the StoreMachine.
type storeWorker struct {
	s    *Store
	out  machine.Sinks
	mail []machine.Mail
}

func (w *storeWorker) waiting() bool { return w.s.Router.store.waiting() }

func (w *storeWorker) step() bool {
	w.handle(false)
	return true
}

func (w *storeWorker) handle(tick bool) {
	w.mail = w.s.Router.store.take(w.mail)
	if tick {
		w.mail = append(w.mail, machine.Tick{Contact: machine.Instant(w.s.contact.Load())})
	}
	round := w.s.store.Handle(w.mail, w.s.opts.Clock())
	w.s.carryOut(&round, &w.out)
}

func (w *storeWorker) run(done <-chan struct{}) {
	ticker := time.NewTicker(w.s.opts.Tick)
	defer ticker.Stop()
	for {
		select {
		case <-w.s.Router.store.wake:
			w.handle(false)
		case <-ticker.C:
			w.handle(true)
		case <-done:
			return
		}
	}
}

// logWriter writes one batch per step: all updates that have arrived since the last one. Updates that arrive
// during a write go into the next batch.
type logWriter struct {
	s       *Store
	tasks   []machine.LogWrite
	begun   bool // tasks are those of a batch that is not written yet
	updates []logstore.Update
}

func (w *logWriter) waiting() bool { return w.begun || w.s.logQueue.waiting() }

// begin takes the updates that the next step writes from the queue.
func (w *logWriter) begin() {
	if !w.begun {
		w.tasks, w.begun = w.s.logQueue.take(w.tasks), true
	}
}

// step writes one batch. After a failure of any part of the store it writes nothing, and sends no message and
// no mail, because these promise that data is durable.
func (w *logWriter) step() bool {
	s := w.s
	if s.ended.Load() {
		return false
	}
	begin := time.Now()
	w.begin()
	w.begun = false
	w.updates = slices.Grow(w.updates[:0], len(w.tasks))
	after, mail, err := s.opts.Disk.WriteLog(w.tasks, w.updates)
	if err != nil {
		s.fail(err)
		return false
	}
	clear(w.updates[:len(w.tasks)]) // they would keep their entries in memory
	s.opts.Metrics.logWritten(begin, w.tasks)
	for i := range w.tasks {
		s.logBytes.Add(-sizeOf(&w.tasks[i].Update))
	}
	if len(after) > 0 {
		s.opts.Transport.Send(after)
	}
	s.postAll(mail)
	return true
}

// jobWorker runs one job per step.
type jobWorker struct {
	s     *Store
	queue *mailbox[machine.Job]
	// counts may be nil. It has the counts of regions, of which each raft worker requests one at a time. The
	// worker runs one of them after each pass over queue, so a hash keeps its engine snapshot open for at most
	// one count, however many raft workers there are.
	counts *mailbox[machine.Job]
	tasks  []machine.Job
	space  []machine.Job
}

func (w *jobWorker) waiting() bool {
	return len(w.tasks) > 0 || w.queue.waiting() || w.counts != nil && w.counts.waiting()
}

func (w *jobWorker) step() bool {
	if len(w.tasks) == 0 {
		w.space = w.queue.take(w.space)
		if w.counts != nil {
			w.space = w.counts.takeFirst(w.space)
		}
		w.tasks = w.space
	}
	t := w.tasks[0]
	w.tasks = w.tasks[1:]
	if !w.s.runTask(t) {
		return false
	}
	if _, ok := t.(machine.SyncState); ok {
		w.shareSync()
	}
	return true
}

// shareSync answers the other regions that were waiting for a sync of the data engine when this one began.
// One sync makes the writes of all regions durable. A sync for each region would delay the worker's other
// jobs, such as reads of old log entries.
func (w *jobWorker) shareSync() {
	rest := w.tasks[:0]
	for _, t := range w.tasks {
		if t, ok := t.(machine.SyncState); ok {
			w.s.post(machine.Addressed{RegionID: t.RegionID, Mail: machine.StateSynced(t)})
			continue
		}
		rest = append(rest, t)
	}
	w.tasks = rest
}

func (s *Store) runTask(t machine.Job) bool {
	switch t := t.(type) {
	case machine.ReportDifference:
		s.reportDifference(&t)
		return true
	case machine.ReportDamage:
		s.reportDamage(&t)
		return true
	case machine.ReportHealing:
		s.reportHealing(&t)
		return true
	}
	mail, err := s.opts.Disk.RunJob(t, s.paceOf(t))
	s.reportDamaged(t, err)
	if err != nil {
		switch t := t.(type) {
		case machine.MeasureRegion:
			if !engine.IsCorruption(err) {
				s.fail(err)
				return false
			}
			mail = machine.Measured{Task: t, Failed: true}
		case machine.BuildSnapshot, machine.DropSnapshot:
			s.opts.Logger.Warn("snapshot", zap.Any("task", t), zap.Error(err))
		case *apply.ComputeHash:
			if !stderrors.Is(err, errUnwanted) { // a replica may move away at any time
				s.opts.Logger.Warn("hash of a region", zap.Uint64("region", t.RegionID), zap.Error(err))
			}
		default:
			s.fail(err)
			return false
		}
	}
	if mail != nil {
		s.post(machine.Addressed{RegionID: t.JobRegion(), Mail: mail})
	}
	return true
}

// paceOf returns the pace of a job that reads a region, or nil. The pace also ends the job when it is no
// longer needed: its peer is gone, or does not lead the region that is measured.
func (s *Store) paceOf(t machine.Job) snapfile.Pace {
	switch t := t.(type) {
	case machine.BuildSnapshot:
		return s.snapshotThrottle.pace(func() bool { return s.present(t.RegionID, t.PeerID) })
	case *apply.ComputeHash:
		return s.hashThrottle.pace(func() bool { return s.present(t.RegionID, t.PeerID) })
	case machine.MeasureRegion:
		if t.Background {
			return s.hashThrottle.pace(func() bool { return s.leads(t.RegionID, t.PeerID) })
		}
		return s.hashThrottle.unlimited
	}
	return nil
}

func (s *Store) present(regionID, peerID uint64) bool {
	v := s.View(regionID)
	return v != nil && !v.Gone && v.PeerID == peerID
}

func (s *Store) leads(regionID, peerID uint64) bool {
	v := s.View(regionID)
	return v != nil && v.IsLeader && v.PeerID == peerID
}

var _ Transport = TransportFunc(nil)

// TransportFunc makes a function a Transport.
type TransportFunc func([]*raft_serverpb.RaftMessage)

// Send calls f.
func (f TransportFunc) Send(msgs []*raft_serverpb.RaftMessage) { f(msgs) }
