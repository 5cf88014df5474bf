package kvclient

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/wait"
)

var errStalled = errcode.Errorf(errcode.Unavailable, "the cluster has not served an earlier write of the same key in "+
	"time, and this request has written nothing: try again; `shoal ctl health` shows the cluster's state")

// longestPause is short, because other gateways do not pause while they succeed.
const longestPause = 16 * time.Millisecond

// Apply performs a request. For transactions it is serializable over all keys that it names. A request for
// raw keys is atomic only if it names one key; with more keys it cannot have checks or adds.
func (c *Client) Apply(ctx context.Context, r *Request) (Result, error) {
	if len(r.Acks) > 0 && r.Transaction == nil {
		return c.applyAcks(ctx, *r)
	}
	if err := r.Validate(c.Raw()); err != nil {
		return Result{}, err
	}
	if r.Transaction != nil {
		res, err := c.applyTransaction(ctx, r)
		for i := 0; err == nil && i < len(r.Acks); i++ {
			c.Acked(ctx, r.Acks[i])
		}
		return res, err
	}
	if c.isBlind(ctx, r) {
		res, err := c.applyBlind(ctx, r)
		if !errcode.RolledBack(err) || ctx.Err() != nil {
			return res, err
		}
		c.onRetry()
	}
	var contended [][]byte
	// A Yield attempt only reads the key of its lock. It takes no turn, or it would delay the next holder.
	if r.Writes() && r.Locking != Yield && (!c.Raw() || len(r.reads()) > 0) {
		contended = r.Keys()
	}
	for _, id := range r.leaseIDs() {
		contended = append(contended, lease.CountKey(id))
	}
	return c.inTurn(ctx, contended, func() (Result, error) { return c.applyAfterReading(ctx, r, contended) })
}

// applyAfterReading repeats a request that has this client's turns at some keys. After a conflict, it also
// takes its turn at the store.
func (c *Client) applyAfterReading(ctx context.Context, r *Request, contended [][]byte) (Result, error) {
	turn, hot, conflicted := c.NewStoreTurn(), c.hotKey(r), false
	res, err := c.repeat(ctx, func() (Result, error) {
		if conflicted {
			c.noteServed(contended)
		}
		if conflicted && hot != nil {
			turn.Take(ctx, hot)
		}
		if conflicted && ctx.Err() != nil {
			return Result{}, lease.ErrConflict
		}
		res, err := c.attempt(ctx, r, conflicted)
		conflicted = errcode.Of(err) == errcode.Conflict
		return res, err
	})
	if err != nil {
		turn.Leave(ctx)
	}
	return res, err
}

// noteServed records that the cluster answers the writes of some keys.
func (c *Client) noteServed(keys [][]byte) {
	for _, key := range keys {
		c.writes.NoteServed(string(key))
	}
}

// inTurn calls apply once no other request of this client uses the keys. Otherwise 64 clients that change one
// value would read the same value, 63 of them would have a conflict, and all of these would begin again.
// All callers order their keys alike, so that no cycle of waits can form.
//
// A request that gets no turn has a conflict only if the cluster has served others meanwhile. An outage must
// not look like contention, because alerts and load balancers do not count that as a failure.
func (c *Client) inTurn(ctx context.Context, keys [][]byte, apply func() (Result, error)) (Result, error) {
	for _, key := range keys {
		place := c.writes.Join(string(key), 1)
		defer place.Leave()
		switch admitted := place.Wait(ctx); {
		case !admitted && place.OthersServed():
			return Result{}, lease.ErrConflict
		case !admitted:
			return Result{}, errStalled
		}
	}
	res, err := apply()
	if code := errcode.Of(err); err == nil || code != errcode.Unavailable && code != errcode.Undetermined {
		c.noteServed(keys)
	}
	return res, err
}

// repeat attempts a request until it has a final result, or no time remains.
func (c *Client) repeat(ctx context.Context, attempt func() (Result, error)) (Result, error) {
	pauses := wait.Backoff{First: time.Millisecond, Longest: longestPause}
	for {
		res, err := attempt()
		if !errcode.RolledBack(err) || !wait.Sleep(ctx, rand.N(pauses.Next())) {
			return res, err
		}
		c.onRetry()
	}
}

// attempt reads the keys on which a request depends, evaluates it, and writes the result unless these keys
// have changed meanwhile. repeated is set after a conflict.
func (c *Client) attempt(ctx context.Context, r *Request, repeated bool) (_ Result, err error) {
	s := r.Snapshot
	if s.TS == 0 || r.Writes() {
		if s, err = c.Snapshot(ctx, Level{}); err != nil {
			return Result{}, err
		}
	}
	reads := r.reads()
	if r.Receipt != nil {
		reads = append(reads, r.Receipt)
	}
	leasing := c.beginLeasing(r, s.TS)
	fence := c.beginFence(r, s.TS)
	found, err := c.getAll(ctx, s, slices.Concat(reads, leasing.reads(), fence.reads(), c.keptBindings(r)), r.Admit)
	if err != nil {
		return Result{}, err
	}
	before, extra := found[:len(reads)], found[len(reads):]
	if r.Receipt != nil && before[len(before)-1].Value != nil {
		return c.replay(ctx, s.TS, r, before[len(before)-1])
	}
	switch held, err := leasing.check(ctx, before, extra); {
	case err != nil:
		return Result{}, err
	case held:
		return c.confirmLock(ctx, s.TS, r, before[0])
	}
	if err := leasing.keepDeadlines(ctx, before); err != nil {
		return Result{}, err
	}
	rows, refused := r.evaluate(before)
	switch {
	case !r.Writes():
		return Result{Rows: rows, Timestamp: s.TS}, refused
	case refused != nil && r.Receipt == nil:
		return Result{}, refused
	}
	if refused == nil {
		if err := fence.check(ctx, before, extra); err != nil {
			return Result{}, err
		}
	}
	writes, err := leasing.bind(ctx, r.writes(rows))
	if err == nil {
		writes, err = c.keepExpiries(ctx, s.TS, r, before, extra, writes)
	}
	if err != nil {
		return Result{}, err
	}
	if r.Receipt != nil {
		writes = append(writes, r.receipt(s.TS, rows, refused))
	}
	if refused != nil {
		reads = nil // the refusal is valid in the snapshot, whatever happens later
	}
	var commitTS uint64
	if c.Raw() {
		err = c.writeRaw(ctx, r, writes, before)
	} else {
		commitTS, err = c.commit(ctx, s.TS, writes, reads, repeated)
	}
	if err != nil {
		return Result{}, r.blameReceipt(err)
	}
	return committed(rows, commitTS), refused
}
