package request

import (
	"bytes"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/kv/keys"
)

// A blind write adds to a key, or puts or deletes it without a read. It never conflicts, and batches write a
// hot key without a pause. A transaction that reads and then writes that key would always find it changed. So
// while such a transaction has the turn in the key's queue (key_queue.go), blind writes of the key yield:
// they wait without latches until it has written. Each of them yields only once, so neither side starves.
// Like the queue, this changes no result.

// maxYield is how long blind writes wait for the holder of a turn, which may be slow or dead.
const maxYield = 50 * time.Millisecond

// yielding is a task's wait. The queue refers to it and not to the task, whose memory is used again.
type yielding struct {
	// task is nil after the wait.
	task *Task
}

// yield makes a task that holds its latches wait, if another transaction has the turn at a key that the task
// writes without reading it.
func (x *Executor) yield(t *Task) (waits bool) {
	qs := &x.queues
	if len(qs.byKey) == 0 || t.needs.Unread == nil || t.wait.yield != nil || qs.yielding >= qs.limit.Max {
		return false
	}
	var space [64]byte
	for i, user := range t.needs.Latches {
		q := qs.byKey[queueID{string(keys.EncodeBytes(space[:0], user)), true}]
		if q == nil || q.turn == nil || !t.needs.Unread(i) {
			continue
		}
		w := &yielding{t}
		if len(q.yielding) == 0 {
			x.After(maxYield, func() {
				if len(q.yielding) > 0 && q.yielding[0] == w {
					x.resumeYielding(q)
				}
			})
		}
		t.step, t.wait.yield, t.wait.key = Wait, w, user
		q.yielding = append(q.yielding, w)
		qs.yielding++
		x.release(t)
		return true
	}
	return false
}

// resumeYielding starts the blind writes again that have waited for a turn of the queue.
func (x *Executor) resumeYielding(q *keyQueue) {
	waits := q.yielding
	q.yielding = nil
	x.queues.yielding -= len(waits)
	for _, w := range waits {
		if t := w.end(); t != nil {
			x.restart(t)
		}
	}
}

// end ends the wait, and returns its task. It returns nil if the wait has already ended. w may be nil.
func (w *yielding) end() (t *Task) {
	if w != nil {
		t, w.task = w.task, nil
	}
	return t
}

// writesBlindly reports whether all of a task's writes of an encoded key are blind, including those of its
// batch. Such writes do not end a turn.
func (t *Task) writesBlindly(encoded []byte) bool {
	user, err := keys.DecodeKey(encoded)
	if err != nil {
		return false
	}
	reads := func(n *Needs) bool {
		at := slices.IndexFunc(n.Latches, func(key []byte) bool { return bytes.Equal(key, user) })
		return at >= 0 && (n.Unread == nil || !n.Unread(at))
	}
	if t.batch == nil {
		return !reads(&t.needs)
	}
	for i := range t.batch.members {
		if m := &t.batch.members[i]; m.response != nil && reads(&m.needs) {
			return false
		}
	}
	return true
}
