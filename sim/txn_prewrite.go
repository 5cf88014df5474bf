package sim

import (
	"math"
	"time"

	"github.com/gogo/protobuf/proto"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/sim/world"
)

// way is the kind of commit that a transaction requests. The stores may refuse it, and then the commit has
// two phases.
type way struct {
	// async requests an asynchronous commit: the transaction is committed as soon as all its keys are locked.
	// onePhase requests a commit in one phase, which is possible if one request has all its keys.
	async, onePhase bool
	// divided is set once a prewrite has had only some of the keys.
	divided bool
	// minCommitTS and maxCommitTS limit the commit timestamp that the stores choose, and chosen is that
	// timestamp.
	minCommitTS, maxCommitTS, chosen uint64
	// selfDeciding is set when the transaction may be committed without another request of its client, and
	// triedOnePhase when one of its requests may have committed it.
	selfDeciding, triedOnePhase bool
	// lost is set if it is certain that the transaction is not committed.
	lost bool
}

// chooseWay draws the kind of commit. In most transactions, the commit timestamp must be above those of all
// transactions that have ended. In the others, it need only be above the versions of the readers that the
// stores know.
func (x *transaction) chooseWay() bool {
	x.async, x.onePhase = world.Chance(x.cl.rng, 0.6), world.Chance(x.cl.rng, 0.5)
	if !x.async && !x.onePhase {
		return true
	}
	now := x.timestamp()
	if world.Chance(x.cl.rng, 0.05) { // a pause, in which there are new readers and leaders
		x.sleep(world.Between(x.cl.rng, 0, time.Second))
	}
	limit := pick(x.cl.rng, 2*time.Second, 2*time.Second, 10*time.Millisecond)
	x.maxCommitTS = now + timestamp.Span(limit)
	if world.Chance(x.cl.rng, 0.7) {
		x.minCommitTS = now + 1
	}
	return now > 0
}

// prewrite locks all keys. It returns false if the transaction cannot be committed.
func (x *transaction) prewrite() bool {
	x.prewrites = true
	if !x.chooseWay() {
		return false
	}
	size := uint64(len(x.keys))
	for rest, tries := x.keys, 0; len(rest) > 0; tries++ {
		if !x.lives() {
			return false
		}
		var one bool
		answer, in, others := x.send(keyRequest{name: "prewrite", keys: rest, build: func(
			ctx *kvrpcpb.Context, _ *metapb.Region, in [][]byte,
		) proto.Message {
			one = x.onePhase && len(in) == len(x.keys)
			x.divided = x.divided || len(in) < len(x.keys)
			return x.prewriteRequest(ctx, in, size, one)
		}})
		resp, ok := answer.(*kvrpcpb.PrewriteResponse)
		switch {
		case !ok:
			return false
		case len(resp.Errors) == 0:
			x.prewritten(resp, one)
			rest, tries = others, 0
		case !x.wins(resp.Errors) || !x.clear(resp.Errors, x.at, tries):
			return false
		}
		if len(in) < len(x.keys) {
			size = math.MaxUint64 // the number of changes in a region is no longer known
		}
	}
	return x.chosen > 0 || x.lives()
}

func (x *transaction) prewriteRequest(
	ctx *kvrpcpb.Context, in [][]byte, size uint64, onePhase bool,
) *kvrpcpb.PrewriteRequest {
	req := &kvrpcpb.PrewriteRequest{
		Context: x.limited(ctx), PrimaryLock: []byte(x.primary), StartVersion: x.at, LockTtl: x.lifetime(), TxnSize: size,
		MinCommitTs: max(x.at+1, x.forUpdate+1, x.minCommitTS), MaxCommitTs: x.maxCommitTS, ForUpdateTs: x.forUpdate,
		UseAsyncCommit: x.async, TryOnePc: onePhase,
		AssertionLevel: pick(x.cl.rng, kvrpcpb.AssertionLevel_Off, kvrpcpb.AssertionLevel_Fast,
			kvrpcpb.AssertionLevel_Strict),
	}
	x.selfDeciding = x.selfDeciding || x.async || onePhase
	x.triedOnePhase = x.triedOnePhase || onePhase
	if x.async && x.forUpdate > 0 {
		req.LockTtl = max(req.LockTtl, keys.Physical(x.maxCommitTS)-keys.Physical(x.at)+1)
	}
	for _, key := range in {
		if string(key) == x.primary && x.async {
			req.Secondaries = x.secondaries()
		}
		c := x.changes[string(key)]
		for _, value := range c.earlier {
			x.mutate(req, key, &change{op: kvrpcpb.Op_Put, value: value, locked: c.locked})
		}
		x.mutate(req, key, c)
	}
	return req
}

