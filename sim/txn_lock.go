package sim

import (
	"slices"
	"time"

	"github.com/gogo/protobuf/proto"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/sim/world"
)

// A pessimistic transaction locks keys before it changes them, and reads their values at that time. So its
// commit is never rejected, as long as it sends heartbeats.

// lockWait is how long a client waits for locks.
const lockWait = 3 * time.Second

// lock locks keys, and returns the values of those that exist.
func (x *transaction) lock(want []string) map[string]string {
	values := make(map[string]string, len(want))
	first := !x.locks
	if first {
		x.primary, x.locks = want[0], true
		x.record.Locks()
	}
	if !x.beats {
		x.beats = true
		x.keepAlive()
	}
	end := min(x.deadline, x.cl.c.w.Now()+world.Time(lockWait))
	force := x.drawForce(want)
	for fresh, tries := true, 0; len(want) > 0 && !x.failed; tries++ {
		if fresh {
			if at := x.lockTimestamp(); at > 0 {
				x.forUpdate = at
			}
		}
		if x.forUpdate == 0 || !x.lives() || x.cl.c.w.Now() > end {
			x.fail()
			break
		}
		x.claimed = append(x.claimed, want...) // also if there is no answer
		answer, in, rest := x.send(x.lockRequest(want, first, force))
		resp, ok := answer.(*kvrpcpb.PessimisticLockResponse)
		switch {
		case !ok:
			x.fail()
		case len(resp.Errors) == 0:
			x.locked(in, resp, values)
			want, first = rest, false
		default:
			fresh = x.lockRefused(resp.Errors, tries)
		}
	}
	return values
}

// changeMind locks some keys, and then starts again, like a program whose first statement has failed. The
// next lock has another primary key. T6: the old locks, which name the former one, are removed later, or are
// left to others.
func (x *transaction) changeMind(g *group) {
	var some []string
	for _, key := range x.few(g) {
		some = append(some, string(key))
	}
	x.lock(some)
	if x.failed {
		return
	}
	x.record.Unlocked()
	x.keys, x.changes, x.primary, x.locks = nil, make(map[string]*change), "", false
	if forUpdate := x.forUpdate; world.Chance(x.cl.rng, 0.7) {
		x.cl.spawn(resolveBy, func(b *thread) {
			b.sleep(world.Between(x.cl.rng, 0, time.Second))
			b.dropLocks(some, x.at, forUpdate)
		})
	}
}

func (x *transaction) lockRequest(want []string, first, force bool) keyRequest {
	return keyRequest{name: "lock", keys: want, build: func(
		ctx *kvrpcpb.Context, _ *metapb.Region, in [][]byte,
	) proto.Message {
		req := &kvrpcpb.PessimisticLockRequest{
			Context: x.limited(ctx), PrimaryLock: []byte(x.primary), StartVersion: x.at, ForUpdateTs: x.forUpdate,
			LockTtl: x.lifetime(), IsFirstLock: first, WaitTimeout: pick[int64](x.cl.rng, -1, 0, 50), ReturnValues: true,
			MinCommitTs: x.forUpdate + 1,
		}
		if force {
			req.WakeUpMode = kvrpcpb.PessimisticLockWakeUpMode_WakeUpModeForceLock
		}
		for _, key := range in {
			req.Mutations = append(req.Mutations, &kvrpcpb.Mutation{Op: kvrpcpb.Op_PessimisticLock, Key: key})
		}
		return req
	}}
}

// lockRefused handles the errors of a request for locks. It reports whether the next request needs a new
// timestamp.
func (x *transaction) lockRefused(errs []*kvrpcpb.KeyError, tries int) (fresh bool) {
	for _, e := range errs {
		switch {
		case e.Locked != nil:
		case e.Conflict != nil:
			return true
		case e.Deadlock != nil, e.Abort != "": // the transaction has ended, or is too old
			for _, wait := range e.Deadlock.GetWaitChain() {
				x.cl.checkKeys([]*kvrpcpb.KvPair{{Key: wait.Key}})
			}
			x.fail()
			return false
		default:
			x.unexpected("lock request", e)
			x.fail()
			return false
		}
	}
	if !x.clear(errs, 0, tries) {
		x.fail()
	}
	return false
}

// locked records the locks of an answer, and the values that were read with them.
func (x *transaction) locked(in []string, resp *kvrpcpb.PessimisticLockResponse, values map[string]string) {
	for i, key := range in {
		at, value, expect := x.forUpdate, "", uint64(0)
		if len(resp.Results) > 0 { // the key may have changed since, and is locked nevertheless
			r := resp.Results[i]
			value = string(r.Value)
			if r.LockedWithConflictTs > 0 {
				at = r.LockedWithConflictTs
			}
		} else {
			value = string(resp.Values[i])
		}
		if slices.Contains(x.forced, key) { // T27: a forced request may arrive again after the lock is lost
			expect = at
		}
		x.record.Saw(key, value, at)
		x.exists[key] = value != ""
		if value != "" {
			values[key] = value
		}
		x.forUpdate = max(x.forUpdate, at)
		x.changes[key] = &change{op: kvrpcpb.Op_Lock, since: at, locked: true, expect: expect}
		x.keys = append(x.keys, key)
	}
}

// keepAlive extends the TTL of the lock on the primary key until the transaction has ended, or the client
// dies.
func (x *transaction) keepAlive() {
	x.cl.spawn(x.cl.timeout, func(t *thread) {
		for t.sleep(x.ttl/2) && !x.over && !x.dead {
			if !x.locks {
				continue
			}
			primary := x.primary // the transaction may release it while the request is repeated
			answer, _, _ := t.send(keyRequest{name: "heartbeat", keys: []string{primary}, build: func(
				ctx *kvrpcpb.Context, _ *metapb.Region, _ [][]byte,
			) proto.Message {
				return &kvrpcpb.TxnHeartBeatRequest{
					Context: ctx, PrimaryLock: []byte(primary), StartVersion: x.at, AdviseLockTtl: x.lifetime(),
				}
			}})
			if resp, ok := answer.(*kvrpcpb.TxnHeartBeatResponse); ok && resp.Error.GetTxnNotFound() == nil &&
				resp.Error != nil {
				t.unexpected("heartbeat", resp.Error)
			}
		}
	})
}
