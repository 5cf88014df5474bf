package sim

import (
	"time"

	"github.com/gogo/protobuf/proto"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/sim/isolation"
	"github.com/shoal-kv/shoal/sim/world"
)

// The usual commit has two phases. First all changes become locks (txn_prewrite.go). Then the lock on the
// primary key becomes a commit record, which decides for all keys, and the other locks follow in the
// background. In an asynchronous commit the locks themselves decide. A commit in one phase has no locks.

// commit ends the transaction.
func (x *transaction) commit() {
	if x.failed {
		x.rollBack()
		return
	}
	if len(x.keys) == 0 {
		x.record.Committed(0)
		return
	}
	x.record.Writes(x.writes())
	x.cl.rng.Shuffle(len(x.keys), func(i, j int) { x.keys[i], x.keys[j] = x.keys[j], x.keys[i] })
	switch {
	case !x.prewrite():
		x.rollBack()
	case x.chosen == 0:
		x.commitPrimary()
	default:
		x.committed(x.chosen)
		x.cl.c.result.Counts.AtOnce++
		if x.async {
			x.commitRest(x.keys, x.chosen)
		}
	}
}

// committed ends the transaction after its client has learned that it is committed.
func (x *transaction) committed(at uint64) {
	x.over, x.succeeded, x.dead = true, true, x.dead || x.abandons
	x.cl.c.result.Counts.Committed++
	for _, key := range x.keys {
		if c := x.changes[key]; useOf(key) == counters && c.op == kvrpcpb.Op_Put {
			x.cl.c.txns.took(x.at, key, amountOf(c.value))
		}
	}
	x.record.Committed(at)
}

// writes returns the changes for the history.
func (x *transaction) writes() []isolation.Write {
	writes := make([]isolation.Write, 0, len(x.keys))
	for _, key := range x.keys {
		c := x.changes[key]
		if !c.locked && !c.deferred {
			c.since = max(c.since, x.forUpdate)
		}
		writes = append(writes, isolation.Write{
			Key: key, Value: c.value, Lock: c.op == kvrpcpb.Op_Lock, Since: c.since,
			Earlier: c.earlier, Insert: c.op == kvrpcpb.Op_Insert,
		})
	}
	return writes
}

// rollBack ends a transaction that has failed. If the stores may have committed it, or may still do so, the
// outcome stays open, and only other clients may learn it. A dead client also leaves its locks to others.
func (x *transaction) rollBack() {
	x.over = true
	if x.selfDeciding && !x.lost {
		return
	}
	x.record.Aborted()
	if x.dead || len(x.keys)+len(x.claimed) == 0 {
		return
	}
	if !x.prewrites { // there are only locks
		x.cl.spawn(resolveBy, func(b *thread) { b.dropLocks(x.claimed, x.at, x.forUpdate) })
		return
	}
	x.cl.spawn(resolveBy, func(b *thread) {
		for rest := x.keys; len(rest) > 0; {
			answer, _, others := b.send(keyRequest{name: "rollback", keys: rest, build: func(
				ctx *kvrpcpb.Context, _ *metapb.Region, in [][]byte,
			) proto.Message {
				return &kvrpcpb.BatchRollbackRequest{Context: ctx, StartVersion: x.at, Keys: in}
			}})
			if answer == nil {
				return
			}
			rest = others
		}
	})
}

// lives decides at random whether the client dies now. If it does, the transaction ends without another
// request.
func (x *transaction) lives() bool {
	x.dead = x.dead || world.Chance(x.cl.rng, x.mortality)
	return !x.dead
}

// commitPrimary commits the primary key, and then the others. If there is no answer before the deadline, the
// outcome stays open.
func (x *transaction) commitPrimary() {
	for {
		at := x.timestamp()
		if at == 0 || !x.lives() {
			x.rollBack()
			return
		}
		answer, _, _ := x.send(x.commitRequest([]string{x.primary}, at))
		resp, ok := answer.(*kvrpcpb.CommitResponse)
		switch {
		case !ok:
			x.over = true
			return
		case resp.Error == nil:
			if x.triedOnePhase { // the commit in one phase may have succeeded, at another timestamp
				x.committed(0)
			} else {
				x.committed(at)
			}
			x.commitRest(x.keys, at)
			return
		case resp.Error.CommitTsExpired != nil: // a reader was faster
		case resp.Error.Retryable != "" && at < x.cl.c.txns.history.SafePoint():
			x.over = true // the record of an earlier attempt may have been deleted: this proves nothing
			return
		case resp.Error.Retryable != "":
			x.lost = true
			x.rollBack()
			return
		default:
			x.unexpected("commit", resp.Error)
			x.over = true
			return
		}
	}
}

func (x *transaction) commitRequest(keys []string, at uint64) keyRequest {
	return keyRequest{name: "commit", keys: keys, build: func(
		ctx *kvrpcpb.Context, _ *metapb.Region, in [][]byte,
	) proto.Message {
		return &kvrpcpb.CommitRequest{Context: x.limited(ctx), StartVersion: x.at, Keys: in, CommitVersion: at}
	}}
}

// commitRest commits locked keys in the background.
func (x *transaction) commitRest(rest []string, at uint64) {
	x.cl.spawn(resolveBy, func(b *thread) {
		for len(rest) > 0 && x.lives() {
			answer, _, others := b.send(x.commitRequest(rest, at))
			resp, ok := answer.(*kvrpcpb.CommitResponse)
			if !ok {
				return
			}
			if resp.Error != nil && x.at >= x.cl.c.txns.history.SafePoint() {
				x.unexpected("commit of a committed transaction", resp.Error)
			}
			rest = others
		}
	})
}

// limited sets a time limit for some of the writes. It often ends before the write.
func (x *transaction) limited(ctx *kvrpcpb.Context) *kvrpcpb.Context {
	if world.Chance(x.cl.rng, 0.05) {
		ctx.MaxExecutionDurationMs = uint64(world.Between(x.cl.rng, time.Millisecond,
			100*time.Millisecond) / time.Millisecond)
	}
	return ctx
}
