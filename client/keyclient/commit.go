package keyclient

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/internal/userdata"
	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// Write is the change of a key.
type Write = atomicpb.Write

// Commit is what a transaction has read and is going to write.
type Commit struct {
	// Start identifies the transaction. The scheduler must have issued it to nobody else, and after the caller's
	// operation began. ReadAt is the timestamp of its reads: Start or an earlier one.
	Start, ReadAt uint64
	// Writes have different keys, in order.
	Writes []Write
	// Keys were read and are not written.
	Keys   [][]byte
	Ranges []keyrange.Range
	// Rows is about the number of rows in Ranges, and Age the time since Start. They lengthen the TTL of locks.
	Rows int
	Age  time.Duration
	// Repeated is set if an earlier attempt of the transaction was rolled back.
	Repeated bool
	// Repeatable allows copies of this commit with the same Start, at once or later, also in other clients. All
	// that succeed return the same timestamp, and after any error but Undetermined none ever succeeds.
	Repeatable bool
	// Sums, unless nil, receives the results of the additions by their keys. They are valid after a success.
	// They are missing after a lost answer.
	Sums map[string][]byte
}

// committer is one attempt to commit.
type committer struct {
	*Client
	ctx context.Context
	// Commit has keys with their prefix.
	Commit
	// began is the time of Commit.Start.
	began time.Duration
	// options is the result of expiryOptions. keepsBindings is set if Writes ends with the bindings of computed
	// keys, out of order. These bindings name the values that the client has computed, so no store may compute
	// the values again.
	options       uint64
	keepsBindings bool
	// above is 0 unless the transaction has locks in other regions. Then a commit above this timestamp is also
	// above the versions of all readers that have missed these locks. It does not exceed the timestamps that the
	// scheduler has issued.
	above uint64
	// bound is the greatest bound that a prewrite has returned (atomicpb.WithBound). unbounded is set if one has
	// returned none.
	bound     uint64
	unbounded bool
	// parallel is set if the prewrites alone decide the outcome (parallel.go). mayStillLock is set if a prewrite
	// without a clear answer may have locked its keys, or may do so later.
	parallel, mayStillLock bool
	// settled is set once the outcome is that of the primary key.
	settled bool
	// paused is nil unless the transaction sends heartbeats (heartbeat.go).
	paused *atomic.Bool
}

// begin begins a step of the commit.
func (x *committer) begin(ctx context.Context) operation {
	return operation{Client: x.Client, ctx: ctx, paused: x.paused}
}

// Commit applies the writes of a transaction, unless something that it has read has changed. It returns their
// commit timestamp. After an error with any code but Undetermined, the transaction has written nothing, and
// never will; errcode.RolledBack reports whether another attempt may succeed.
//
// The caller must not change the keys afterwards, because the commit may continue in the background.
func (c *Client) Commit(ctx context.Context, txn Commit) (commitTS uint64, err error) {
	if len(txn.Writes) == 0 {
		return txn.ReadAt, nil
	}
	x := &committer{Client: c, ctx: ctx, Commit: c.fullCommit(txn), began: c.env.Now() - txn.Age}
	x.options = x.expiryOptions()
	if x.isSmall() {
		commitTS, err = x.commitAtOnce()
		if err == nil {
			return commitTS, nil
		}
		if err != errManyRegions {
			return x.agree(0, err)
		}
	}
	return x.commitInTwoPhases()
}

// agree returns the outcome of all copies of a repeatable commit, after this copy has ended with an outcome.
// Another copy may have committed at another timestamp, or may still commit after this one has failed.
func (x *committer) agree(commitTS uint64, err error) (uint64, error) {
	if !x.Repeatable || x.settled || errcode.Of(err) == errcode.Undetermined {
		return commitTS, err
	}
	return x.settleRefusal(cmp.Or(err, rolledBack("another copy of the commit has rolled it back")))
}

// Settle ends a repeatable commit that the caller refuses before Commit. first is its least written key.
// Settle returns the commit timestamp if a copy has committed, and otherwise 0; no copy commits from then on.
// Its only error is Undetermined.
func (c *Client) Settle(ctx context.Context, start uint64, first []byte) (commitTS uint64, err error) {
	x := &committer{Client: c, ctx: ctx, Commit: Commit{Start: start, Writes: []Write{{Key: c.full(first)}}}}
	if commitTS, err = x.settle(errLost); errcode.RolledBack(err) {
		return 0, nil
	}
	return commitTS, err
}

