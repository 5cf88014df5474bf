package request

import (
	"github.com/shoal-kv/shoal/kv/keys"
)

// A transaction that needs no second phase has no commit timestamp from the scheduler: its stores choose one.
// An asynchronous commit is complete when all keys are locked, a one-phase commit when its records are
// written. A prewrite that returns a bound (kv/txn/kv_prewrite.go) follows the same rules.
//
// T7: the timestamp must be above the version of every reader that did not see the transaction. Therefore a
// reader first records its version for its keys (read_versions.go). Then it waits for the writes in progress
// that may be committed at or below its version, and takes its snapshot after them. A writer atomically looks
// up the versions of its keys' readers and registers the keys, before it takes its own snapshot. So either
// the reader comes first, and the writer's timestamp is above its version, or the reader sees the writer's
// locks or records.
//
// T29: the timestamp must also be at most one above a timestamp that the scheduler has issued, or the next
// reader gets a lower one and misses an acknowledged write. A reader's version proves nothing, because the
// reader may have taken it from a clock that is ahead. So a writer that would commit above a version which
// the store does not know to be issued first waits for a timestamp (awaitProof in fetch_timestamp.go). It
// keeps its latches and its registration, or further readers would raise its timestamp again and again.
//
// Once the outcome of a write is reported as unknown, no reader waits for the write any longer. No reader can
// miss it: the outcome is unknown only if the store has stopped, or no longer leads the region. A stopped
// store takes no more snapshots. A store that no longer leads the region takes its next snapshot only after a
// leader of a later term has committed or discarded the write.

// asyncCommits is the part of leaderMemory that chooses commit timestamps.
type asyncCommits struct {
	// maxTS is the greatest version of any request. It is the store's idea of the present time, and may be a
	// little ahead of the scheduler.
	maxTS   uint64
	reads   readVersions
	marks   marks
	scanned scannedRanges
	// writers are the tasks that may commit at a timestamp that this store chooses. committing maps the users'
	// keys that they write to these tasks.
	writers    map[*Task]struct{}
	committing map[string]*Task
	// optimisticScans are the optimistic scans in progress (optimistic_scans.go).
	optimisticScans map[*Task]struct{}
}

// ordering is a task's place among the readers and the writers of asyncCommits.
type ordering struct {
	// least is the least commit timestamp that this store may choose, in the leadership synced. It is 0 unless
	// the task is a writer. wanted is above the versions of all earlier readers. It exceeds least while the
	// writer waits to learn which of these versions the scheduler has issued.
	least, wanted uint64
	synced        *syncedLeadership
	// readers are the tasks that wait for the end of this task's write. ahead is the number of writes and
	// timestamps for which this task waits.
	readers []*Task
	ahead   int
	// issued is the greatest timestamp that was known to be issued before the snapshot.
	issued uint64
	// passed has the keys of each write for which a scan has not waited (optimistic_scans.go).
	passed [][][]byte
}

// Close makes this store choose only commit timestamps above ts, which the scheduler has issued. For each
// region with writes in progress that choose one, it returns the greatest timestamp at or below which none of
// them commits (package closed).
func (x *Executor) Close(ts uint64) map[uint64]uint64 {
	k := &x.memory
	k.maxTS, x.issued = max(k.maxTS, ts), max(x.issued, ts)
	writers := make(map[uint64]uint64)
	for w := range k.writers { // order-free: a minimum
		id, below := w.Target.RegionID, w.order.least-1
		if least, is := writers[id]; !is || below < least {
			writers[id] = below
		}
	}
	return writers
}

// order orders a task among readers and writers. The task must then wait for what is ahead of it. issued is
// the greatest timestamp that the scheduler is known to have issued. chooses is set if this store can ask the
// scheduler, and so may choose commit timestamps.
func (k *leaderMemory) order(t *Task, issued uint64, chooses bool) {
	version := t.needs.Version
	switch {
	case t.optimistic():
		k.beginOptimistic(t)
	case t.needs.Present:
		k.orderPresent(t)
	}
	if version == keys.MaxTimestamp {
		return
	}
	k.maxTS = max(k.maxTS, version)
	if t.optimistic() {
		return
	}
	if t.order.issued = issued; !chooses {
		t.order.issued = k.maxTS
	}
	sees := version
	if t.needs.Commits != nil && chooses {
		k.register(t, issued)
	}
	if t.order.least > 0 && t.needs.Isolated {
		// T30: a writer that validates its reads is a reader at its commit timestamp. Later writers may get the
		// same timestamp, because the next one may not be issued yet. They then see this writer when they validate.
		version, sees = t.order.wanted-1, t.order.wanted
		if t.order.wanted == unknownTimestamp {
			version = t.order.least - 1
			k.mark(t)
		}
	}
	k.reads.note(t, version)
	if len(k.writers) > 0 && t.needs.Isolated {
		k.followWriters(t, sees, anyWriter)
	}
}

