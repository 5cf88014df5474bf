package replica

import (
	"cmp"
	"sync"
	"time"

	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/replica/internal/machine"
)

// queue collects the commands of concurrent callers. Each batch becomes one write of the raftstore, which
// makes a command several times cheaper. There is no timer: a caller that finds no flush in progress proposes
// the first batch, and the next batch collects meanwhile.
type queue struct {
	mu      sync.Mutex
	batches []*batch
	// flushing is set while a goroutine proposes batches, or is about to.
	flushing bool
	// closed is set before close waits for users, and then no user is added. users counts the goroutine that
	// proposes batches, and the work registered with enter, such as the callback for a context of Group.Go.
	closed bool
	users  sync.WaitGroup
	// usual is about the largest number of commands in the last batches.
	usual int
}

// batch are commands that are proposed together.
type batch struct {
	term     uint64
	commands []machine.Command
	done     []func(machine.Answer)
	// data has copies of the commands' bytes until they are proposed, because a caller may return before that.
	data *[]byte
	// alone is set if the batch must not have more commands.
	alone bool
}

const (
	// batchBytes and batchCommands limit a batch, unless it has only one command.
	batchBytes    = 128 << 10
	batchCommands = 1024
	// commandCost is the memory of a waiting command beside its bytes.
	commandCost = 256
)

// costOf returns what a command counts for Settings.MaxWaitingBytes.
func costOf(c *machine.Command) int64 { return int64(len(c.Data) + len(c.Extensions) + commandCost) }

var buffers = sync.Pool{New: func() any { return new([]byte) }}

// add adds a command for this term, unless the queue is closed. With flush, the caller must call Group.flush.
func (q *queue) add(term uint64, c *machine.Command, done func(machine.Answer)) (flush, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return false, false
	}
	var b *batch
	if n := len(q.batches); n > 0 {
		b = q.batches[n-1]
	}
	alone := c.Kind == machine.Restore // machine.Feed relies on this
	if b == nil || alone || b.alone || b.term != term || len(b.commands) == batchCommands ||
		len(*b.data)+len(c.Data)+len(c.Extensions) > batchBytes {
		b = &batch{
			term: term, alone: alone, commands: make([]machine.Command, 0, q.usual),
			done: make([]func(machine.Answer), 0, q.usual), data: buffers.Get().(*[]byte),
		}
		q.batches = append(q.batches, b)
	}
	copied := machine.Command{Kind: c.Kind, Numbers: c.Numbers, Data: b.keep(c.Data), Extensions: b.keep(c.Extensions)}
	b.commands, b.done = append(b.commands, copied), append(b.done, done)
	if flush = !q.flushing; flush {
		q.flushing = true
		q.users.Add(1)
	}
	return flush, true
}

// keep returns a copy in the batch's memory.
func (b *batch) keep(p []byte) []byte {
	*b.data = append(*b.data, p...)
	return (*b.data)[len(*b.data)-len(p):]
}

// enter makes close wait until the caller calls users.Done. It returns false if the queue is closed.
func (q *queue) enter() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.closed {
		q.users.Add(1)
	}
	return !q.closed
}

// close returns when all commands have an answer. The group has ended, so they are rejected.
func (q *queue) close() {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	q.users.Wait()
}

// next removes the first batch.
func (q *queue) next() *batch {
	q.mu.Lock()
	defer q.mu.Unlock()
	b := q.batches[0]
	q.usual = max(len(b.commands), q.usual/2)
	if q.batches = q.batches[1:]; len(q.batches) == 0 {
		q.batches = nil
	}
	return b
}

// flushed reports whether there are more batches, for which another flush must begin.
func (q *queue) flushed() (more bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.flushing = len(q.batches) > 0; !q.flushing {
		q.users.Done()
	}
	return q.flushing
}

// flush proposes the first batch. Only one goroutine at a time does this, so the batches keep their order.
func (g *Group) flush() {
	b := g.queue.next()
	g.proposeBatch(b)
	*b.data = (*b.data)[:0]
	buffers.Put(b.data)
	if g.queue.flushed() {
		go g.flush()
	}
}

func (g *Group) proposeBatch(b *batch) {
	done := func(i int, a machine.Answer) {
		g.waiting.Add(-costOf(&b.commands[i]))
		b.done[i](a)
	}
	v, err := g.leads()
	if err == nil && v.Term != b.term {
		err = &region.StaleCommandError{}
	}
	g.mu.Lock()
	err = cmp.Or(g.Err(), err)
	if err != nil {
		g.mu.Unlock()
		for i := range b.commands {
			done(i, machine.Answer{Outcome: machine.Rejected, Err: err})
		}
		return
	}
	at := g.calls.Add(b.term, len(b.commands), done)
	g.mu.Unlock()
	machine.Propose(g.h.store, v, at, time.Now().UnixNano(), b.commands, func(err error) {
		if err != nil { // otherwise the state machine has the results
			g.noteRefusal(at, err)
		}
	})
}

// noteRefusal may run on a worker of the raftstore, which serves all groups. So another goroutine waits for
// the lock, and calls the functions that were passed to Go.
func (g *Group) noteRefusal(at machine.Position, err error) {
	if !g.queue.enter() {
		return // the end of the group has answered all commands
	}
	go func() {
		defer g.queue.users.Done()
		g.mu.Lock()
		defer g.mu.Unlock()
		g.calls.Proposed(at, err)
	}()
}
