package replicatest

import (
	"bytes"
	"cmp"
	"math/rand/v2"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/replica"
	"github.com/shoal-kv/shoal/replica/internal/machine"
	"github.com/shoal-kv/shoal/sim/world"
)

// client applies commands and reads, one call after the other.
type client struct {
	c    *cluster
	p    *world.Program
	rand *rand.Rand
	// id is the number under which the client is registered, and seq that of its last repeatable command.
	id, seq uint64
}

// read is what a Query has returned after a number of commands.
type read struct {
	host   string
	index  uint64
	at     machine.Position
	seed   uint64
	result any
}

const (
	think = 50 * time.Millisecond
	// callTime is the time after which a client gives up.
	callTime = 5 * time.Second
)

func (cl *client) work() {
	for !cl.c.over {
		cl.pause(world.Between(cl.rand, 0, 2*think))
		if cl.c.opening {
			continue
		}
		if cl.id == 0 {
			cl.register()
		}
		if cl.c.test.Query != nil && cl.rand.IntN(3) == 0 {
			cl.read(replica.Consistency(cl.rand.IntN(3)))
		} else {
			cl.apply()
		}
	}
}

func (cl *client) pause(d time.Duration) { cl.p.Await(func(end func()) { cl.c.w.After(d, end) }) }

// register registers the client, if this succeeds at once.
func (cl *client) register() {
	id := cl.rand.Uint64()
	register := machine.Command{Kind: machine.Register, Numbers: [3]uint64{id, 1000}}
	_, answer, ended := cl.propose(cl.anyHost(), &register, cl.c.w.Now()+world.Time(callTime))
	if ended && answer.Outcome == machine.Applied {
		cl.id = id
	}
}

func (cl *client) anyHost() *host { return cl.c.hosts[cl.rand.IntN(len(cl.c.hosts))] }

// apply applies a command, and sends it again after each rejection. A registered client also sends some
// commands again when it does not know whether they were applied.
func (cl *client) apply() {
	c, command := cl.c, machine.Command{Data: cl.c.test.Command(cl.rand)}
	repeats := cl.id != 0 && cl.rand.IntN(2) == 0
	if repeats {
		cl.seq++
		command.Kind, command.Numbers = machine.Once, [3]uint64{cl.id, cl.seq}
	}
	before, end := c.acknowledged, c.w.Now()+world.Time(callTime)
	var rejected, tried []machine.Position
	for c.w.Now() < end {
		at, answer, ended := cl.propose(cl.anyHost(), &command, end)
		if at != (machine.Position{}) {
			tried = append(tried, at)
		}
		if ended && answer.Outcome == machine.Applied {
			cl.judge(command.Data, before, &answer)
			if repeats && cl.rand.IntN(4) == 0 { // as if the answer was lost
				tried = append(tried, cl.again(&command, &answer))
			}
			break
		}
		if ended && answer.Outcome == machine.Rejected && at != (machine.Position{}) {
			rejected = append(rejected, at)
		}
		if !repeats && (!ended || answer.Outcome == machine.Undetermined) {
			break
		}
		cl.pause(20 * time.Millisecond)
	}
	c.rejected, c.tried = append(c.rejected, rejected...), append(c.tried, tried)
}

// again sends an acknowledged command once more, and returns the position. The answer must be the first one.
func (cl *client) again(command *machine.Command, first *machine.Answer) machine.Position {
	at, answer, ended := cl.propose(cl.anyHost(), command, cl.c.w.Now()+world.Time(callTime))
	if ended && answer.Outcome == machine.Applied &&
		(!answer.Repeated || answer.Index != first.Index || !bytes.Equal(answer.Data, first.Data)) {
		cl.c.fail("A client sent command %d again, and got another answer: number %d, %.60q", first.Index, answer.Index, answer.Data)
	}
	return at
}

