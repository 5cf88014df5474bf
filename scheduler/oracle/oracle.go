// Package oracle (internal) contains the two machines that allocate unique values: timestamps and ids.
//
// Both work in the same way. No value may be allocated twice, but persisting each value would be far too
// slow. Therefore a machine first requests that a bound is persisted, the end of a window, and then allocates
// values below it without further writes. The next leader starts at the persisted bound. This is above
// everything that its predecessors may have allocated, whether or not they have used their whole windows.
//
// A request has these steps:
//
//  1. The caller calls Next.
//  2. Verdict SaveFirst: the caller persists Grant.Save, on the condition that it still leads, reports it
//     with Saved, and calls Next again.
//  3. Verdict Granted: the caller reads its clock, and answers only when its lease ends after that time. It
//     drops the grant if the leadership ends first, because the next leader may already have returned greater
//     values.
//
// The machines have no clock, I/O or goroutine: times and the outcomes of writes are arguments. The caller
// calls one method at a time. A machine belongs to one term of one leader and ends with it.
package oracle

// Verdict is the result of a request.
type Verdict uint8

const (
	// Granted means that the values were allocated to this caller only.
	Granted Verdict = iota + 1
	// SaveFirst means that nothing was allocated: persist Grant.Save, report it with Saved, and ask again.
	SaveFirst
	// TooMany means that the count is zero or above the limit of one request.
	TooMany
	// Later means that nothing was allocated, because timestamps are too far ahead: ask again in a millisecond.
	Later
)
