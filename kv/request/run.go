package request

import "github.com/shoal-kv/shoal/kv/storage"

// A Run takes a task set through its steps, and blocks only inside its Shell. When a step must wait, the run
// asks its Shell, which calls the run again once the wait is over. A server's shell waits on goroutines, and
// the simulator's shell in events. So both decide in the same code what happens at a time limit, after a late
// outcome, and when a task leaves its task set.
//
// A run has one owner at a time. A call of Shell.Go, Wait, Announce or Write passes it on, and so does a
// Snapshot that is not ready. The caller must not touch the run afterwards.
type Run struct {
	*TaskSet
	Shell Shell
	// MaxWrite is the size in bytes up to which the writes of several tasks share a raft entry.
	MaxWrite int
	// Detached is set once the run has left the goroutine that receives its client's messages, and so may take
	// long.
	Detached bool
}

// Shell has the goroutines, the clock, the storage and the client of one Run.
type Shell interface {
	// Lock returns the executor, which is the caller's alone until Unlock.
	Lock() *Executor
	Unlock()
	// Go calls next later, where it delays no other run. It returns false instead if the client has gone.
	Go(next func()) bool
	// Fork returns a run with the same client and time limit for tasks that have left the task set.
	Fork(set *TaskSet) *Run

	// Announce sends Task.ForLeader to the region's leader, and then calls Run.Start. The run is detached.
	Announce()
	// Wait calls Run.Woken after Task.Wake, or else Run.GiveUp at the time limit.
	Wait()
	// TakeWake returns the step of a Task.Wake that the run has not received yet. The caller holds the lock.
	TakeWake() (step Step, woken bool)
	// Snapshot returns a snapshot of the task set's target if one is ready; a detached run may wait for it.
	// Otherwise the shell calls Run.GotSnapshot, at the time limit at the latest.
	Snapshot() (snap storage.Snapshot, ready bool, err error)
	// Read calls TaskSet.Execute and then Run.Executed, until all commands are executed. It may wait for a
	// client that reads slowly, unless the run holds latches. Only a detached run may wait for anything else.
	Read(snap storage.Snapshot, err error)
	// BeginRead and EndRead enclose the execution of commands in a Sequence, in place of Read.
	BeginRead()
	EndRead()
	// Write submits TaskSet.Writes. It calls End with the outcome, and Expire if the time limit comes first.
	Write(p *Proposal)
	// Answer sends the responses of tasks that have ended. It does not block.
	Answer(tasks []*Task)
}

// Begin performs a run that takes long, or that has a goroutine of its own.
func (r *Run) Begin() {
	r.Detached = true
	if r.Tasks[0].ForLeader() != nil {
		r.Shell.Announce()
	} else {
		r.Start()
	}
}

// Start continues Begin after Shell.Announce.
func (r *Run) Start() {
	r.Target = r.Tasks[0].Target // the leader's answer decides which replicas may serve the task
	r.event((*Executor).StartSet)
	r.advance()
}

// advance performs steps until the tasks have ended, or the shell has the run.
func (r *Run) advance() {
	if r.advanceToWrite() {
		r.write()
	}
}

// advanceToWrite is advance without the write. If it returns true, the caller must call write.
func (r *Run) advanceToWrite() bool {
	for r.step != Answer {
		switch {
		case r.step == Wait || !r.Detached && r.TakesLong():
			r.continueElsewhere()
			return false
		case r.step == Write:
			return true
		}
		snap, ready, err := r.Shell.Snapshot()
		if !ready {
			return false
		}
		r.Shell.Read(snap, err)
	}
	return false
}

// continueElsewhere lets the shell continue the run, unless the tasks have ended.
func (r *Run) continueElsewhere() {
	switch r.step {
	case Answer:
	case Wait:
		r.Shell.Wait()
	default:
		r.Detach(r.advance)
	}
}

// Detach is Shell.Go for a run that has begun. If the client has gone, it ends the tasks without an answer,
// so that they hold no latches, and returns false.
func (r *Run) Detach(next func()) bool {
	r.Detached = true
	if r.Shell.Go(next) {
		return true
	}
	x := r.Shell.Lock()
	defer r.Shell.Unlock()
	if r.step == Wait {
		if step, woken := r.Shell.TakeWake(); woken {
			r.Continue(step)
		}
	}
	x.AbandonSet(r.TaskSet)
	return false
}

// Woken continues a run whose only task has waited.
func (r *Run) Woken(step Step) {
	r.event(func(_ *Executor, set *TaskSet) Parted { return set.Continue(step) })
	r.advance()
}

// GiveUp ends a wait at the time limit. A task that was woken at that moment continues instead, because it
// may hold latches or have an answer.
func (r *Run) GiveUp(cause error) {
	r.event(func(x *Executor, set *TaskSet) Parted {
		if step, woken := r.Shell.TakeWake(); woken {
			return set.Continue(step)
		}
		return Parted{Answered: x.GiveUpSet(set, cause)}
	})
	r.advance()
}

// GotSnapshot continues a run whose snapshot was not ready. After an error the tasks fail with it.
func (r *Run) GotSnapshot(snap storage.Snapshot, err error) {
	r.Shell.Read(snap, err)
	r.advance()
}

// Executed reports that TaskSet.Execute has returned.
func (r *Run) Executed() { r.event((*Executor).SetExecuted) }

// event reports an event to the executor. It sends the answers that are ready, and continues the tasks that
// have left the task set.
func (r *Run) event(event func(*Executor, *TaskSet) Parted) {
	p := event(r.Shell.Lock(), r.TaskSet)
	r.Shell.Unlock()
	if len(p.Answered) > 0 {
		r.Shell.Answer(p.Answered)
	}
	for _, set := range p.Alone {
		r.Shell.Fork(set).continueElsewhere()
	}
}

// write submits the task set's writes, in several entries if they are too large for one.
func (r *Run) write() {
	if rest := r.Cut(r.MaxWrite); rest != nil {
		defer r.Shell.Fork(rest).write()
	}
	r.Shell.Write(&Proposal{run: r})
}

// A Proposal is a run's write from its submission to its outcome. Expire and End may run at the same time.
type Proposal struct {
	run *Run
	// The executor's lock guards these. late are the tasks that Expire has answered.
	ended bool
	late  []*Task
}

// Expire returns the tasks that must be answered now, because the time limit is over. Their outcome is
// undetermined, and they keep their latches until End.
func (p *Proposal) Expire(cause error) (late []*Task) {
	x := p.run.Shell.Lock()
	defer p.run.Shell.Unlock()
	if p.ended {
		return nil
	}
	p.late = x.GiveUpSet(p.run.TaskSet, cause)
	return p.late
}

// End continues the run after the outcome of its write, and returns the tasks that Expire has returned. It
// calls no storage, so the storage's callback may call it.
func (p *Proposal) End(err error) (late []*Task) {
	p.run.event(func(x *Executor, set *TaskSet) Parted {
		p.ended, late = true, p.late
		return x.SetWritten(set, err)
	})
	p.run.continueElsewhere()
	return late
}
