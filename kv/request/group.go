package request

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/region"
)

// Clients send many requests in one message. For a short request, a snapshot, a raft entry and a goroutine of
// its own would cost more than the request itself. So the requests of a message are divided into groups, each
// for one region and one time limit, and a group goes through the Executor like a single task. Its tasks
// still have their own latches and their own answers: a task that must wait leaves the group and does not
// delay the others.

// Group is one or more tasks that share their snapshots and their writes. Several tasks share a group only if
// all of them are short, or all are short scans (short_scans.go); a single task can have any command. The
// shell performs Step, and reports each event to the Executor, whose methods return the tasks that have ended
// and those that have left the group.
type Group struct {
	Target      storage.Target
	MaxDuration time.Duration
	// Tasks are those that are still in the group, in the order of arrival.
	Tasks []*Task

	short bool   // all tasks are short
	rows  uint32 // that its short scans request; 0 for other tasks
	step  Step
	// executed is the number of tasks that Execute has run since the last event.
	executed int
}

// Parted has the tasks that an event has separated from their group.
type Parted struct {
	// Answered are the tasks whose responses must be sent.
	Answered []*Task
	// Alone are groups of one task that must wait or may take long. They continue with their own Step.
	Alone []*Group
}

// Groups divides the tasks of one message. Its zero value is ready.
type Groups struct {
	// All has the groups in the order of their first tasks.
	All []*Group
}

// maxShort is the largest encoded size of a request that may share its group. A larger one would delay the
// others.
const maxShort = 8 << 10

// Add adds a task to the group that it can share, or to a group of its own. size is the encoded size of the
// request.
func (gs *Groups) Add(t *Task, size int) {
	if t.needs.FewRows && size <= maxShort {
		gs.addScan(t)
		return
	}
	alone := Alone(t)
	if alone.short = t.needs.Short && size <= maxShort && t.ForLeader() == nil; alone.short {
		for _, g := range gs.All {
			if g.shares(t) {
				g.Tasks = append(g.Tasks, t)
				return
			}
		}
	}
	gs.All = append(gs.All, alone)
}

// Alone returns the group of a single task.
func Alone(t *Task) *Group {
	return &Group{Target: t.Target, MaxDuration: t.MaxDuration, Tasks: []*Task{t}}
}

// shares reports whether a short task can join the group. Tasks with latches and tasks without are in
// different groups: a slow read must not delay the release of a latch. Blind writes need no snapshot, so they
// do not wait for one either.
func (g *Group) shares(t *Task) bool {
	return g.short && g.Latched() == t.Latched() && g.Tasks[0].Blind() == t.Blind() && g.MaxDuration == t.MaxDuration &&
		sameTarget(g.Target, t.Target)
}

func sameTarget(a, b storage.Target) bool {
	epochs := a.Epoch.GetVersion() == b.Epoch.GetVersion() && a.Epoch.GetConfVer() == b.Epoch.GetConfVer()
	a.Epoch, b.Epoch = nil, nil
	return epochs && a == b
}

// Step returns what the shell must do next for the tasks in the group. Only a group of one task waits.
func (g *Group) Step() Step { return g.step }

// Continue sets the step with which a group of one task was woken.
func (g *Group) Continue(step Step) (p Parted) {
	if g.step = step; step == Answer {
		p.Answered, g.Tasks = g.Tasks, nil
	}
	return p
}

// Latched reports whether the tasks use latches.
func (g *Group) Latched() bool { return len(g.Tasks) > 0 && g.Tasks[0].Latched() }

// TakesLong reports whether the next step may take much longer than that of a short command. The shell
// must not call it while the step is Wait: another goroutine may be waking the task, which changes it.
func (g *Group) TakesLong() bool { return !g.short || len(g.Tasks) == 1 && g.Tasks[0].takesLong() }

// TakesTurns reports whether the group shares time slices with other long reads (Turns). Such a group has one
// task, or short scans.
func (g *Group) TakesTurns() bool {
	return len(g.Tasks) > 0 && !g.Latched() && !g.Tasks[0].needs.Short && !g.Tasks[0].needs.Point
}

// StartGroup begins the tasks of a group.
func (x *Executor) StartGroup(g *Group) Parted {
	for _, t := range g.Tasks {
		t.next = x.Start(t)
	}
	return g.part()
}

// answersSize is the size of readers' answers after which Execute returns, so that they are sent before more
// is read.
const answersSize = 1 << 20

// Execute carries out the group's commands on a snapshot that was taken after the step Read, like
// Task.Execute. It returns false if large answers must be sent first: then the shell calls GroupExecuted, and
// Execute again with the same snapshot. After the last command it closes the snapshot.
func (g *Group) Execute(ctx context.Context, snap storage.Snapshot, err error, now time.Time) (all bool) {
	if len(g.Tasks) == 1 && g.executed == 0 {
		g.executed = 1
		g.Tasks[0].Execute(ctx, snap, err, now)
		return true
	}
	g.executeShared(ctx, snap, err, now)
	all = g.executed == len(g.Tasks)
	if all && err == nil {
		_ = snap.Close() // an error does not invalidate what was read
	}
	return all
}

