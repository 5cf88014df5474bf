package machine

import (
	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/proto/region"
)

// Outcome is what is known about a command.
type Outcome uint8

// The outcomes.
const (
	// Applied: the command has taken effect, once.
	Applied Outcome = iota
	// Rejected: the command has no effect, and never will.
	Rejected
	// Undetermined: the command may have taken effect, or may still do so.
	Undetermined
)

// Answer is how a command ended: with a Result if it was applied, otherwise with Err.
type Answer struct {
	Outcome Outcome
	Result
	Err error
}

// AnswerOf returns the answer to a write without a position, from that of the raftstore.
func AnswerOf(err error) Answer {
	switch {
	case err == nil:
		return Answer{}
	case errors.Cause(err) == region.ErrUndetermined:
		return Answer{Outcome: Undetermined, Err: err}
	}
	return Answer{Outcome: Rejected, Err: err}
}

// Calls are the commands that this host has proposed as the group's leader, and whose outcome is not known.
// The raftstore reports only rejections. All other outcomes come from the Applier:
//
//   - A command that was applied has its result.
//   - A command that was not applied up to a later position, or a later term, was replaced by another
//     leader's entries. It is rejected.
//   - A command that a received snapshot may contain is undetermined.
type Calls struct {
	last Position
	// waiting are in the order of their positions.
	waiting []call
}

type call struct {
	at Position
	n  int
	// done is called for each of the n commands.
	done func(i int, a Answer)
}

func (c *call) end(a Answer) {
	for i := range c.n {
		c.done(i, a)
	}
}

// Add returns the position of n new commands, which are proposed together. The caller must propose the
// positions in their order, each for the term in which this host leads. done is called exactly once for each
// command, by a method of Calls.
func (c *Calls) Add(term uint64, n int, done func(i int, a Answer)) Position {
	c.last = Position{max(term, c.last.Term), c.last.Number + 1}
	c.waiting = append(c.waiting, call{c.last, n, done})
	return c.last
}

// Proposed receives the raftstore's answer to a proposal.
func (c *Calls) Proposed(at Position, err error) {
	if err == nil || errors.Cause(err) == region.ErrUndetermined {
		return // the Applier learns whether the commands were applied
	}
	for i := range c.waiting {
		if c.waiting[i].at == at {
			refused := c.waiting[i]
			c.waiting = append(c.waiting[:i], c.waiting[i+1:]...)
			refused.end(Answer{Outcome: Rejected, Err: err})
			return
		}
	}
}

// Advanced receives the progress of the Applier.
func (c *Calls) Advanced(p *Progress) {
	results := p.Results
	for len(c.waiting) > 0 {
		first := &c.waiting[0]
		for len(results) > 0 && results[0].At.Before(first.at) {
			results = results[1:]
		}
		switch {
		case !p.Restored.Before(first.at):
			first.end(Answer{Outcome: Undetermined, Err: region.ErrUndetermined})
		case len(results) > 0 && results[0].At == first.at:
			if len(results) < first.n {
				return // the state machine has failed in between
			}
			for i := range first.n {
				first.done(i, Answer{Result: results[i]})
			}
			results = results[first.n:]
		case len(results) > 0 || first.at.Term < p.Term:
			first.end(Answer{Outcome: Rejected, Err: &region.StaleCommandError{}})
		default:
			return
		}
		c.waiting = c.waiting[1:]
	}
	c.waiting = nil // frees the array
}

// Abandon ends all calls, whose outcome will not be known here.
func (c *Calls) Abandon(err error) {
	for i := range c.waiting {
		c.waiting[i].end(Answer{Outcome: Undetermined, Err: err})
	}
	c.waiting = nil
}
