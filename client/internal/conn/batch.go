package conn

import (
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// A stream sends its requests in batches. A batch takes all requests that wait, and the next one leaves at
// the first answer to it. So a lone request never waits, and batches grow with the load. A message costs the
// client and the store more than a get does, and the writes of one message share their raft entries and a
// sync.
//
// The first answer shows that the store has begun to finish the batch. The last one could be that of a
// request that waits for a lock, or for a region without a quorum.
//
// Reads, writes and unlocks have a stage each, with batches of its own. Reads would otherwise wait for syncs,
// and unlocks for the very requests that wait for their locks. Batches that are due together share a message.

// kind is the stage in which a request waits.
type kind uint8

const (
	// A direct request waits for no batch: it is large, rare, or waits long in the store.
	direct kind = iota
	read
	write
	// An unlock commits or removes locks.
	unlock
)

// A batch without any answer delays the next one by at most these times.
const (
	// maxReadWait is short, because one read may wait for the disk or for a lock while the next ones need not.
	maxReadWait = 2 * time.Millisecond
	// maxWriteWait must be far above the time of a write under overload, or batches shrink just when they save
	// most. It is seldom reached otherwise: a store ends the wait for a lock sooner.
	maxWriteWait = 100 * time.Millisecond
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

// stage has the batches of one kind.
type stage struct {
	// next is the batch that waits, and callers the number of its requests that are still wanted.
	next    []*outgoing
	callers int
	// sent is the number of batches that have left. holdsUntil is the time until which the last one delays the
	// next, or zero once it has an answer.
	sent       uint64
	holdsUntil time.Time
}

// stages are those of one stream, by kind. The stream's mutex guards them.
type stages [unlock + 1]stage

// add encodes a waiter's request for the next batch of its kind.
func (all *stages) add(w *waiter, req keyclient.Request) {
	s := &all[w.kind]
	w.batch = s.sent + 1
	s.callers++
	w.size = lastOf(&s.next).add(w.id, fieldOf(req), req)
}

// finished notes that a request waits no longer, and reports whether that has made a batch due.
func (all *stages) finished(w *waiter) bool {
	s := &all[w.kind]
	if w.batch > s.sent {
		s.callers--
	}
	if w.batch != s.sent || s.holdsUntil.IsZero() {
		return false
	}
	s.holdsUntil = time.Time{}
	return len(s.next) > 0
}

// takeDue returns the messages of the batches that may leave. again is the time at which a further batch is
// due even without an answer, or zero.
func (all *stages) takeDue(now time.Time) (due []*outgoing, again time.Time) {
	limits := [len(all)]time.Duration{read: maxReadWait, write: maxWriteWait, unlock: maxWriteWait}
	for k := range all {
		switch s := &all[k]; {
		case len(s.next) == 0:
		case !now.Before(s.holdsUntil):
			due = join(due, s.next)
			s.leave(now, limits[k])
		case again.IsZero() || s.holdsUntil.Before(again):
			again = s.holdsUntil
		}
	}
	return due, again
}

// leave notes that the next batch is sent. Nobody would notice the answers to one whose callers have all
// given up, so it delays no other.
func (s *stage) leave(now time.Time, limit time.Duration) {
	if s.callers == 0 {
		limit = 0
	}
	*s = stage{sent: s.sent + 1, holdsUntil: now.Add(limit)}
}

// messages returns the number of messages that wait.
func (all *stages) messages() (n int) {
	for k := range all {
		n += len(all[k].next)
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
