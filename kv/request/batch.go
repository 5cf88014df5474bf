package request

import (
	"bytes"
	"context"
	stderrors "errors"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/region"
)

// A command holds its latches until its raft entry has ended, so a hot key would take one write for each
// round of raft. Therefore a task that gets its latches takes the commands that wait behind it into a batch.
// This task is the batch's head. It takes over the members' latches, and goes through the steps for all of
// them:
//
//	register as a writer → fetch a timestamp for each member → execute them in order → propose one entry
//
// Each member sees the records of the members before it, and writes its own record with its own timestamp.
// Merging additions into one record would break versions, watches and the search for a lost answer (T31).
// Entries of one key never overlap in time, because the leader's memory relies on the latches.
//
// T32: a member's result depends on the writes before it, so it counts only if the whole entry is applied.
// After a rejection each member is executed again. To propose its writes separately, as a TaskSet does, would
// commit a sum that includes a rejected addition. A member that writes nothing, because it has found a
// conflict or an error, is executed again too, and then fails as it does without batches. Members write no
// locks, so a member that has found one keeps that result.
//
// The timestamps are fetched after the batch has registered. So they are above the versions of all readers
// that do not wait for it (T7), and the scheduler has issued them (T29). The batch also latches the keys that
// its members only read, so no writer changes them between the validation and the commit (T30).

const (
	// A batch has at most maxMembers commands, which name at most maxBatchKeys keys and store at most
	// maxBatchSize bytes. Each member waits for the execution of all others.
	maxMembers   = 256
	maxBatchKeys = 1024
	maxBatchSize = 256 << 10
)

// batch is the commands that share the entry of their head.
type batch struct {
	// members begin with the head.
	members []member
	// keys and size are the sums of the members, for the limits.
	keys, size int
	// first is the commit timestamp of the first member. Member i commits at first+i.
	first uint64
	// abandoned is set if the head's caller has given up before the execution.
	abandoned bool
}

// member is a command in a batch. The head's goroutine executes the command outside of the executor's
// methods. Meanwhile the member's caller may give up, which changes the task. So that goroutine reads only
// the copy of the needs, and never the task.
type member struct {
	task  *Task
	needs Needs
	// response is set if the member has writes in the entry.
	response Response
	// locked is the member's result if it has found another transaction's lock.
	locked *Result
}

func (b *batch) add(t *Task) {
	b.members = append(b.members, member{task: t, needs: t.needs})
	b.keys += len(t.needs.Keys)
	b.size += t.needs.Adds
}

// admits reports whether a waiting task may join the batch.
func (b *batch) admits(t *Task) bool {
	if !t.mayShareEntry() || !sameTarget(t.Target, b.members[0].task.Target) {
		return false
	}
	if len(b.members) == maxMembers || b.keys+len(t.needs.Keys) > maxBatchKeys || b.size+t.needs.Adds > maxBatchSize {
		return false
	}
	// A copy of a commit must find the record of the first copy, and members see only the newest record of a
	// key.
	for i := range b.members {
		if b.members[i].needs.Prewrite.StartTS == t.needs.Prewrite.StartTS {
			return false
		}
	}
	return true
}

func (t *Task) mayShareEntry() bool { return t.needs.Batches && !t.wait.alone && t.CheckRegion == nil }

// gatherBatch makes a task that has just got its latches the head of a batch, if others can join it.
//
// A task that has read all the keys that it writes begins no batch. It has waited for another writer of these
// keys, so it will probably fail, and the request to the scheduler would only delay that answer.
func (x *Executor) gatherBatch(t *Task) {
	if !t.mayShareEntry() || !t.needs.Overwrites || x.Timestamps == nil || x.issued <= x.unansweredAt {
		return
	}
	for _, key := range t.needs.Latches {
		for x.takeNextWaiter(t, key) {
		}
	}
	if t.batch == nil {
		return
	}
	// For the leader's memory, the head is now one writer of all keys, which may commit at any new timestamp.
	all := Needs{Snapshot: true, Short: true, Version: x.issued, Since: t.needs.Since, Commits: t.needs.Commits}
	for i := range t.batch.members {
		own := &t.batch.members[i].needs
		all.Latches = append(all.Latches, own.Latches...)
		all.Since = min(all.Since, own.Since)
	}
	t.needs = all
}

// takeNextWaiter adds the next waiter for a key to the head's batch. It returns false if that task cannot
// join. No later waiter joins then, so none starves.
func (x *Executor) takeNextWaiter(head *Task, key []byte) bool {
	next := x.waiting[x.latches.NextWaiter(key)]
	if next == nil {
		return false
	}
	b, needed := head.batch, next.needs.Keys
	if b == nil {
		b, needed = new(batch), slices.Concat(head.needs.Keys, needed)
		b.add(head)
	}
	if !b.admits(next) || !x.latches.Merge(head.latches, next.latches, needed) {
		return false
	}
	delete(x.waiting, next.latches)
	next.wait.place.Leave()
	next.latches = nil
	next.step = Write // if its caller gives up, the outcome is undetermined
	b.add(next)
	head.batch = b
	return true
}

// fetchForBatch fetches the commit timestamps of a registered batch, and then wakes its head. Without an
// answer the members run separately, and no batch begins until the store has heard from the scheduler again.
func (x *Executor) fetchForBatch(head *Task) {
	b, count := head.batch, len(head.batch.members)
	fetched := func(last uint64) {
		if head.batch != b || b.first > 0 {
			return // the head's caller has given up, or the answer came before the timeout
		}
		if last == 0 {
			x.unansweredAt = x.issued
			x.release(head)
			x.restart(head)
			return
		}
		x.issued, x.memory.maxTS = max(x.issued, last), max(x.memory.maxTS, last)
		// The first fetched timestamp is skipped: an earlier writer may have chosen it (T29).
		b.first = last + 2 - uint64(count)
		head.order.ahead--
		head.wakeToRead()
	}
	x.Timestamps(count, fetched)
	x.After(MaxUnanswered, func() { fetched(0) })
}