// judge checks the answer to a command.
func (cl *client) judge(command []byte, before uint64, answer *machine.Answer) {
	c, index := cl.c, answer.Index
	switch {
	case answer.Expired:
		c.fail("A registered client received the answer that it has expired")
		return
	case index == 0 || index > uint64(len(c.history)) || !bytes.Equal(c.history[index-1].Command, command):
		c.fail("The answer to command %.60q has the number %d of another command", command, index)
	case index <= before:
		c.fail("%s was applied before one that was acknowledged earlier, %d", &c.history[index-1], before)
	case c.answered[index]:
		c.fail("%s was acknowledged to two clients", &c.history[index-1])
	case !bytes.Equal(answer.Data, c.history[index-1].result):
		c.fail("A client got the result %.60q for %s, and not %.60q", answer.Data, &c.history[index-1], c.history[index-1].result)
	}
	c.answered[index] = true
	c.acknowledged = max(c.acknowledged, index)
}

// propose gives a command to a host. It returns no position if the host does not lead.
func (cl *client) propose(h *host, command *machine.Command, end world.Time) (at machine.Position,
	answer machine.Answer, ended bool,
) {
	answer.Outcome = machine.Rejected
	if !h.runs() || h.applier.Partial() {
		return at, answer, true
	}
	v, err := machine.Leads(h.store, group)
	if err != nil {
		return at, answer, true
	}
	cl.p.Await(func(done func()) {
		finish := func(_ int, a machine.Answer) {
			answer, ended = a, true
			cl.c.w.After(0, done)
		}
		calls, place := h.calls, machine.Position{Term: v.Term}
		proposed := func(err error) { finish(0, machine.AnswerOf(err)) }
		if command.Kind.Ordered() {
			place = calls.Add(v.Term, 1, finish)
			at, proposed = place, func(err error) { calls.Proposed(place, err) }
		}
		machine.Propose(h.store, v, place, h.p.Wall().UnixNano(), []machine.Command{*command}, proposed)
		cl.c.w.After(time.Duration(end-cl.c.w.Now()), done)
		h.pump()
	})
	return at, answer, ended
}

// read reads on any host.
func (cl *client) read(level replica.Consistency) {
	c, h := cl.c, cl.anyHost()
	before, replaced := c.acknowledged, c.lastRestore
	if !cl.reach(h, level) {
		return
	}
	if index := h.applier.Index(); level != replica.Stale && index < before {
		c.fail("A %s read on %s saw %d commands, but %d was acknowledged before", level, h.p.Name, index, before)
	}
	if level != replica.Stale && h.applier.At().Before(replaced) {
		c.fail("A %s read on %s saw the state before a Restore that was acknowledged", level, h.p.Name)
	}
	c.query(h, cl.rand.Uint64())
}

// reach waits until a host's state is as recent as a read demands, and reports whether it is.
func (cl *client) reach(h *host, level replica.Consistency) bool {
	if !h.runs() {
		return false
	}
	life, end := h.p.Life(), cl.c.w.Now()+world.Time(callTime)
	same := func() bool { return h.p.Up() && h.p.Life() == life && h.hasPeer() }
	var snap engine.Snapshot
	if level == replica.Leased {
		snap = machine.Leased(h.store, group, h.opened.Data, h.clock)
	}
	if snap == nil {
		if level != replica.Stale && cl.await(h, func(done func(error)) { machine.Confirm(h.store, group, done) }) != nil ||
			!same() {
			return false
		}
		snap = h.opened.Data.NewSnapshot()
	}
	at, err := machine.LastPosition(snap, group)
	cl.c.must(cmp.Or(err, snap.Close()))
	for ; same() && cl.c.w.Now() < end; cl.pause(5 * time.Millisecond) {
		if h.applier.Reached(at) {
			return true
		}
	}
	return false
}

var errNoAnswer = errors.New("the call has no answer in time")

// await returns the answer to a call into a host's raftstore.
func (cl *client) await(h *host, call func(done func(error))) error {
	answer := errNoAnswer
	cl.p.Await(func(done func()) {
		call(func(err error) {
			answer = err
			cl.c.w.After(0, done)
		})
		cl.c.w.After(callTime, done)
		h.pump()
	})
	return answer
}