func (c *Client) fullCommit(txn Commit) Commit {
	txn.Writes, txn.Keys, txn.Ranges = slices.Clone(txn.Writes), slices.Clone(txn.Keys), slices.Clone(txn.Ranges)
	for i := range txn.Writes {
		txn.Writes[i].Key = c.full(txn.Writes[i].Key)
	}
	for i := range txn.Keys {
		txn.Keys[i] = c.full(txn.Keys[i])
	}
	for i := range txn.Ranges {
		txn.Ranges[i] = c.fullRange(txn.Ranges[i])
	}
	return txn
}

// primary returns the key that has the transaction's outcome.
func (x *committer) primary() []byte { return x.Writes[0].Key }

// size returns the bytes of the keys and values.
func (x *committer) size() (n int) {
	for i := range x.Writes {
		n += len(x.Writes[i].Key) + len(x.Writes[i].Value)
	}
	for _, key := range x.Keys {
		n += len(key)
	}
	for _, r := range x.Ranges {
		n += len(r.Start) + len(r.End)
	}
	return n
}

// isSmall reports whether the transaction fits into one request.
func (x *committer) isSmall() bool {
	items := len(x.Writes) + len(x.Keys) + len(x.Ranges)
	return items == 1 || items <= batchSpans && x.size() <= batchBytes
}

// isWithin reports whether a region has all that the transaction reads and writes.
func (x *committer) isWithin(r *route) bool {
	return r.Contains(x.Writes[len(x.Writes)-1].Key) &&
		!slices.ContainsFunc(x.Keys, func(key []byte) bool { return !r.Contains(key) }) &&
		!slices.ContainsFunc(x.Ranges, func(in keyrange.Range) bool { return !r.covers(in) })
}

// commitAtOnce lets the leader of one region validate and commit. After errManyRegions nothing was written,
// and the transaction must commit in two phases.
//
// T31: the request is never sent again after a lost answer. The second copy could fail its validation, the
// caller would begin again, and the delayed first copy could then commit too.
func (x *committer) commitAtOnce() (uint64, error) {
	command := atomicpb.Request{
		Start: x.Start, ReadAt: x.ReadAt, CommitAt: x.above, Writes: x.Writes, Keys: x.Keys, Ranges: x.Ranges,
	}
	locate := func() (*route, error) { return x.locate(x.ctx, x.primary()) }
	build := func(r *route, to *kvrpcpb.Context) Request {
		if !x.isWithin(r) {
			return nil
		}
		return &kvrpcpb.RawCoprocessorRequest{Context: to, CoprName: atomicpb.Name, Data: command.Encode()}
	}
	o := x.begin(x.ctx)
	o.once, o.option = true, x.options
	if x.Sums != nil {
		o.option |= atomicpb.WithSums
	}
	for waits := 0; ; waits++ {
		call, err := o.send(locate, build)
		if err == errLost {
			return x.settleLost(&o)
		}
		if err != nil {
			return 0, err
		}
		resp, err := atomicAnswer(call)
		switch lock := resp.Refused.GetLocked(); {
		case err != nil && errcode.Of(err) == errcode.Unavailable: // the store has not said that nothing happened
			return x.settleRefusal(err)
		case err != nil:
			return 0, err
		case resp.TwoPhases:
			return 0, errManyRegions
		case lock != nil && x.above > 0 && lock.LockVersion > x.Start: // as in prewrite
			return 0, x.yield(lock)
		case lock != nil:
			err = x.awaitLocks(&o, waits, lock)
		case resp.Refused != nil:
			return 0, x.refusal(call, resp.Refused)
		default:
			x.noteSums(resp.Sums)
			return resp.CommitTS, nil
		}
		if err != nil {
			return 0, err
		}
	}
}

// noteSums records the results of the additions, which are in the order of the writes.
func (x *committer) noteSums(sums [][]byte) {
	for i := 0; i < len(x.Writes) && len(sums) > 0 && x.Sums != nil; i++ {
		if w := &x.Writes[i]; w.Op.Computes() {
			x.Sums[string(x.user(w.Key))], sums = bytes.Clone(sums[0]), sums[1:]
		}
	}
}

// atomicAnswer decodes the answer to an atomic command.
func atomicAnswer(call *Call) (resp atomicpb.Response, err error) {
	answer := call.Response.(*kvrpcpb.RawCoprocessorResponse)
	if answer.Error != "" {
		return resp, call.failure(answer.Error)
	}
	return resp, resp.Decode(answer.Data)
}

// awaitLocks resolves the locks that block a write, and pauses if one of their transactions is running.
func (x *committer) awaitLocks(o *operation, waits int, locks ...*kvrpcpb.LockInfo) error {
	_, running, err := x.resolve(x.ctx, locks, 0)
	if err != nil || running == nil {
		return err
	}
	o.why = x.lockedBy(running)
	return o.pause(waits + 1)
}

