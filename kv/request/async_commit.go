package request

import (
	"github.com/shoal-kv/shoal/kv/keys"
)

// A transaction that needs no second phase has no commit timestamp from the scheduler: its stores choose one.
// An asynchronous commit is complete when all keys are locked, a one-phase commit when its records are
// written.
//
// T7: the timestamp must be above the version of every reader that did not see the transaction. Therefore a
// reader first raises maxTS to its version. Then it waits for the writes in progress that may be committed at
// or below its version, and takes its snapshot after them. A writer atomically reads maxTS + 1, its least
// timestamp, and registers its keys, before it takes its own snapshot. So either the reader comes first, and
// the writer's timestamp is above its version, or the reader sees the writer's locks or records.
//
// Once the outcome of a write is reported as unknown, no reader waits for the write any longer. No reader can
// miss it: the outcome is unknown only if the store has stopped, or no longer leads the region. A stopped
// store takes no more snapshots. A store that no longer leads the region takes its next snapshot only after a
// leader of a later term has committed or discarded the write.

// asyncCommits is the part of leaderMemory that chooses commit timestamps.
type asyncCommits struct {
	// maxTS is at least the version of every reader that this store has served. Readers of the newest data do
	// not count: they read what is committed, and a write in progress is not. The scheduler has issued all
	// timestamps up to maxTS.
	maxTS uint64
	// writers are the tasks that may commit at a timestamp that this store chooses. committing maps the users'
	// keys that they write to these tasks.
	writers    map[*Task]struct{}
	committing map[string]*Task
}

// ordering is a task's place among the readers and the writers of asyncCommits.
type ordering struct {
	// least is the least commit timestamp that this store may choose, in the leadership synced. It is 0 unless
	// the task is a writer.
	least  uint64
	synced *syncedLeadership
	// readers are the tasks that wait for the end of this task's write. ahead is the number of writes for which
	// this task waits.
	readers []*Task
	ahead   int
	// issued is the value of maxTS before the snapshot.
	issued uint64
}

// Close makes this store choose only commit timestamps above ts, which the scheduler has issued. For each
// region with writes in progress that choose one, it returns the greatest timestamp at or below which none of
// them commits (package closed).
func (x *Executor) Close(ts uint64) map[uint64]uint64 {
	k := &x.memory
	k.maxTS = max(k.maxTS, ts)
	writers := make(map[uint64]uint64)
	for w := range k.writers { // order-free: a minimum
		id, below := w.Target.RegionID, w.order.least-1
		if least, is := writers[id]; !is || below < least {
			writers[id] = below
		}
	}
	return writers
}

// order orders a task among readers and writers. A reader must then wait for the writes ahead of it.
func (k *leaderMemory) order(t *Task, chooses bool) {
	version := t.needs.Version
	if version == keys.MaxTimestamp {
		return
	}
	k.maxTS = max(k.maxTS, version)
	t.order.issued = k.maxTS
	if t.needs.Commits != nil && chooses {
		t.order.least, t.order.synced = k.maxTS+1, k.synced[t.Target.RegionID]
		k.writers[t] = struct{}{}
		for _, key := range t.needs.Latches {
			k.committing[string(key)] = t
		}
	}
	if len(k.writers) > 0 && t.needs.Isolated {
		for _, key := range t.needs.Keys {
			t.follow(k.committing[string(key)])
		}
		for _, r := range t.needs.Ranges {
			for w := range k.writers { // order-free: each writer has its own list
				if w.Target.RegionID == t.Target.RegionID && r.containsAny(w.needs.Latches) {
					t.follow(w)
				}
			}
		}
	}
}

// follow makes a reader wait for a write that it may have to see. w may be nil.
func (t *Task) follow(w *Task) {
	if w == nil || w.order.least > t.needs.Version {
		return
	}
	if n := len(w.order.readers); n == 0 || w.order.readers[n-1] != t { // else w was already found by another key
		w.order.readers = append(w.order.readers, t)
		t.order.ahead++
	}
}

// end removes a writer, and returns the readers that waited for no other one.
func (c *asyncCommits) end(t *Task) (ready []*Task) {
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
	t.order.least, t.order.readers = 0, nil
	return ready
}

// boundCommand returns the task's command with the timestamps that the store provides. It returns nil if the
// task must wait until the store may choose a commit timestamp (leadership.go).
func (t *Task) boundCommand() Command {
	switch {
	case t.needs.Issued != nil:
		return t.needs.Issued(t.order.issued)
	case t.order.least == 0:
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