// register makes a task a writer. It does not register a task with Needs.OptionalBound that would have to
// wait for a timestamp from the scheduler (T29).
func (k *leaderMemory) register(t *Task, issued uint64) {
	o := &t.order
	o.least = max(issued+1, t.needs.Version+1, t.needs.Newest)
	scans := k.scannedOf(t)
	o.wanted = max(o.least, k.reads.newest(t)+1, scans.version+1)
	if t.needs.Overwrites {
		o.wanted = max(o.wanted, k.recent.newest(t)+1)
	}
	if max(k.marks.newest(t), scans.mark) > k.marks.answered {
		o.wanted = unknownTimestamp
	}
	if o.unproven() && t.needs.OptionalBound {
		o.least, o.wanted = 0, 0
		return
	}
	if t.batch != nil { // it waits for timestamps of its own, which are above all of these
		o.wanted = o.least
		o.ahead++
	}
	if o.unproven() {
		o.ahead++
	}
	o.synced = k.synced[t.Target.RegionID]
	k.writers[t] = struct{}{}
	for _, key := range t.needs.Latches {
		k.committing[string(key)] = t
	}
	k.showWriter(t)
}

// unproven reports whether a writer needs a timestamp from the scheduler before it may choose its own.
func (o *ordering) unproven() bool { return o.least < o.wanted }

// followWriters makes a reader wait for the writes of its keys that may be committed at or below a timestamp.
// It considers only the writers that counts selects.
func (k *leaderMemory) followWriters(t *Task, ts uint64, counts func(w *Task) bool) {
	for _, key := range t.needs.Keys {
		if w := k.committing[string(key)]; w != nil && counts(w) {
			t.follow(w, ts)
		}
	}
	for _, r := range t.needs.Ranges {
		for w := range k.writers { // order-free: each writer has its own list
			if w.Target.RegionID == t.Target.RegionID && counts(w) && r.containsAny(w.needs.Latches) {
				t.follow(w, ts)
			}
		}
	}
}

func anyWriter(*Task) bool { return true }

// followBatches makes a validating writer wait for the batches that have registered while it waited for its
// commit timestamp.
//
// T30: every other writer that registers later commits at or above that timestamp, because it sees the
// validator's version and waits for the same answer of the scheduler, or a later one. A batch instead fetches
// timestamps of its own, which may be lower. A batch waits for no writer, so no cycle can form.
func (k *leaderMemory) followBatches(t *Task) {
	if t.needs.Isolated {
		k.followWriters(t, t.order.least, func(w *Task) bool { return w.batch != nil })
	}
}

// follow makes a reader wait for a write that it may have to see.
func (t *Task) follow(w *Task, ts uint64) {
	if w == t || w.order.least > ts {
		return
	}
	if n := len(w.order.readers); n == 0 || w.order.readers[n-1] != t { // else w was already found by another key
		w.order.readers = append(w.order.readers, t)
		t.order.ahead++
	}
}

// end removes a writer, and returns the readers that waited for no other one.
func (c *asyncCommits) end(t *Task) (ready []*Task) {
	if t.optimistic() {
		t.order.passed = nil
		delete(c.optimisticScans, t)
	}
	if t.order.least == 0 {
		return nil
	}
	delete(c.writers, t)
	for _, key := range t.needs.Latches {
		delete(c.committing, string(key))
	}
	for _, r := range t.order.readers {
		r.order.ahead--
		if r.order.ahead == 0 && r.step == Wait { // else its caller has given up
			ready = append(ready, r)
		}
	}
	t.order.least, t.order.wanted, t.order.readers = 0, 0, nil
	return ready
}

// boundCommand returns the task's command with the timestamps that the store provides. It returns nil if the
// task must wait until the store may choose a commit timestamp (leadership.go).
func (t *Task) boundCommand() Command {
	switch {
	case t.needs.Issued != nil:
		return t.needs.Issued(t.order.issued)
	case t.order.least == 0, t.needs.OptionalBound && !t.isSynced():
		return t.command
	case !t.isSynced():
		return nil
	}
	return t.needs.Commits(t.order.least)
}

// isSynced reports whether the least commit timestamp is above the versions of all readers.
func (t *Task) isSynced() bool {
	return t.order.synced != nil && t.order.synced.leadership == t.read.shown
}
