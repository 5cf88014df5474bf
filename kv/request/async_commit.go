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

// asyncCommits is the part of knownKeys that chooses commit timestamps.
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

// Close makes this store choose only commit timestamps above ts, which the scheduler has issued. For each
// region with writes in progress that choose one, it returns the greatest timestamp at or below which none of
// them commits (package closed).
func (x *Executor) Close(ts uint64) map[uint64]uint64 {
	k := &x.keys
	k.maxTS = max(k.maxTS, ts)
	writers := make(map[uint64]uint64)
	for w := range k.writers { // order-free: a minimum
		id, below := w.Target.RegionID, w.least-1
		if least, is := writers[id]; !is || below < least {
			writers[id] = below
		}
	}
	return writers
}

// order orders a task among readers and writers. It returns false if the task must wait for writes in
// progress.
func (k *knownKeys) order(t *Task, chooses bool) bool {
	version := t.needs.Version
	if version == keys.MaxTimestamp {
		return true
	}
	k.maxTS = max(k.maxTS, version)
	t.issued = k.maxTS
	if t.needs.Commits != nil && chooses {
		t.least, t.synced = k.maxTS+1, k.synced[t.Target.RegionID]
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
	return t.ahead == 0
}

// follow makes a reader wait for a write that it may have to see. w may be nil.
func (t *Task) follow(w *Task) {
	if w == nil || w.least > t.needs.Version {
		return
	}
	if n := len(w.readers); n == 0 || w.readers[n-1] != t { // else w was already found by another key
		w.readers = append(w.readers, t)
		t.ahead++
	}
}

// end removes a writer, and returns the readers that waited for no other one.
func (c *asyncCommits) end(t *Task) (ready []*Task) {
	if t.least == 0 {
		return nil
	}
	delete(c.writers, t)
	for _, key := range t.needs.Latches {
		delete(c.committing, string(key))
	}
	for _, r := range t.readers {
		if r.ahead--; r.ahead == 0 && r.step == Wait { // else its caller has given up
			ready = append(ready, r)
		}
	}
	t.least, t.readers = 0, nil
	return ready
}

// on returns the command that runs on the snapshot. If this store may choose the commit timestamp, the
// command gets the least one. It returns nil if the task must wait until the store may choose one
// (leadership.go).
func (t *Task) on() Command {
	switch {
	case t.needs.Issued != nil:
		return t.needs.Issued(t.issued)
	case t.least == 0:
		return t.command
	case !t.isSynced():
		return nil
	}
	return t.needs.Commits(t.least)
}

// isSynced reports whether the least commit timestamp is above the versions of all readers.
func (t *Task) isSynced() bool { return t.synced != nil && t.synced.leadership == t.shown }