// mutate adds a change to a request. If a key has several changes, the last one counts.
func (x *transaction) mutate(req *kvrpcpb.PrewriteRequest, key []byte, c *change) {
	if c.expect > 0 {
		req.ForUpdateTsConstraints = append(req.ForUpdateTsConstraints,
			&kvrpcpb.PrewriteRequest_ForUpdateTSConstraint{
				Index: uint32(len(req.Mutations)), ExpectedForUpdateTs: c.expect,
			})
	}
	req.Mutations = append(req.Mutations, &kvrpcpb.Mutation{
		Op: c.op, Key: key, Value: []byte(c.value), Assertion: x.assertion(string(key), c),
	})
	if x.forUpdate > 0 {
		action := kvrpcpb.PrewriteRequest_SKIP_PESSIMISTIC_CHECK
		if c.locked {
			action = kvrpcpb.PrewriteRequest_DO_PESSIMISTIC_CHECK
		} else if c.deferred {
			action = kvrpcpb.PrewriteRequest_DO_CONSTRAINT_CHECK
		}
		req.PessimisticActions = append(req.PessimisticActions, action)
	}
}

// assertion states whether a key exists, if the transaction knows that. A store that returns an assertion
// error contradicts its own earlier answer.
func (x *transaction) assertion(key string, c *change) kvrpcpb.Assertion {
	exists, known := x.exists[key]
	switch {
	case !known || c.op == kvrpcpb.Op_Lock || x.forUpdate > 0 && !c.locked:
		return kvrpcpb.Assertion_None
	case exists:
		return kvrpcpb.Assertion_Exist
	}
	return kvrpcpb.Assertion_NotExist
}

// secondaries returns all keys but the primary one.
func (x *transaction) secondaries() (keys [][]byte) {
	for _, key := range x.keys {
		if key != x.primary {
			keys = append(keys, []byte(key))
		}
	}
	return keys
}

// prewritten records the commit timestamp in an answer.
//
// client-go fails if a commit in one phase gets the answer of an asynchronous one. It never requests one
// phase after it has divided its keys, but this client does, when their regions have merged. An earlier
// prewrite may then have left an asynchronous lock, so the store must continue in that way.
func (x *transaction) prewritten(resp *kvrpcpb.PrewriteResponse, onePhase bool) {
	mayBeAsync := !onePhase || x.async && x.divided
	switch {
	case resp.OnePcCommitTs > 0 && !onePhase, !mayBeAsync && resp.OnePcCommitTs == 0 && resp.MinCommitTs > 0:
		x.unexpected("prewrite", resp)
	case resp.OnePcCommitTs > 0:
		x.chosen, x.async = resp.OnePcCommitTs, false // there are no locks
	case resp.MinCommitTs == 0:
		x.async, x.onePhase, x.chosen = false, false, 0
	case x.async:
		x.chosen = max(x.chosen, resp.MinCommitTs)
	}
}

// wins returns false if the transaction has lost against another one, or was rolled back. True means that it
// is only blocked by locks.
func (x *transaction) wins(errs []*kvrpcpb.KeyError) bool {
	for _, e := range errs {
		switch {
		case e.Locked != nil && (x.forUpdate > 0 || e.Locked.LockVersion < x.at):
		case e.Conflict != nil:
			x.lost = true // a newer version stays
			return false
		case e.Locked != nil, e.AlreadyExist != nil:
			return false
		case e.Abort != "" && (x.forUpdate > 0 || x.at < x.cl.c.txns.history.SafePoint()):
			return false
		default:
			x.unexpected("prewrite", e)
			return false
		}
	}
	return true
}
