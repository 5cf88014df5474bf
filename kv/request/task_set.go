package request

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/region"
)

// Clients send many requests in one message. For a short request, a snapshot, a raft entry and a goroutine of
// its own would cost more than the request itself. So the requests of a message are divided into task sets,
// each for one region and one time limit, and a task set goes through the Executor like a single task. Its
// tasks still have their own latches and their own answers: a task that must wait leaves the task set and
// does not delay the others.

// TaskSet is one or more tasks that share their snapshots and their writes. Several tasks share a task set
// only if all of them are short, or all are short scans (short_scans.go); a single task can have any command.
// The shell performs Step, and reports each event to the Executor, whose methods return the tasks that have
// ended and those that have left the task set.
type TaskSet struct {
	Target      storage.Target
	MaxDuration time.Duration
	// Tasks are those that are still in the task set, in the order of arrival.
	Tasks []*Task

	short bool   // all tasks are short
	rows  uint32 // that its short scans request; 0 for other tasks
	step  Step
	// executed is the number of tasks that Execute has run since the last event.
	executed int
}

// Parted has the tasks that an event has separated from their task set.
type Parted struct {
	// Answered are the tasks whose responses must be sent.
	Answered []*Task
	// Alone are task sets of one task that must wait or may take long. They continue with their own Step.
	Alone []*TaskSet
}

// TaskSets divides the tasks of one message. Its zero value is ready.
type TaskSets struct {
	// All has the task sets in the order of their first tasks.
	All []*TaskSet
}

// maxShort is the largest encoded size of a request that may share its task set. A larger one would delay the
// others.
const maxShort = 8 << 10

// Add adds a task to the task set that it can share, or to a task set of its own. size is the encoded size of
// the request.
func (sets *TaskSets) Add(t *Task, size int) {
	if t.needs.FewRows && size <= maxShort {
		sets.addScan(t)
		return
	}
	alone := Alone(t)
	if alone.short = t.needs.Short && size <= maxShort && t.ForLeader() == nil; alone.short {
		for _, set := range sets.All {
			if set.shares(t) {
				set.Tasks = append(set.Tasks, t)
				return
			}
		}
	}
	sets.All = append(sets.All, alone)
}

// Alone returns the task set of a single task.
func Alone(t *Task) *TaskSet {
	return &TaskSet{Target: t.Target, MaxDuration: t.MaxDuration, Tasks: []*Task{t}}
}

// shares reports whether a short task can join the task set. Tasks with latches and tasks without are in
// different task sets: a slow read must not delay the release of a latch. Blind writes need no snapshot, so
// they do not wait for one either.
func (set *TaskSet) shares(t *Task) bool {
	return set.short && set.Latched() == t.Latched() && set.MaxDuration == t.MaxDuration &&
		set.Tasks[0].Blind() == t.Blind() && sameTarget(set.Target, t.Target)
}

func sameTarget(a, b storage.Target) bool {
	epochs := a.Epoch.GetVersion() == b.Epoch.GetVersion() && a.Epoch.GetConfVer() == b.Epoch.GetConfVer()
	a.Epoch, b.Epoch = nil, nil
	return epochs && a == b
}

// Step returns what the shell must do next for the tasks in the task set. Only a task set of one task waits.
func (set *TaskSet) Step() Step { return set.step }

// Continue sets the step with which a task set of one task was woken.
func (set *TaskSet) Continue(step Step) (p Parted) {
	if set.step = step; step == Answer {
		p.Answered, set.Tasks = set.Tasks, nil
	}
	return p
}

// Latched reports whether the tasks use latches.
func (set *TaskSet) Latched() bool { return len(set.Tasks) > 0 && set.Tasks[0].Latched() }

// TakesLong reports whether the next step may take much longer than that of a short command. The shell
// must not call it while the step is Wait: another goroutine may be waking the task, which changes it.
func (set *TaskSet) TakesLong() bool {
	return !set.short || len(set.Tasks) == 1 && set.Tasks[0].takesLong()
}

// UsesTimeSlices reports whether the task set shares time slices with other long reads (TimeSlices). Such a
// task set has one task, or short scans.
func (set *TaskSet) UsesTimeSlices() bool {
	return len(set.Tasks) > 0 && !set.Latched() && !set.Tasks[0].needs.Short && !set.Tasks[0].needs.Point
}

// StartSet begins the tasks of a task set.
func (x *Executor) StartSet(set *TaskSet) Parted {
	for _, t := range set.Tasks {
		t.next = x.Start(t)
	}
	return set.part()
}

// answersSize is the size of readers' answers after which Execute returns, so that they are sent before more
// is read.
const answersSize = 1 << 20

// Execute carries out the task set's commands on a snapshot that was taken after the step Read, like
// Task.Execute. It returns false if large answers must be sent first: then the shell calls SetExecuted, and
// Execute again with the same snapshot. After the last command it closes the snapshot.
func (set *TaskSet) Execute(ctx context.Context, snap storage.Snapshot, err error, now time.Time) (all bool) {
	if len(set.Tasks) == 1 && set.executed == 0 {
		set.executed = 1
		set.Tasks[0].Execute(ctx, snap, err, now)
		return true
	}
	latched, shared := set.Latched(), &sharedSnapshot{Snapshot: snap}
	for size := 0; set.executed < len(set.Tasks) && (latched || size < answersSize); set.executed++ {
		size += set.Tasks[set.executed].executeShared(ctx, shared, err, now, set.ShortScans())
	}
	_ = shared.end()
	all = set.executed == len(set.Tasks)
	if all && err == nil {
		_ = snap.Close() // an error does not invalidate what was read
	}
	return all
}

