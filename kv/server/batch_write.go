package server

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/shoal-kv/shoal/kv/rawkv"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
)

// writeCall is one storage.Write: the point writes of one message and one caller, or one larger write
// request. Commands of one message are concurrent, so they may be applied together. But one invalid command
// must not make the others fail: if the cause of a rejection may be a single key, each command is repeated
// alone.
type writeCall struct {
	call
	batch   []storage.Modify
	outcome func(error)     // w.onOutcome, bound once
	bounded *sharedDeadline // nil without a deadline
}

// sharedDeadline is a context that ends at the deadline of several calls, or when all of them have ended. A
// context for each call would cost as much as the rest of a short call.
type sharedDeadline struct {
	context.Context
	cancel context.CancelFunc
	at     time.Time
	users  atomic.Int32
}

// shareDeadline returns a sharedDeadline with one user, the caller.
func shareDeadline(ctx context.Context, at time.Time) *sharedDeadline {
	d := &sharedDeadline{at: at}
	d.Context, d.cancel = context.WithDeadline(ctx, at)
	d.users.Store(1)
	return d
}

// leave removes a user. The last one ends the context.
func (d *sharedDeadline) leave() {
	if d != nil && d.users.Add(-1) == 0 {
		d.cancel()
	}
}

// issueWrites starts the message's writes. Their context ends slightly after their deadline, so that the next
// messages can share it. This does not delay the answer at the deadline (expire).
func (st *stream) issueWrites() {
	l := &st.callers
	for _, w := range l.writes {
		if !w.deadline.IsZero() {
			latest := w.deadline.Add(min(w.from.maxDuration/256, sweepInterval))
			if l.bounded == nil || l.bounded.at.Before(w.deadline) || l.bounded.at.After(latest) {
				l.bounded.leave()
				l.bounded = shareDeadline(st.ctx, latest)
			}
			l.bounded.users.Add(1)
			w.bounded = l.bounded
		}
	}
	st.WriteTogether(len(l.writes), func() {
		for _, w := range l.writes {
			w.issue()
		}
	})
}

// gatherSize is the size from which on a call accepts no further command. It is far below the largest raft
// entry.
const gatherSize = 256 << 10

func (st *stream) gatherWrite(batch *callerBatch, c *frame, id uint64, received time.Time) error {
	var m storage.Modify
	var err error
	if c.method == rawPut {
		m, err = rawkv.Put(batch.rules, string(c.cf), c.key, c.value, c.ttl, st.server.now())
	} else {
		m, err = rawkv.Delete(batch.rules, string(c.cf), c.key)
	}
	if err != nil {
		return err
	}
	if batch.write == nil || batch.write.bytes+len(c.whole) > gatherSize {
		batch.write = st.newWriteCall(batch.caller, received)
		batch.write.hold(st.callers.message)
		st.callers.writes = append(st.callers.writes, batch.write)
	}
	batch.write.batch = append(batch.write.batch, m)
	batch.write.add(id, c.method, len(c.whole))
	return nil
}

func newWriteCall() *writeCall {
	w := &writeCall{}
	w.outcome, w.submit = w.onOutcome, w.write
	return w
}

func (st *stream) newWriteCall(from *caller, received time.Time) *writeCall {
	w := st.server.writes.Get().(*writeCall)
	w.ready(from, received)
	w.st, w.late, w.logTime = st, errWriteLate, st.server.slow.logTime()
	w.batch = w.batch[:0]
	return w
}

// issue starts the call.
func (w *writeCall) issue() {
	if w.st.begin(&w.call) {
		w.write()
	}
}

// write submits the batch. The outcome may arrive before it returns.
func (w *writeCall) write() {
	ctx := w.st.ctx
	if !w.deadline.IsZero() { // after the deadline, the storage need not begin
		if w.bounded == nil {
			w.bounded = shareDeadline(ctx, w.deadline)
		}
		ctx = w.bounded
	}
	w.st.server.write(ctx, w.from.at, 0, w.batch, w.outcome)
}

// onOutcome runs on a storage's worker. It adds the answers, and the sender sends them.
func (w *writeCall) onOutcome(err error) {
	st := w.st
	if len(w.ids) > 1 && request.ConcernsOneKey(err) && st.spawn(w.retryOneByOne) {
		return
	}
	st.mu.Lock()
	defer st.mu.Unlock()
	w.unload()
	if st.take(&w.call) {
		st.answerAll(&w.call, w.from.failure(err))
		st.answered()
	}
	w.release()
}

// retryOneByOne submits each command alone. The batch was rejected, so no part of it has happened or will
// happen.
func (w *writeCall) retryOneByOne() {
	st := w.st
	st.mu.Lock()
	open := st.take(&w.call)
	w.unload()
	st.mu.Unlock()
	for i, id := range w.ids {
		if !open {
			break
		}
		one := st.newWriteCall(w.from, w.received)
		one.hold(w.message)
		one.batch = append(one.batch, w.batch[i])
		one.add(id, w.methods[i], w.bytes/len(w.ids))
		one.issue()
	}
	w.release()
}

// release keeps the call for another message. The storage no longer uses the batch once the outcome is known.
func (w *writeCall) release() {
	clear(w.batch)
	w.letGo()
	w.bounded.leave()
	w.bounded = nil
	w.st.server.writes.Put(w)
}
