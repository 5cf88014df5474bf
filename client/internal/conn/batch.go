package conn

import (
	"sync/atomic"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// A stream sends its requests in batches (stage.go). A message costs the client and the store more than a get
// does, and the writes of one message share their raft entries and a sync. Reads and writes wait in separate
// queues, or reads would wait for syncs.

// kind decides in which queue a request waits.
type kind uint8

const (
	// A direct request waits for no batch: it is large, rare, or waits long in the store.
	direct kind = iota
	read
	write
	// An unlock commits or removes locks. It waits with the writes, and shares their raft entries.
	unlock
)

// smallBytes limits the size of the requests of an exchange that waits for a batch. A larger one is worth its
// own message.
const smallBytes = 8 << 10

// kindOf returns the kind of calls, whose requests have the same type.
func kindOf(calls []keyclient.Call) kind {
	size := 0
	for i := range calls {
		if size += calls[i].Request.Size(); size > smallBytes {
			return direct
		}
	}
	switch req := calls[0].Request.(type) {
	case *kvrpcpb.GetRequest, *kvrpcpb.BatchGetRequest, *kvrpcpb.ScanRequest, *kvrpcpb.RawGetRequest,
		*kvrpcpb.RawScanRequest:
		return read
	case *kvrpcpb.PrewriteRequest, *kvrpcpb.RawPutRequest, *kvrpcpb.RawDeleteRequest:
		return write
	case *kvrpcpb.RawCoprocessorRequest:
		if req.CoprName == atomicpb.Name {
			return write
		}
	case *kvrpcpb.CommitRequest, *kvrpcpb.BatchRollbackRequest, *kvrpcpb.ResolveLockRequest:
		return unlock
	}
	return direct
}

// queue has a stream's requests for the next batch of a stage. The stream's mutex guards its plain fields.
type queue struct {
	// stage is nil for direct requests. wake wakes the stream's sender.
	stage *stage
	wake  func()
	// store is the ID of the store if its other lanes share the stage, and otherwise 0.
	store uint64
	// due is set when the stage lets the requests leave.
	due atomic.Bool
	// One batch at a time is timed, until it or a later one has an answer. timed is its number, and timedAt the
	// time at which it has left, in Unix nanoseconds; both are 0 if there is none. took is the last result.
	timed         uint64
	timedAt, took atomic.Int64

	// next is the batch that waits, and callers the number of its requests that are still wanted.
	next    []*outgoing
	callers int
	// sent is the number of batches that have left. unanswered is set until the last one has an answer.
	sent       uint64
	unanswered bool
}

// queues are those of one stream.
type queues [write + 1]queue

func (all *queues) of(k kind) *queue { return &all[min(k, write)] }

// add encodes a waiter's request for the next batch.
func (q *queue) add(w *waiter, req keyclient.Request) {
	first := len(q.next) == 0
	w.batch = q.sent + 1
	q.callers++
	w.size = lastOf(&q.next).add(w.id, fieldOf(req), req)
	if q.stage != nil {
		q.stage.add(q, w.kind, first)
	}
}

// start follows the last add of an exchange.
func (q *queue) start() {
	if q.stage != nil {
		q.stage.start()
	} else {
		q.wake()
	}
}

// finished notes that a request waits no longer.
func (q *queue) finished(w *waiter, answered bool) {
	if answered && q.timed != 0 && w.batch >= q.timed {
		q.took.Store(time.Now().UnixNano() - q.timedAt.Swap(0))
		q.timed = 0
	}
	if w.batch > q.sent {
		q.callers--
	} else if w.batch == q.sent && q.unanswered {
		q.unanswered = false
		q.stage.answered(q)
	}
}

// latency returns how long the store takes to answer a batch. It grows while the store is silent.
func (q *queue) latency(now time.Time) time.Duration {
	took := q.took.Load()
	if at := q.timedAt.Load(); at != 0 {
		took = max(took, now.UnixNano()-at)
	}
	return time.Duration(took)
}

// takeDue returns the messages of the batches that may leave. Batches that are due together share a message.
func (all *queues) takeDue() (due []*outgoing) {
	for i := range all {
		q := &all[i]
		if q.stage != nil && !q.due.Swap(false) || len(q.next) == 0 {
			continue
		}
		due = join(due, q.next)
		q.sent, q.unanswered = q.sent+1, q.stage != nil && q.callers > 0
		if q.unanswered && q.timed == 0 {
			q.timed = q.sent
			q.timedAt.Store(time.Now().UnixNano())
		}
		if q.stage != nil && q.callers == 0 { // nobody would notice an answer
			q.stage.answered(q)
		}
		q.next, q.callers = nil, 0
	}
	return due
}

// messages returns the number of messages that wait.
func (all *queues) messages() (n int) {
	for i := range all {
		n += len(all[i].next)
	}
	return n
}

// join appends a batch to messages. Its first message becomes a part of their last one, if there is room.
func join(messages, batch []*outgoing) []*outgoing {
	if len(messages) == 0 {
		return batch
	}
	last, first := messages[len(messages)-1], batch[0]
	if last.commands+first.commands <= messageCommands && len(last.data)+len(first.data) <= messageBytes {
		last.absorb(first)
		batch = batch[1:]
	}
	return append(messages, batch...)
}

// lastOf returns the last message of a batch. It appends one if that is full.
func lastOf(batch *[]*outgoing) *outgoing {
	if n := len(*batch); n == 0 || (*batch)[n-1].commands == messageCommands || len((*batch)[n-1].data) >= messageBytes {
		*batch = append(*batch, new(outgoing))
	}
	return (*batch)[len(*batch)-1]
}