// executeShared is Execute for a task that shares its snapshot, and returns the size of its answer.
func (t *Task) executeShared(ctx context.Context, snap *sharedSnapshot, err error, now time.Time, scan bool) int {
	if scan {
		t.executeShort(ctx, snap, err, now)
	} else {
		t.Execute(ctx, snap, err, now)
	}
	if t.Result.Response == nil {
		return 0
	}
	return t.Result.Response.Size()
}

// SetExecuted continues the tasks that Execute has run.
func (x *Executor) SetExecuted(set *TaskSet) Parted {
	open := set.open()
	for _, t := range set.Tasks[:set.executed] {
		t.next = x.Executed(t)
	}
	set.executed, set.Tasks = 0, open
	return set.part()
}

// Cut keeps the first tasks whose writes fit together into one raft entry of a size, and returns a task set
// of the others, or nil.
func (set *TaskSet) Cut(size int) *TaskSet {
	for i, t := range set.Tasks {
		if size -= SizeOf(t.Result.Writes); size < 0 && i > 0 {
			rest := *set
			set.Tasks, rest.Tasks = set.Tasks[:i:i], set.Tasks[i:]
			return &rest
		}
	}
	return nil
}

// Writes returns the task set's writes for the step Write, and the term in which they must be proposed.
func (set *TaskSet) Writes() (writes []storage.Modify, term uint64) {
	writes = slices.Clip(set.Tasks[0].Result.Writes)
	for _, t := range set.Tasks[1:] {
		writes = append(writes, t.Result.Writes...)
	}
	return writes, set.Tasks[0].Term
}

// SetWritten continues the tasks after their common write has ended. A task whose caller has given up is
// not among the answered ones. If a single key may have caused a rejection, the writes of each task are
// proposed again separately, so that one invalid request does not make the others fail.
func (x *Executor) SetWritten(set *TaskSet, err error) Parted {
	open, repeat := set.open(), len(set.Tasks) > 1 && ConcernsOneKey(err)
	for _, t := range set.Tasks {
		if !repeat || t.step == Answer {
			t.next = x.Written(t, err)
		}
	}
	set.Tasks = open
	if repeat {
		return set.scatter()
	}
	return set.part()
}

// ConcernsOneKey reports whether parts of a rejected write could succeed.
func ConcernsOneKey(err error) bool {
	var outside *region.KeyNotInRegionError
	var large *region.RaftEntryTooLargeError
	return errors.As(err, &outside) || errors.As(err, &large)
}

// scatter moves each task to a task set of its own, which continues with the task's step.
func (set *TaskSet) scatter() (p Parted) {
	for _, t := range set.Tasks {
		alone := Alone(t)
		alone.step = t.step
		p.Alone = append(p.Alone, alone)
	}
	set.step, set.Tasks = Answer, nil
	return p
}

// open returns the tasks whose callers have not given up.
func (set *TaskSet) open() []*Task {
	over := func(t *Task) bool { return t.step == Answer }
	if !slices.ContainsFunc(set.Tasks, over) {
		return set.Tasks
	}
	return slices.DeleteFunc(slices.Clone(set.Tasks), over)
}

// GiveUpSet answers the tasks of a task set because their caller no longer waits; cause is the reason. The
// shell must still report the end of a step Read or Write.
func (x *Executor) GiveUpSet(set *TaskSet, cause error) (answered []*Task) {
	for _, t := range set.Tasks {
		if t.step != Answer {
			x.GiveUp(t, cause)
			answered = append(answered, t)
		}
	}
	if set.step == Wait {
		set.step, set.Tasks = Answer, nil
	}
	return answered
}

// AbandonSet ends a task set for which the shell has no goroutine any more. The shell has not begun the
// task set's step, so a write is rejected, and releases its latches.
func (x *Executor) AbandonSet(set *TaskSet) {
	x.GiveUpSet(set, context.Canceled)
	if set.step == Write {
		x.SetWritten(set, context.Canceled)
	}
}

// part separates the tasks that have ended, and those whose next step differs from that of the others.
//
// T33: part uses the step that the executor has returned for each task, and not the task's present state. A
// later task of the same event may already have woken a waiter, or taken it into a batch. That waiter must
// still leave with the step Wait, or its call of Wake would be left over for some later wait.
func (set *TaskSet) part() (p Parted) {
	if len(set.Tasks) == 1 {
		return set.Continue(set.Tasks[0].next)
	}
	set.step = Answer
	for _, t := range set.Tasks {
		if t.next == Write || t.next == Read && !t.takesLong() && set.step != Write {
			set.step = t.next
		}
	}
	stays := func(t *Task) bool { return t.next == set.step && t.next != Answer && !t.takesLong() }
	if !slices.ContainsFunc(set.Tasks, func(t *Task) bool { return !stays(t) }) {
		return p
	}
	stay := make([]*Task, 0, len(set.Tasks))
	for _, t := range set.Tasks {
		switch {
		case stays(t):
			stay = append(stay, t)
		case t.next == Answer:
			p.Answered = append(p.Answered, t)
		default:
			alone := Alone(t)
			alone.step = t.next
			p.Alone = append(p.Alone, alone)
		}
	}
	set.Tasks = stay
	return p
}
