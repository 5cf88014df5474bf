package replicatest

import (
	"bytes"
	stderrors "errors"
	"io"
	"testing/iotest"
	"time"

	"github.com/pingcap/errors"

	raftmachine "github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/replica"
	"github.com/shoal-kv/shoal/replica/internal/machine"
	"github.com/shoal-kv/shoal/sim/world"
)

// administrator restores backups and changes the members. Like Group.Restore and Group.Change, it calls
// machine.Replace and machine.Change, which make all decisions.
type administrator struct {
	client
	// on is the host of the present call, which ends at end.
	on  *host
	end world.Time
	// state is what the present Restore uploads, and at the position of its command.
	state []byte
	at    machine.Position
	// wanted are the roles of the present Change.
	wanted []machine.Wanted
}

// upload is a state that a Restore at this position names.
type upload struct {
	at    machine.Position
	state []byte
}

// uploadParts is about the number of parts in an upload.
const uploadParts = 3

func (a *administrator) work() {
	c := a.c
	if c.opening {
		a.open()
	}
	for a.pause(world.Between(a.rand, 0, 2*time.Second)); !c.over; a.pause(world.Between(a.rand, 0, 3*time.Second)) {
		if c.test.NoRestore || a.rand.IntN(3) == 0 {
			a.change()
		} else {
			a.restore(a.rand.IntN(4))
		}
	}
}

// open restores a backup into the new group. All hosts lose power before its first command.
func (a *administrator) open() {
	c := a.c
	for !c.over && c.replaced == 0 {
		a.pause(200 * time.Millisecond)
		a.restore(rightFile)
	}
	a.pause(time.Second) // for the snapshots that follow
	for _, h := range c.hosts {
		h.kill()
		h.start()
	}
	c.opening = false
}

// The kinds of files for a Restore. All others are right too.
const (
	cutFile = iota
	refusedFile
	rightFile
)

func (a *administrator) restore(kind int) {
	c := a.c
	a.on, a.end, a.at, a.state = a.anyHost(), c.w.Now()+world.Time(callTime), machine.Position{}, a.backup()
	if !a.on.runs() || !a.on.hasPeer() || c.fault != "" {
		return
	}
	var file io.Reader = bytes.NewReader(a.state)
	switch kind {
	case cutFile: // only the reader knows that something is missing
		file = io.MultiReader(file, iotest.ErrReader(io.ErrUnexpectedEOF))
	case refusedFile:
		file = io.MultiReader(bytes.NewReader([]byte(wrongFile)), file)
	}
	term, size := a.on.store.View(group).Term, int64(len(a.state)/uploadParts+8)
	outcome, err := machine.Replace(a, file, 0, term, a.rand.Uint64()>>1, size)
	switch {
	case kind < rightFile && outcome != machine.Rejected:
		c.fail("A Restore of a wrong file was not rejected")
	case outcome == machine.Applied:
		c.replaced, c.lastRestore = c.replaced+1, a.at
	case stderrors.Is(err, errWrongFile):
		c.refused++
	}
}

// backup returns the snapshot of an earlier state, or of another group's if this one has no commands.
func (a *administrator) backup() []byte {
	c := a.c
	history := c.history[:a.rand.IntN(len(c.history)+1)]
	if len(c.history) == 0 {
		history = make([]applied, 10)
		for i := range history {
			history[i].Entry = replica.Entry{
				Index: uint64(i) + 1, Term: 1, Time: c.hosts[0].p.Wall().UTC(), Command: c.test.Command(a.rand),
			}
		}
		c.imported = history
	}
	state, err := c.test.snapshot(history, len(history), len(history))
	if err != nil {
		c.fail("%v", err)
	}
	return state
}

var errTermChanged = errors.New("another term has begun")

