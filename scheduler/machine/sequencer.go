package machine

import "time"

// Sequencer orders the requests to a machine whose changes must be durable before they take effect. It
// decides which request calls the machine, which one waits, what is written next, and when a result may be
// sent. It accesses neither the machine nor the durable data. Its caller does for each Request what Next
// returns:
//
//	Write   make Request.Save durable, set Request.Failed if this fails, and call Next again
//	Wait    call Await, and call Next again when the function given to it is called
//	Answer  answer with Request.Result
//
// At most one request writes at a time, and the others follow in the order in which they began to wait. A
// Report or an Allocation that has nothing to save is answered at once, and waits for no write.
//
// Term and Timestamps have a Sequencer each, so that requests for timestamps wait for nothing else. Calls of
// a Sequencer are serialized with those of its machine.
type Sequencer struct {
	// writing is true while a request has the permit to write.
	writing bool
	waiting []func()
}

// Proposal is a call into a machine. It returns what must be durable before its result is valid. An error may
// come with a Save as well: it is the result once the Save is durable.
type Proposal func(Now) (*Save, error)

// Kind determines when a request calls the machine.
type Kind uint8

const (
	// Change calls the machine once it has the permit to write, so that it finds all earlier changes durable.
	// It is answered when its own Save is durable.
	Change Kind = iota
	// Report is a change that rarely has anything to save. It calls the machine at once, and again with the
	// permit if there is something to save.
	Report
	// Allocation calls the machine at once, and again after each Save, until nothing must be saved first.
	Allocation
)

// Request is the state of one request in a Sequencer.
type Request struct {
	Kind Kind
	// Save is what to write in the step Write, and Failed the reason why it may not be durable.
	Save   *Save
	Failed error
	// entered is true once the request has the permit, or waits for it.
	entered bool
	// refused is the error that came with Save.
	refused error
	err     error
}

// Step is the caller's next action for a request.
type Step uint8

// The steps of a request.
const (
	Answer Step = iota
	Write
	Wait
)

// Next returns the next step of a request. The caller passes the same proposal each time. If the machine
// panics, the request releases its permit, because a server may continue after the panic of one request.
func (s *Sequencer) Next(r *Request, ask Proposal, at Now) Step {
	panics := true
	defer func() {
		if panics {
			s.end(r)
		}
	}()
	step := s.next(r, ask, at)
	panics = false
	return step
}

func (s *Sequencer) next(r *Request, ask Proposal, at Now) Step {
	if save := r.Save; save != nil {
		r.Save, r.err = nil, r.Failed
		if r.err == nil {
			save.Done(at.Now)
			r.err = r.refused
		}
		if r.err != nil || r.Kind != Allocation {
			return s.end(r)
		}
	}
	if r.Kind == Change && !s.enter(r) {
		return Wait
	}
	save, err := ask(at)
	switch {
	case save == nil:
		r.err = err
		return s.end(r)
	case !s.enter(r):
		return Wait
	}
	r.Save, r.refused = save, err
	return Write
}

// enter reports whether a request has the permit to write. If not, the request must wait for it.
func (s *Sequencer) enter(r *Request) bool {
	if r.entered {
		return true
	}
	r.entered = true
	free := !s.writing
	s.writing = true
	return free
}

// Await registers the function to call when the permit reaches a request whose step was Wait.
func (s *Sequencer) Await(wake func()) { s.waiting = append(s.waiting, wake) }

// end passes a request's permit to the request that has waited longest.
func (s *Sequencer) end(r *Request) Step {
	switch {
	case !r.entered:
	case len(s.waiting) == 0:
		s.writing = false
	default:
		next := s.waiting[0]
		s.waiting = s.waiting[1:]
		next()
	}
	return Answer
}

// Result returns the error of an answered request. An allocation is valid only if the lease ends after now,
// which was read after it. Otherwise the next leader may already have allocated greater values, and the
// allocated ones are dropped. The caller may wait for a renewal between reading now and reading leaseEnd.
func (r *Request) Result(now, leaseEnd time.Time) error {
	if r.err == nil && r.Kind == Allocation && !now.Before(leaseEnd) {
		return ErrNotLeader
	}
	return r.err
}
