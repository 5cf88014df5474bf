package request

import (
	"context"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

// A Sequence has the runs of a message whose commands one goroutine executes, one after the other. Its shell
// calls Execute and Advance until it is Done.
//
// A command that waits for the disk must not delay the others. So the shell may call Leave while a command
// runs. That command stays with its goroutine, and another goroutine takes over the sequence.
type Sequence struct {
	shell MessageShell
	// runs are at the step Read, those with latches first. snaps are their snapshots, which hold keeps open.
	runs  []*Run
	snaps []storage.Snapshot
	hold  storage.Hold
	// executed is the number of runs whose commands are all executed, and size that of the executed commands'
	// answers.
	executed, size int
}

// Watch observes the execution of each command.
type Watch interface {
	Begin(owner keyspace.Space)
	// End reports whether the shell has called Sequence.Leave since Begin.
	End() (left bool)
}

// Done reports whether all runs have left the sequence.
func (s *Sequence) Done() bool { return len(s.runs) == 0 }

// First returns the first run of a sequence that is not done.
func (s *Sequence) First() *Run { return s.runs[0] }

// Execute executes the commands of the runs with latches, or else those of the readers until their answers
// are large. now is a time after the sequence has begun. It returns false if a command has left: then the
// caller must not touch the sequence any more.
func (s *Sequence) Execute(ctx context.Context, now time.Time, w Watch) (kept bool) {
	latched, shared := s.First().Latched(), new(sharedSnapshot)
	defer func() { _ = shared.end() }()
	full := func() bool { return !latched && s.size >= answersSize }
	for ; s.executed < len(s.runs) && s.runs[s.executed].Latched() == latched && !full(); s.executed++ {
		r := s.runs[s.executed]
		_ = shared.end()
		shared.Snapshot = s.snaps[s.executed]
		r.Shell.BeginRead()
		for ; r.executed < len(r.Tasks) && !full(); r.executed++ {
			t, scans := r.Tasks[r.executed], r.ShortScans()
			w.Begin(t.space())
			size := t.executeShared(ctx, shared, nil, now, scans)
			if w.End() {
				return false
			}
			s.size += size
		}
		r.Shell.EndRead()
		if r.executed < len(r.Tasks) {
			break
		}
	}
	return true
}

// Leave separates the command that Execute is running from the sequence. When Execute has returned, its
// goroutine must call finish, which continues that command alone.
func (s *Sequence) Leave() (finish func()) {
	s.hold.Add()
	r := s.runs[s.executed]
	if len(r.Tasks) == 1 {
		s.remove(s.executed, s.executed+1)
	} else {
		alone := Alone(r.Tasks[r.executed])
		alone.step = Read
		r.Tasks = slices.Delete(r.Tasks, r.executed, r.executed+1)
		r = r.Shell.Fork(alone)
	}
	r.executed = 1
	return func() {
		s.hold.Done()
		r.Shell.EndRead()
		r.Executed()
		r.continueElsewhere()
	}
}

// Advance continues the commands that have been executed. It submits their writes together, so that these
// share a sync.
func (s *Sequence) Advance() {
	var writers []*Run
	for _, r := range s.runs[:s.executed] {
		r.Executed()
		if r.advanceToWrite() {
			writers = append(writers, r)
		}
	}
	if s.executed < len(s.runs) && s.runs[s.executed].executed > 0 {
		s.runs[s.executed].Executed() // its other tasks stay
	}
	s.remove(0, s.executed)
	s.executed, s.size = 0, 0
	if len(writers) > 0 {
		s.write(writers)
	}
}

func (s *Sequence) write(runs []*Run) {
	s.shell.WriteTogether(len(runs), func() {
		for _, r := range runs {
			r.write()
		}
	})
}

// Scatter ends a sequence whose shell cannot execute it. Each run continues alone.
func (s *Sequence) Scatter() {
	s.Advance()
	for _, r := range s.runs {
		r.continueElsewhere()
	}
	s.remove(0, len(s.runs))
}

// remove removes some runs. After the last one, the sequence needs its snapshots no longer.
func (s *Sequence) remove(from, to int) {
	s.runs, s.snaps = slices.Delete(s.runs, from, to), slices.Delete(s.snaps, from, to)
	if from < to && s.Done() {
		s.hold.Done()
	}
}