// refusal returns the error for a key error that ends the transaction.
func (x *committer) refusal(call *Call, e *kvrpcpb.KeyError) error {
	switch {
	case e.Conflict != nil && e.Conflict.Reason != kvrpcpb.WriteConflict_SelfRolledBack:
		return x.conflict(e.Conflict.Key)
	case e.Conflict != nil || e.Retryable != "":
		return rolledBack("it was rolled back after its locks expired, " +
			"or after another copy of its commit failed or was cancelled")
	}
	return call.keyFailure(e)
}

func (x *committer) conflict(full []byte) error {
	e := &errcode.Error{Code: errcode.Conflict, Key: x.user(full), RolledBack: true}
	if i := slices.IndexFunc(x.Ranges, func(r keyrange.Range) bool { return r.Contains(full) }); i >= 0 {
		e.Range = &keyrange.Range{Start: x.user(x.Ranges[i].Start), End: x.user(x.Ranges[i].End)}
	}
	e.Text = DescribeConflict(e)
	return e
}

// DescribeConflict returns the sentence for the key and the range of a conflict.
func DescribeConflict(e *errcode.Error) string {
	where := ""
	if r := e.Range; r != nil && len(r.End) > 0 {
		where = fmt.Sprintf(" in the scanned range from %.100q to %.100q", userdata.Key(r.Start), userdata.Key(r.End))
	} else if r != nil {
		where = fmt.Sprintf(" in the scanned range from %.100q on", userdata.Key(r.Start))
	}
	const text = "another transaction has changed or locked %.100q%s, and nothing was written"
	return fmt.Sprintf(text, userdata.Key(e.Key), where)
}

func rolledBack(why string) error {
	return &errcode.Error{Text: "the transaction has written nothing: " + why, RolledBack: true}
}

// settle finds the outcome of a transaction whose deciding request has had no answer. If the request was not
// executed yet, Cleanup writes a protected rollback record, at which the request fails when it arrives.
func (x *committer) settle(why error) (commitTS uint64, err error) {
	ctx, cancel := x.env.Outlast(x.ctx)
	defer cancel()
	x.settled = true
	if x.parallel {
		commitTS, err = x.settleLocks(ctx)
	} else {
		commitTS, err = x.cleanUp(ctx)
	}
	if err == nil && commitTS == 0 {
		err = x.checkKept(ctx)
	}
	switch {
	case err != nil:
		return 0, &errcode.Error{Code: errcode.Undetermined, Cause: context.Cause(x.ctx), Text: fmt.Sprintf(
			"the commit has had no answer, and may be applied now or later (%v)", err)}
	case commitTS == 0:
		return 0, rolledBack(fmt.Sprintf("the commit has had no answer in time (%v), and was rolled back", why))
	}
	return commitTS, nil
}

// settleLost is settle for the last request of an operation. If the time has run out while the operation was
// repeating a request that stores refused, for example in a throttled keyspace, settleLost reports that
// refusal as the reason of a rollback.
func (x *committer) settleLost(o *operation) (uint64, error) {
	if x.ctx.Err() != nil && errcode.Of(o.why) != errcode.Unavailable {
		return x.settleRefusal(o.timeout())
	}
	return x.settle(o.why)
}

// settleRefusal is settle after an error, which it returns if the transaction is rolled back.
func (x *committer) settleRefusal(refusal error) (uint64, error) {
	commitTS, err := x.settle(refusal)
	if errcode.RolledBack(err) {
		return 0, refusal
	}
	return commitTS, err
}

func (x *committer) cleanUp(ctx context.Context) (commitTS uint64, err error) {
	o := x.begin(ctx)
	call, err := o.sendTo(x.primary(), func(to *kvrpcpb.Context) Request {
		return &kvrpcpb.CleanupRequest{Context: to, Key: x.primary(), StartVersion: x.Start}
	})
	if err != nil {
		return 0, err
	}
	resp := call.Response.(*kvrpcpb.CleanupResponse)
	return resp.CommitVersion, call.keyFailure(resp.Error)
}

// checkKept returns an error if gc may have deleted the transaction's commit record, because Cleanup would
// then report a committed transaction as rolled back. Stores reject every read at the transaction's start
// before they delete that record.
func (x *committer) checkKept(ctx context.Context) error {
	o := x.begin(ctx)
	o.option = atomicpb.OnlyVersion
	call, err := o.sendTo(x.primary(), func(to *kvrpcpb.Context) Request {
		return &kvrpcpb.GetRequest{Context: to, Key: x.primary(), Version: x.Start}
	})
	if err != nil {
		return err
	}
	if refused := call.Response.(*kvrpcpb.GetResponse).Error; refused.GetLocked() == nil {
		return call.keyFailure(refused)
	}
	return nil
}
