package keyclient

import (
	"context"
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// A transaction across regions commits in one of three ways. A small one that writes all keys that it has
// read, such as a transfer, commits in parallel (parallel.go). After a conflict, it commits its primary
// region last. The general way follows Percolator, with one more step:
//
//	lock the written keys → get the commit timestamp → validate the reads → commit the primary key → the others
//
// A prewrite fails at every change since the transaction's start. So a transaction that has read only the
// keys that it writes, such as a transfer, needs no validation.
//
// If all other reads are in the region of the primary key, that region needs no locks, which saves one of
// four raft entries of a transfer. An atomic command there validates and decides:
//
//	lock the keys of the other regions → commit the primary region, not below their bounds → the others
//
// Until then the primary key has no lock. Every client treats that like a prewrite that is still on its way.
// A region's bound is above the versions of all readers that have missed its locks (T34). If a store returns
// none, the client gets a timestamp after the prewrites, and commits above that.

// maxPushes is how often readers may push a transaction's commit timestamp. After that the transaction begins
// again, and the new attempt cannot be pushed. Otherwise a reader whose clock is ahead would push it forever.
// A transaction that need not validate again tolerates maxCheapPushes, because a push costs it little.
const maxPushes, maxCheapPushes = 2, 8

func (x *committer) commitInTwoPhases() (commitTS uint64, err error) {
	x.choosePrimary()
	mutations, err := x.mutations()
	if err != nil {
		return x.agree(0, err)
	}
	locked := make([]span, len(mutations))
	for i, m := range mutations {
		// Each lock contains the primary key, and the locks of a request must fit into a raft entry.
		locked[i] = span{Range: keyrange.Range{Start: m.Key}, index: i, size: len(m.Value) + len(x.primary())}
	}
	err = errManyRegions
	if n := x.writesAtPrimary(); n > 0 && x.mayCommitInParallel() {
		commitTS, err = x.commitInParallel(locked, mutations)
	} else if n > 0 {
		commitTS, err = x.commitPrimaryLast(n, slices.Clone(locked[n:]), mutations)
		if err != errManyRegions {
			locked = locked[n:]
		}
	}
	if err == errManyRegions {
		commitTS, locked, err = x.commitPrimaryFirst(locked, mutations)
	}
	commitTS, err = x.agree(commitTS, err)
	if len(locked) > 0 && errcode.Of(err) != errcode.Undetermined {
		x.env.Background(x.ctx, func(ctx context.Context) { x.finish(ctx, locked, commitTS) })
	}
	return commitTS, err
}

// choosePrimary moves the shortest key of a large transaction to the front. With a primary key of 8 KiB,
// 100,000 locks would have 800 MiB. A repeatable commit keeps its least key as the primary key, so that all
// its copies use the same one.
func (x *committer) choosePrimary() {
	if x.Repeatable || x.isSmall() {
		return
	}
	shortest := 0
	for i := range x.Writes {
		if len(x.Writes[i].Key) < len(x.Writes[shortest].Key) {
			shortest = i
		}
	}
	x.Writes[0], x.Writes[shortest] = x.Writes[shortest], x.Writes[0]
}

// commitPrimaryFirst locks all keys, and commits the primary one. It returns the keys that may still be
// locked.
func (x *committer) commitPrimaryFirst(locked []span, mutations []*kvrpcpb.Mutation) (uint64, []span, error) {
	defer x.startHeartbeats()()
	keys, kind := slices.Clone(locked), pushable
	if x.Repeated {
		kind = firm
	}
	if !x.isSmall() {
		// Only the primary lock gets heartbeats. If other locks came long before it, a reader would find them
		// expired, and roll the transaction back.
		began := x.env.Now()
		if err := x.prewrite(keys[:1:1], mutations, kind); err != nil {
			return 0, locked, err
		}
		if keys = keys[1:]; x.env.Now()-began > heartbeatEvery { // the TTL is from before that wait
			x.heartbeat(x.ctx)
		}
	}
	if err := x.prewrite(keys, mutations, kind); err != nil {
		return 0, locked, err
	}
	return x.decide(locked, x.readsToValidate())
}

// writesAtPrimary returns the number of writes in the primary key's region if one atomic command there can
// validate all reads that no prewrite protects. Otherwise it returns 0.
func (x *committer) writesAtPrimary() int {
	r := x.regions.find(x.primary())
	if r == nil || x.keepsBindings || x.Repeatable || !x.isSmall() || x.ReadAt != 0 && x.ReadAt < x.Start {
		return 0
	}
	n := slices.IndexFunc(x.Writes, func(w Write) bool { return !r.Contains(w.Key) })
	if n <= 0 || !x.upTo(n).isWithin(r) {
		return 0
	}
	return n
}

// upTo returns the committer of the first writes and of all reads.
func (x *committer) upTo(writes int) *committer {
	first := *x
	first.Writes = x.Writes[:writes]
	return &first
}

// commitPrimaryLast locks the other keys, and then commits the first writes at once. After errManyRegions the
// transaction must continue with an ordinary prewrite.
func (x *committer) commitPrimaryLast(writes int, others []span, mutations []*kvrpcpb.Mutation) (_ uint64, err error) {
	if err := x.prewrite(others, mutations, bounded); err != nil {
		return 0, err
	}
	first := x.upTo(writes)
	if !x.unbounded {
		first.above = x.bound - 1
	} else if first.above, err = x.Timestamp(x.ctx); err != nil {
		return 0, err
	}
	return first.commitAtOnce()
}

// mutations returns those of the prewrites, beginning with the primary key.
func (x *committer) mutations() ([]*kvrpcpb.Mutation, error) {
	computed, err := x.compute()
	if err != nil {
		return nil, err
	}
	all := make([]*kvrpcpb.Mutation, 0, len(x.Writes))
	for _, w := range x.Writes {
		m := &kvrpcpb.Mutation{Key: w.Key, Value: w.Value}
		switch w.Op {
		case atomicpb.Delete:
			m.Op = kvrpcpb.Op_Del
		case atomicpb.Add, atomicpb.Max, atomicpb.Min:
			if x.Sums != nil {
				x.Sums[string(computed[0].Key)] = computed[0].Next
			}
			m.Value, computed = computed[0].Next, computed[1:]
		}
		all = append(all, m)
	}
	return all, nil
}

// readsToValidate returns the reads that no prewrite protects.
func (x *committer) readsToValidate() []span {
	reads := keySpans(x.Keys)
	for _, w := range x.Writes {
		if w.Read && x.ReadAt < x.Start {
			reads = append(reads, span{Range: keyrange.Range{Start: w.Key}})
		}
	}
	for _, r := range x.Ranges {
		if !r.Empty() {
			reads = append(reads, span{Range: r, isRange: true})
		}
	}
	return reads
}

// lockKind is a way to lock keys.
type lockKind uint8

const (
	// firm locks make their readers wait.
	firm lockKind = iota
	// pushable locks have a min_commit_ts. A reader need not wait: it pushes that above its version.
	pushable
	// bounded locks are firm ones whose prewrites ask for a bound.
	bounded
	// deciding locks are those of an asynchronous commit. Their prewrites return a bound too.
	deciding
)

// prewrite locks all keys. It waits for the locks of older transactions, and fails at those of younger ones,
// so that no cycle of waits can form.
func (x *committer) prewrite(keys []span, mutations []*kvrpcpb.Mutation, kind lockKind) error {
	o, waits, sent := x.begin(x.ctx), 0, time.Duration(0)
	minCommitTS, size := uint64(0), x.size()
	o.option = x.options &^ atomicpb.KeepsExpiry
	switch kind {
	case pushable:
		minCommitTS = x.Start + 1
	case bounded:
		o.option |= atomicpb.WithBound
	}
	defer func() { x.mayStillLock = x.mayStillLock || o.lost }()
	first := x.isSmall() || len(keys) == 1 && keys[0].index == 0
	return o.sendAll(keys, func(in []span, to *kvrpcpb.Context) Request {
		sent = x.env.Now()
		req := &kvrpcpb.PrewriteRequest{
			Context: to, PrimaryLock: x.primary(), StartVersion: x.Start, LockTtl: x.ttl(size), MinCommitTs: minCommitTS,
			TxnSize: uint64(len(in)), Mutations: make([]*kvrpcpb.Mutation, len(in)),
		}
		for i, s := range in {
			req.Mutations[i] = mutations[s.index]
		}
		if req.UseAsyncCommit = kind == deciding; req.UseAsyncCommit && in[0].index == 0 {
			req.Secondaries = x.secondaries()
		}
		return req
	}, func(in []span, call *Call) ([]span, error) {
		if first && waits == 0 {
			x.noteFirstPrewrite(sent)
		}
		var locks []*kvrpcpb.LockInfo
		resp := call.Response.(*kvrpcpb.PrewriteResponse)
		for _, e := range resp.Errors {
			if e.Locked == nil {
				x.mayStillLock = isUnclear(call, e)
				return nil, x.refusal(call, e)
			}
			if e.Locked.LockVersion > x.Start {
				return nil, x.yield(e.Locked)
			}
			locks = append(locks, e.Locked)
		}
		if len(locks) == 0 {
			x.bound, x.unbounded = max(x.bound, resp.MinCommitTs), x.unbounded || resp.MinCommitTs == 0
			return nil, nil
		}
		waits++
		if kind == deciding {
			return in, x.resolveOrYield(locks)
		}
		return in, x.awaitLocks(&o, waits-1, locks...)
	})
}

// yield returns the conflict with a lock for which the transaction must not wait. It resolves the lock, or
// the lock of a dead client would make each attempt fail.
func (x *committer) yield(lock *kvrpcpb.LockInfo) error {
	if _, _, err := x.resolve(x.ctx, []*kvrpcpb.LockInfo{lock}, 0); err != nil {
		return err
	}
	return x.conflict(lock.Key)
}

// decide commits the primary key of a transaction whose keys are all locked. It returns the keys that are
// still locked.
func (x *committer) decide(locked, reads []span) (commitTS uint64, rest []span, err error) {
	for pushes := 0; ; pushes++ {
		if commitTS, err = x.Timestamp(x.ctx); err != nil {
			return 0, locked, err
		}
		// T30: a validation holds only for its own timestamp, so each new one needs another.
		if err := x.validate(slices.Clone(reads), commitTS); err != nil {
			return 0, locked, err
		}
		o := x.begin(x.ctx)
		o.once = true
		call, err := o.send(func() (*route, error) { return x.locate(x.ctx, x.primary()) },
			func(r *route, to *kvrpcpb.Context) Request {
				var first []span
				first, rest = x.withPrimary(r, locked)
				return &kvrpcpb.CommitRequest{Context: to, StartVersion: x.Start, CommitVersion: commitTS, Keys: keysOf(first)}
			})
		if err == errLost {
			commitTS, err = x.settleLost(&o)
			return commitTS, locked, err
		}
		if err != nil {
			return 0, locked, err
		}
		switch refused := call.Response.(*kvrpcpb.CommitResponse).Error; {
		case refused == nil:
			return commitTS, rest, nil
		case refused.Abort != "":
			commitTS, err = x.settleRefusal(call.keyFailure(refused))
			return commitTS, locked, err
		case refused.CommitTsExpired == nil:
			return 0, locked, x.refusal(call, refused)
		case pushes >= maxPushes && len(reads) > 0, pushes >= maxCheapPushes:
			return 0, locked, x.conflict(refused.CommitTsExpired.Key)
		}
		if err := o.pause(pushes - maxPushes); err != nil { // a reader whose clock is ahead may have pushed it
			return 0, locked, err
		}
	}
}

// withPrimary separates the first keys, which one request can commit together with the primary key.
func (x *committer) withPrimary(r *route, locked []span) (first, rest []span) {
	if x.Repeatable { // a copy may have committed the primary key at another timestamp
		return locked[:1], locked[1:]
	}
	n, size := 0, 0
	for ; n < min(len(locked), batchSpans) && size < batchBytes && r.Contains(locked[n].Start); n++ {
		size += len(locked[n].Start)
	}
	return locked[:n], locked[n:]
}

// validate returns a conflict if a read is outdated at a commit timestamp. It waits for no lock, because the
// owner of that lock may be validating one of this transaction's keys.
func (x *committer) validate(reads []span, commitTS uint64) error {
	o := x.begin(x.ctx)
	return o.sendAll(reads, func(in []span, to *kvrpcpb.Context) Request {
		req := atomicpb.Request{Start: x.Start, ReadAt: x.ReadAt, CommitAt: commitTS}
		for _, s := range in {
			if s.isRange {
				req.Ranges = append(req.Ranges, s.Range)
			} else {
				req.Keys = append(req.Keys, s.Start)
			}
		}
		return &kvrpcpb.RawCoprocessorRequest{Context: to, CoprName: atomicpb.Name, Data: req.Encode()}
	}, func(_ []span, call *Call) ([]span, error) {
		resp, err := atomicAnswer(call)
		switch {
		case err != nil || resp.Refused == nil:
			return nil, err
		case resp.Refused.Locked != nil:
			return nil, x.yield(resp.Refused.Locked)
		}
		return nil, x.refusal(call, resp.Refused)
	})
}

// finish commits the remaining keys, or rolls them back if commitTS is 0. If it fails, the next client that
// meets one of the locks resolves it.
func (x *committer) finish(ctx context.Context, locked []span, commitTS uint64) {
	o := x.begin(ctx)
	_ = o.sendAll(locked, func(in []span, to *kvrpcpb.Context) Request {
		if commitTS == 0 {
			return &kvrpcpb.BatchRollbackRequest{Context: to, StartVersion: x.Start, Keys: keysOf(in)}
		}
		return &kvrpcpb.CommitRequest{Context: to, StartVersion: x.Start, CommitVersion: commitTS, Keys: keysOf(in)}
	}, func([]span, *Call) ([]span, error) { return nil, nil })
}
