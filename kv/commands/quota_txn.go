package commands

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// A client divides a large commit into many prewrites. If each of them had to wait for the keyspace's rate,
// the locks of the first prewrite would expire before the last one passes, and every attempt would be rolled
// back. So a store admits a commit as a whole: after one prewrite, the others and the validations pass too,
// and the keyspace pays off the debt afterwards.
//
// A client sends such a step again if it meets a lock or an outdated route. The store then refunds the step's
// charge. Repetitions do not wait for the debt, so they would otherwise add minutes to it within seconds, and
// the lock's owner could not commit either. A commit with only refunded steps is no longer admitted.
// Otherwise all commits that wait for one lock would pass together.
//
// Stores do not know what other stores have admitted. A store whose debt would outlast the locks that a
// commit may have elsewhere refuses the commit with a final error, which names the limit.

const (
	// commitTime is how long the prewrites of an admitted commit pass. Without an end, a client could avoid its
	// rates by using one start timestamp for all writes.
	commitTime = time.Minute
	// commitSlots is the size of a keyspace's table of commits. It is prime, so that both parts of a timestamp
	// select the slot. No commit is added during a debt, so a commit is not displaced while it depends on its
	// slot.
	commitSlots = 1021
	// longestCommitWait is the longest debt for which a part of an optimistic commit waits. Stores roll back a
	// transaction about ten seconds after its locks have expired.
	longestCommitWait = 10 * time.Second
)

// commits has the latest commits that a store has admitted in a keyspace.
type commits struct {
	now   func() time.Duration
	slots [commitSlots]atomic.Pointer[admittedCommit]
}

type admittedCommit struct {
	startTS uint64
	at      time.Duration
	// steps counts the commit's steps that are charged, and not refunded.
	steps atomic.Int64
}

// admitted returns the commit to which a request belongs, or nil unless that commit has been admitted.
func (c *commits) admitted(p request.Prewrite) *admittedCommit {
	a := c.slots[p.StartTS%commitSlots].Load()
	if a == nil || a.startTS != p.StartTS || a.steps.Load() == 0 || c.now()-a.at >= commitTime {
		return nil
	}
	return a
}

// admit records a step of a commit, and returns the commit.
func (c *commits) admit(p request.Prewrite) *admittedCommit {
	if a := c.admitted(p); a != nil {
		a.steps.Add(1)
		return a
	}
	a := &admittedCommit{startTS: p.StartTS, at: c.now()}
	a.steps.Store(1)
	c.slots[p.StartTS%commitSlots].Store(a)
	return a
}

// refusal returns the error for a request that finds the bucket empty.
func (b *Bucket) refusal(p request.Prewrite) error {
	debt := b.debt() - time.Duration(b.unsettled.Load())
	if !p.OthersExpire || debt <= longestCommitWait {
		return b.busy
	}
	return &request.InvalidError{Code: errcode.Throttled, Reason: fmt.Sprintf(
		"%s for another %s, and the transaction's locks would expire meanwhile: raise the limit, or begin it again then, "+
			"and double the pause after each such error",
		b.busy.Reason, debt.Round(time.Second))}
}

// Charge is what a step of a commit has taken from the rates of its keyspace.
type Charge struct {
	commit           *admittedCommit
	requests, writes *Bucket
	keys, written    int
}

// Settle must follow the answer to the step's task. It refunds the charge, which may be nil, if the answer
// makes the client repeat the step.
func (c *Charge) Settle(t *request.Task) {
	if c == nil {
		return
	}
	refund := !t.Undetermined && isPostponed(t.Result.Response)
	c.requests.settle(c.keys, refund)
	c.writes.settle(c.written, refund)
	if refund {
		c.commit.steps.Add(-1)
	}
}

// reserve charges tokens that settle may refund.
func (b *Bucket) reserve(tokens int) {
	if b != nil {
		b.unsettled.Add(b.cost(tokens))
		b.take(tokens)
	}
}

func (b *Bucket) settle(tokens int, refund bool) {
	if b == nil {
		return
	}
	if refund {
		b.refilledAt.Add(-b.cost(tokens))
	}
	b.unsettled.Add(-b.cost(tokens))
}

// isPostponed reports whether a step has written nothing, for a reason that does not end its transaction.
func isPostponed(resp request.Response) bool {
	switch resp := resp.(type) {
	case *kvrpcpb.PrewriteResponse:
		return resp.RegionError != nil || len(resp.Errors) > 0 && resp.Errors[0].Locked != nil
	case *kvrpcpb.RawCoprocessorResponse:
		var answer atomicpb.Response
		return resp.RegionError != nil ||
			answer.Decode(resp.Data) == nil && (answer.TwoPhases || answer.Refused.GetLocked() != nil)
	}
	return false
}