// Send implements machine.Sender.
func (a *administrator) Send(command *machine.Command, term uint64) (machine.Outcome, error) {
	for {
		h, v := a.leader()
		if h != nil && term != 0 && v.Term > term {
			return machine.Rejected, errTermChanged
		}
		if h != nil && v.Term >= term {
			at, answer, ended := a.propose(h, command, a.end)
			if at != (machine.Position{}) {
				a.at, a.c.uploads = at, append(a.c.uploads, upload{at, a.state})
			}
			if !ended {
				return machine.Undetermined, errNoAnswer
			}
			if answer.Outcome != machine.Rejected {
				return answer.Outcome, answer.Err
			}
			if at != (machine.Position{}) {
				a.c.rejected = append(a.c.rejected, at)
			}
		}
		if err := a.Pause(); err != nil {
			return machine.Rejected, err
		}
	}
}

// Try implements machine.Sender.
func (a *administrator) Try(command *machine.Command) error {
	h := a.on
	if !a.reach(h, replica.Linearizable) {
		return errNoAnswer
	}
	refusal := h.applier.Try(h.opened.Data, command)
	if err := h.applier.Prepare(h.opened.Data); err != nil {
		h.advanced(new(machine.Progress), err)
		h.follow()
		return err
	}
	return refusal
}

// Discard implements machine.Sender.
func (a *administrator) Discard(command *machine.Command) { _, _ = a.Send(command, 0) }

// leader returns a host that runs and leads, or nil.
func (a *administrator) leader() (found *host, latest *raftmachine.RegionView) {
	for _, h := range a.c.hosts {
		if !h.runs() {
			continue
		}
		if v, err := machine.Leads(h.store, group); err == nil && (found == nil || v.Term > latest.Term) {
			found, latest = h, v
		}
	}
	return found, latest
}

// change makes one host a learner or removes it, and all others voters. It is repeated until it succeeds.
func (a *administrator) change() {
	c := a.c
	spare := machine.Wanted{Number: a.anyHost().id, Role: machine.Learner + machine.Role(a.rand.IntN(2))}
	a.wanted = []machine.Wanted{spare}
	for _, h := range c.hosts {
		if h.id != spare.Number {
			a.wanted = append(a.wanted, machine.Wanted{Number: h.id, Role: machine.Voter})
		}
	}
	for ; ; a.pause(20 * time.Millisecond) {
		if a.on, _ = a.leader(); a.on == nil {
			continue
		}
		a.end = c.w.Now() + world.Time(callTime)
		if _, err := machine.Change(a, new(uint64), a.wanted); err == nil {
			break
		}
	}
	c.changes, c.spare = c.changes+1, spare
	for _, w := range a.wanted {
		if role := machine.RoleOf(a.on.store.View(group).Region, w.Number); role != w.Role {
			c.fail("After a Change, host %d is %s, and not %s", w.Number, replica.Role(role), replica.Role(w.Role))
		}
	}
}

// Leads implements machine.Leader.
func (a *administrator) Leads() (*raftmachine.RegionView, error) {
	if !a.on.runs() {
		return nil, errNoAnswer
	}
	return machine.Leads(a.on.store, group)
}

// Confirm implements machine.Leader.
func (a *administrator) Confirm() error {
	return a.await(a.on, func(done func(error)) { machine.Confirm(a.on.store, group, done) })
}

// Admin implements machine.Leader.
func (a *administrator) Admin(r *raftmachine.AdminRequest) (answer, err error) {
	if a.on.runs() {
		answer = a.await(a.on, func(done func(error)) {
			r.Done = done
			a.on.store.Admin(r)
		})
		if !stderrors.Is(answer, errNoAnswer) {
			return answer, nil
		}
	}
	return nil, errNoAnswer
}

// AwaitData implements machine.Leader.
func (a *administrator) AwaitData(v *raftmachine.RegionView) error {
	for _, w := range a.wanted {
		h := a.c.hosts[w.Number-1]
		for w.Role == machine.Voter && machine.RoleOf(v.Region, w.Number) == machine.Learner &&
			(!h.runs() || !machine.HasData(h.store.View(group))) {
			if err := a.Pause(); err != nil {
				return err
			}
		}
	}
	return nil
}

// Pause implements machine.Leader.
func (a *administrator) Pause() error {
	a.pause(20 * time.Millisecond)
	if a.c.w.Now() >= a.end {
		return errNoAnswer
	}
	return nil
}
