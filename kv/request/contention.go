package request

// This file shows administrators for which keys tasks wait. The waiters for a user's lock do not count: a
// standby process waits there for days on purpose, and would hide the transactions that are slow.

// AwaitedKey returns a user's key at which the task has waited for others, or nil. That is the key of its
// last wait for a lock or a turn, or else that of its first wait for a latch.
func (t *Task) AwaitedKey() []byte { return t.wait.key }

// Contending returns the number of tasks that wait for other transactions: for their locks, or for their
// turns at hot keys.
func (x *Executor) Contending() int {
	return len(x.blocked) + x.commitWaits.size + x.queues.updating + x.queues.yielding
}

// noteLatchWait records the key for whose latch a task begins to wait.
func (x *Executor) noteLatchWait(t *Task) {
	if t.wait.key != nil {
		return
	}
	for _, key := range t.needs.Latches {
		if x.latches.Slot(key) == t.latches.Awaited() {
			t.wait.key = key
			return
		}
	}
}