// executeShared executes the next commands with a shared iterator, and returns the size of their answers.
func (g *Group) executeShared(ctx context.Context, snap storage.Snapshot, err error, now time.Time) (size int) {
	limit, shared := math.MaxInt, &sharedSnapshot{Snapshot: snap}
	if !g.Latched() {
		limit = answersSize
	}
	for ; g.executed < len(g.Tasks) && size < limit; g.executed++ {
		t := g.Tasks[g.executed]
		if g.ShortScans() {
			t.executeShort(ctx, shared, err, now)
		} else {
			t.Execute(ctx, shared, err, now)
		}
		if t.Result.Response != nil {
			size += t.Result.Response.Size()
		}
	}
	if failed := shared.end(); failed != nil {
		for _, t := range g.Tasks[:g.executed] {
			t.Execute(ctx, nil, failed, now)
		}
	}
	return size
}

// GroupExecuted continues the tasks that Execute has run.
func (x *Executor) GroupExecuted(g *Group) Parted {
	open := g.open()
	for _, t := range g.Tasks[:g.executed] {
		t.next = x.Executed(t)
	}
	g.executed, g.Tasks = 0, open
	return g.part()
}

// Cut keeps the first tasks whose writes fit together into one raft entry of a size, and returns a group of
// the others, or nil.
func (g *Group) Cut(size int) *Group {
	for i, t := range g.Tasks {
		if size -= SizeOf(t.Result.Writes); size < 0 && i > 0 {
			rest := *g
			g.Tasks, rest.Tasks = g.Tasks[:i:i], g.Tasks[i:]
			return &rest
		}
	}
	return nil
}

// Writes returns the group's writes for the step Write, and the term in which they must be proposed.
func (g *Group) Writes() (writes []storage.Modify, term uint64) {
	writes = slices.Clip(g.Tasks[0].Result.Writes)
	for _, t := range g.Tasks[1:] {
		writes = append(writes, t.Result.Writes...)
	}
	return writes, g.Tasks[0].Term
}

// GroupWritten continues the tasks after their common write has ended. A task whose caller has given up is
// not among the answered ones. If a single key may have caused a rejection, the writes of each task are
// proposed again separately, so that one invalid request does not make the others fail.
func (x *Executor) GroupWritten(g *Group, err error) Parted {
	open, repeat := g.open(), len(g.Tasks) > 1 && ConcernsOneKey(err)
	for _, t := range g.Tasks {
		if !repeat || t.step == Answer {
			t.next = x.Written(t, err)
		}
	}
	g.Tasks = open
	if repeat {
		return g.scatter()
	}
	return g.part()
}

// ConcernsOneKey reports whether parts of a rejected write could succeed.
func ConcernsOneKey(err error) bool {
	var outside *region.KeyNotInRegionError
	var large *region.RaftEntryTooLargeError
	return errors.As(err, &outside) || errors.As(err, &large)
}

// scatter moves each task to a group of its own, which continues with the task's step.
func (g *Group) scatter() (p Parted) {
	for _, t := range g.Tasks {
		alone := Alone(t)
		alone.step = t.step
		p.Alone = append(p.Alone, alone)
	}
	g.step, g.Tasks = Answer, nil
	return p
}

// open returns the tasks whose callers have not given up.
func (g *Group) open() []*Task {
	over := func(t *Task) bool { return t.step == Answer }
	if !slices.ContainsFunc(g.Tasks, over) {
		return g.Tasks
	}
	return slices.DeleteFunc(slices.Clone(g.Tasks), over)
}

// GiveUpGroup answers the tasks of a group because their caller no longer waits; cause is the reason. The
// shell must still report the end of a step Read or Write.
func (x *Executor) GiveUpGroup(g *Group, cause error) (answered []*Task) {
	for _, t := range g.Tasks {
		if t.step != Answer {
			x.GiveUp(t, cause)
			answered = append(answered, t)
		}
	}
	if g.step == Wait {
		g.step, g.Tasks = Answer, nil
	}
	return answered
}

// AbandonGroup ends a group for which the shell has no goroutine any more. The shell has not begun the
// group's step, so a write is rejected, and releases its latches.
func (x *Executor) AbandonGroup(g *Group) {
	x.GiveUpGroup(g, context.Canceled)
	if g.step == Write {
		x.GroupWritten(g, context.Canceled)
	}
}

// part separates the tasks that have ended, and those whose next step differs from that of the others.
//
// T33: part uses the step that the executor has returned for each task, and not the task's present state. A
// later task of the same event may already have woken a waiter, or taken it into a batch. That waiter must
// still leave with the step Wait, or its call of Wake would be left over for some later wait.
func (g *Group) part() (p Parted) {
	if len(g.Tasks) == 1 {
		return g.Continue(g.Tasks[0].next)
	}
	g.step = Answer
	for _, t := range g.Tasks {
		if t.next == Write || t.next == Read && !t.takesLong() && g.step != Write {
			g.step = t.next
		}
	}
	stays := func(t *Task) bool { return t.next == g.step && t.next != Answer && !t.takesLong() }
	if !slices.ContainsFunc(g.Tasks, func(t *Task) bool { return !stays(t) }) {
		return p
	}
	stay := make([]*Task, 0, len(g.Tasks))
	for _, t := range g.Tasks {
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
	g.Tasks = stay
	return p
}