// runBatch executes the members of a task's batch, and returns their writes. If the head has none itself, its
// command runs again after the entry.
func (t *Task) runBatch(ctx context.Context, now time.Time) (Result, error) {
	snap := &t.read.snapshot
	shared := &sharedSnapshot{Snapshot: snap.Snapshot}
	snap.Snapshot, snap.unchanged, snap.ended = shared, false, make(map[string]*Ended)
	var writes []storage.Modify
	room := t.maxEntry
	for i := range t.batch.members {
		m, commitTS := &t.batch.members[i], t.batch.first+uint64(i)
		if commitTS <= m.needs.Version { // its clock is ahead
			continue
		}
		own, err := m.needs.Commits(commitTS).Execute(ctx, snap, now)
		if err != nil || checkVersion(own.Version, t.safePoint) != nil {
			continue
		}
		if own.Locked {
			m.locked = new(own)
		}
		size := SizeOf(own.Writes)
		if size == 0 || size > room {
			continue
		}
		m.response, writes, room = own.Response, append(writes, own.Writes...), room-size
		snap.showRecords(own.Writes, commitTS)
	}
	if err := shared.end(); err != nil {
		return Result{}, Internal(err, "reading versions")
	}
	if head := &t.batch.members[0]; head.response != nil {
		return Result{Writes: writes, Response: head.response}, nil
	}
	return Result{Writes: writes, Next: t.command}, nil
}

// showRecords makes the records among some writes the newest ones of their keys. It does not show values that
// are stored apart from their records: a member that needs one fails, and is executed again.
func (s *knownSnapshot) showRecords(writes []storage.Modify, commitTS uint64) {
	for _, m := range writes {
		if m.CF != engine.Write {
			continue
		}
		key, _, _ := keys.SplitVersion(m.Key) // the command has encoded it
		record := &cached{origin: s.origin, key: key, value: m.Value, commitTS: commitTS}
		at := slices.IndexFunc(s.recalled, func(e *cached) bool { return e.commitTS > 0 && bytes.Equal(e.key, key) })
		if at < 0 {
			s.recalled = append(s.recalled, record)
		} else {
			s.recalled[at] = record
		}
	}
}

// Ended has the transactions that have ended on a key, as far as the members of a batch have searched. Each
// member must know whether it is among them. If each read all records since its own start, the cost of a
// commit would grow with the length of the queue.
type Ended struct {
	// Since is the timestamp down to which the records were read, and Txns has the transactions' starts.
	Since uint64
	Txns  map[uint64]bool
}

// EndedOn returns what the members of a batch share about an encoded key, or nil outside of a batch.
func EndedOn(snap storage.Snapshot, key []byte) *Ended {
	s, ok := snap.(*knownSnapshot)
	if !ok || s.ended == nil {
		return nil
	}
	if s.ended[string(key)] == nil {
		s.ended[string(key)] = &Ended{Since: keys.MaxTimestamp, Txns: make(map[uint64]bool)}
	}
	return s.ended[string(key)]
}

// answerMembers answers the members with writes in the head's entry, unless the entry was rejected.
func (x *Executor) answerMembers(head *Task, err error) {
	if head.batch == nil || err != nil && !stderrors.Is(err, region.ErrUndetermined) {
		return
	}
	for i := 1; i < len(head.batch.members); i++ {
		if m := &head.batch.members[i]; m.response != nil && m.task.step == Write {
			m.task.Result = Result{Response: m.response}
			x.wake(m.task, m.task.answer(err))
		}
	}
}

// endBatch is called after a task has released its latches, and continues the members of its batch that have
// no answer. A member that has failed is executed once outside of any batch. Otherwise a member that always
// fails would never get its answer. If the batch was abandoned, its members may join another batch, because
// each command that runs alone costs a raft entry and ends the batch before it.
func (x *Executor) endBatch(head *Task) {
	b := head.batch
	if b == nil {
		return
	}
	head.batch, head.needs, head.wait.alone = nil, b.members[0].needs, true
	head.order.ahead = 0
	for _, m := range b.members[1:] {
		switch t := m.task; {
		case t.step != Write: // it has its answer
		case m.locked != nil && head.read.err == nil:
			x.meetLock(t, *m.locked)
		default:
			t.wait.alone = !b.abandoned
			x.restart(t)
		}
	}
}

// meetLock continues a member that has found a lock: it waits for the lock's end, or is answered.
func (x *Executor) meetLock(t *Task, result Result) {
	t.Result = result
	waits := result.Committing != nil && x.awaitCommit(t)
	if !waits {
		x.wake(t, t.answer(nil))
	}
}

// Writers returns the tasks whose writes the task set proposes: its own, or the members of its task's batch.
func (set *TaskSet) Writers() []*Task {
	b := set.Tasks[0].batch
	if b == nil {
		return set.Tasks
	}
	tasks := make([]*Task, len(b.members))
	for i := range b.members {
		tasks[i] = b.members[i].task
	}
	return tasks
}

// EachTransaction calls do with the keys of each transaction that begins to write in the task set's proposal.
func (set *TaskSet) EachTransaction(do func(keys [][]byte)) {
	if b := set.Tasks[0].batch; b != nil {
		for i := range b.members {
			if m := &b.members[i]; m.response != nil {
				do(m.needs.Keys)
			}
		}
		return
	}
	for _, t := range set.Tasks {
		if t.Uses.Prewrite.StartTS != 0 {
			do(t.Uses.Keys)
		}
	}
}
