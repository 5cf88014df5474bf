package sim

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/sim/world"
)

// Half of the answers of one kind arrive late, while all other events keep their speed. So later requests
// overtake an answer, and its receiver handles it in a state that the request has not foreseen.
//
// Bad weather seldom has this effect. It slows the requests that would overtake the answer too, and it never
// delays an answer within a store.

// These are the kinds of answers.
const (
	// The scheduler's answers to stores are a kind of their own, because only a client that is in time can
	// overtake them.
	schedulerToStores, schedulerToClients = "scheduler-to-stores", "scheduler-to-clients"
	storeAnswers                          = "store"
	// diskReads are the reads of a command in its snapshot. The nemesis stall delays the disk's writes.
	diskReads = "read"
	// writeOutcomes are raft's answers to the executor.
	writeOutcomes = "write"
)

// lateAnswers has the longest delay of each kind of answer.
type lateAnswers struct {
	rng     *rand.Rand
	longest map[string]time.Duration
}

func answerNemeses() []nemesis {
	return []nemesis{{name: "answers", every: 5 * time.Second, draw: drawAnswers, do: doAnswers}}
}

func drawAnswers(d *draft) Step {
	s := Step{
		How:    pick(d.rng, schedulerToStores, schedulerToClients, storeAnswers, diskReads, writeOutcomes),
		Amount: d.errorUpTo(2 * time.Second).Seconds(), For: d.between(5*time.Second, 30*time.Second),
	}
	if d.cfg.Crowded && world.Chance(d.rng, 0.7) { // late answers of the other kinds would disperse the crowd
		s.How, s.Amount = schedulerToStores, d.between(20*time.Millisecond, 500*time.Millisecond).Seconds()
	}
	return s
}

func doAnswers(c *Cluster, s Step) (func(), bool) {
	c.answers.longest[s.How] = time.Duration(s.Amount * float64(time.Second))
	return func() { delete(c.answers.longest, s.How) }, true
}

// delay draws the delay of an answer, which is 0 for an answer in time.
func (a *lateAnswers) delay(kind string) time.Duration {
	if a.longest[kind] == 0 || world.Chance(a.rng, 0.5) {
		return 0
	}
	return world.Between(a.rng, 0, a.longest[kind])
}

// after calls deliver at once if the delay is 0, and otherwise in a later step of the store.
func (f *front) after(delay time.Duration, deliver func()) {
	if delay == 0 {
		deliver()
		return
	}
	f.s.p.After(delay, func() { deliver(); f.s.pump() })
}

// kindOfAnswer returns the kind of a server's answers to a caller.
func (c *Cluster) kindOfAnswer(server, caller *world.Process) string {
	switch {
	case !slices.ContainsFunc(c.sched.members, func(s *scheduler) bool { return s.p == server }):
		return storeAnswers
	case slices.ContainsFunc(c.stores, func(s *store) bool { return s.p == caller }):
		return schedulerToStores
	}
	return schedulerToClients
}
