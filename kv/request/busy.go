package request

import "fmt"

// Busy names something that the executor holds for requests, or returns "" if there is nothing. Soon after
// the last request there must be nothing: what remains is a leak, and may block a key forever.
func (x *Executor) Busy() string {
	for _, held := range []struct {
		n    int
		what string
	}{
		{x.holding, "tasks hold latches"},
		{len(x.waiting), "tasks wait for latches"},
		{len(x.ranges.swaps) + len(x.ranges.deletions), "tasks have latches of ranges"},
		{max(len(x.blocked), x.locks.Len()), "tasks wait for locks"},
		{max(x.commitWaits.size, len(x.commitWaits.byLock)), "tasks wait for commits"},
		{len(x.awaiting), "tasks wait for timestamps"},
		{len(x.queues.byTask), "tasks wait for their turns at keys"},
		{x.queues.yielding, "blind writes yield"},
		{len(x.queues.byKey), "keys have queues"},
	} {
		if held.n != 0 {
			return fmt.Sprint(held.n, " ", held.what)
		}
	}
	return ""
}
