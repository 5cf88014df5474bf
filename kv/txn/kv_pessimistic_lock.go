package txn

import (
	"cmp"
	"context"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/internal/userdata"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/request/lockwait"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/kv/txn/mvcc"
	"github.com/shoal-kv/shoal/proto/errtext"
)

// kvPessimisticLock locks keys before the new values are known. It locks all keys of the request or none. It
// waits for other transactions' locks.
//
// The transaction has read its data as of for_update_ts, so a newer version is a conflict: the client gets a
// new timestamp and reads again. With force_lock, the key is locked despite the conflict, and the answer has
// the new value, with which the client must continue.
//
// A request that arrives late may lock a key of a transaction that has ended. The next client that
// meets this lock resolves it.
type kvPessimisticLock struct {
	writing
	req *kvrpcpb.PessimisticLockRequest
	// issued is the newest timestamp that the scheduler is known to have issued. A lock is not forced if the key
	// has a later commit, whose timestamp a store has chosen: the scheduler could issue the same timestamp to
	// this transaction, and the two records would have the same key. The store then fetches a timestamp, and
	// runs the command again.
	issued uint64
}

func (c kvPessimisticLock) force() bool {
	return c.req.WakeUpMode == kvrpcpb.PessimisticLockWakeUpMode_WakeUpModeForceLock
}

// oldest returns the least timestamp of the records that matter: the transaction's own end, and all that its
// client has not read. T27: a program may lock with a timestamp that it fetched before the transaction began.
func (c kvPessimisticLock) oldest() uint64 { return min(c.req.StartVersion, c.req.ForUpdateTs+1) }

// readsAt returns the version that gc must have kept. It is never 0, which would skip that check.
func (c kvPessimisticLock) readsAt() uint64 {
	return max(1, min(c.req.StartVersion, c.req.ForUpdateTs))
}

func (c kvPessimisticLock) Needs() (request.Needs, error) {
	users := request.KeysOf(c.req.Mutations)
	needs, err := c.needs(users, c.req.StartVersion, c.req.ForUpdateTs)
	needs.Uses = request.Uses{Keys: users, Others: [][]byte{c.req.PrimaryLock}}
	needs.Since = c.oldest()
	needs.Short, needs.Newest = true, request.Newest(needs.Newest, c.req.MinCommitTs)
	if c.force() {
		needs.Issued = func(newest uint64) request.Command {
			c.issued = newest
			return c
		}
	}
	return needs, cmp.Or(c.check(users), err)
}

// check returns an error for a request that is invalid whatever the keys hold.
func (c kvPessimisticLock) check(users [][]byte) error {
	for _, m := range c.req.Mutations {
		if m.GetOp() != kvrpcpb.Op_PessimisticLock {
			return invalid("a lock request cannot perform %s", m.GetOp())
		}
	}
	switch {
	case c.force() && len(users) != 1:
		return invalid("a lock request that forces its lock must have one key")
	case c.req.LockOnlyIfExists && !c.req.ReturnValues:
		return invalid("a lock request for existing keys must ask for their values")
	}
	return c.checkMinCommit(c.req.MinCommitTs)
}

func (c kvPessimisticLock) Execute(ctx context.Context, snap storage.Snapshot, _ time.Time) (request.Result, error) {
	results := make([]*kvrpcpb.PessimisticLockKeyResult, len(c.req.Mutations))
	var blocked *request.Blocked
	size, onlyNew, unissued := 0, true, uint64(0)
	writes, refused, err := c.write(snap, c.req.StartVersion, func(t *mvcc.Txn) error {
		ahead := c.prefetch(t)
		defer ahead.End()
		for i, m := range c.req.Mutations { // a repeated key gets the same lock twice
			ahead.At(i)
			if err := ctx.Err(); err != nil {
				return err
			}
			key, err := encodeKey(snap.Region(), m.Key)
			if err != nil {
				return err
			}
			l, err := t.Lock(key)
			switch {
			case err != nil:
				return err
			case l != nil && l.StartTS != t.StartTS:
				blocked = c.wait(m.Key, key, l)
				return locked(m.Key, l)
			}
			p := pessimisticLock{Txn: t, c: c, m: m, key: key, own: l}
			results[i], err = p.lock()
			if onlyNew, unissued = onlyNew && l == nil, p.unissued; err != nil {
				return err
			}
			size += len(results[i].Value)
			if err := c.Limits.CheckResponse(size); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return request.Result{}, err
	}
	if refused != nil {
		return request.Result{
			Version: c.readsAt(), Response: c.refuse(refused), Blocked: blocked, Unissued: unissued,
		}, nil
	}
	return request.Result{
		Version: c.readsAt(), Writes: writes, Response: c.respond(results), OnlyNewLocks: onlyNew,
	}, nil
}

func (c kvPessimisticLock) prefetch(t *mvcc.Txn) request.Prefetcher {
	load := recordsIf(!t.Unchanged || c.req.CheckExistence)
	if c.req.ReturnValues {
		load = mvcc.LoadValue
	}
	return c.Prefetch(c.req.Context, request.KeysOf(c.req.Mutations), load)
}

// respond returns the answer after all keys were locked.
func (c kvPessimisticLock) respond(results []*kvrpcpb.PessimisticLockKeyResult) request.Response {
	if c.force() {
		return &kvrpcpb.PessimisticLockResponse{Results: results}
	}
	resp := &kvrpcpb.PessimisticLockResponse{}
	for _, r := range results {
		if c.req.ReturnValues {
			resp.Values = append(resp.Values, r.Value)
		}
		if c.req.ReturnValues || c.req.CheckExistence {
			resp.NotFounds = append(resp.NotFounds, !r.Existence)
		}
	}
	return resp
}

// refuse returns the answer for a key error.
func (c kvPessimisticLock) refuse(refused *kvrpcpb.KeyError) request.Response {
	resp := &kvrpcpb.PessimisticLockResponse{Errors: []*kvrpcpb.KeyError{refused}}
	if c.force() {
		resp.Results = []*kvrpcpb.PessimisticLockKeyResult{{Type: kvrpcpb.PessimisticLockKeyResultType_LockResultFailed}}
	}
	return resp
}

func (c kvPessimisticLock) Fail(f request.Failure) request.Response {
	if refused := f.KeyError(); refused != nil {
		return c.refuse(refused)
	}
	return &kvrpcpb.PessimisticLockResponse{RegionError: f.Region}
}

// wait describes how the request waits for another transaction's lock. It returns nil if the request does not
// wait.
func (c kvPessimisticLock) wait(user, key []byte, l *keys.Lock) *request.Blocked {
	if c.req.WaitTimeout < 0 {
		return nil
	}
	b := &request.Blocked{
		Edge: lockwait.Edge{
			Txn: c.req.StartVersion, Owner: l.StartTS, Key: user, Tag: c.req.GetContext().GetResourceGroupTag(),
		},
		Lock: key, Expires: request.LockExpires(l), ForUpdateTS: c.req.ForUpdateTs,
		Limit: lockwait.MaxWait, Resumes: c.force(),
		Released: func(by lockwait.Release) request.Response {
			return c.refuse(&kvrpcpb.KeyError{Conflict: c.conflict(user, by.Owner, by.CommitTS)})
		},
	}
	if ms := c.req.WaitTimeout; ms > 0 && ms < lockwait.MaxWait.Milliseconds() {
		b.Limit = time.Duration(ms) * time.Millisecond
	}
	if !c.req.IsFirstLock {
		b.Deadlock = func(cycle []lockwait.Edge) request.Response {
			return c.refuse(&kvrpcpb.KeyError{Deadlock: deadlockError(cycle)})
		}
	}
	return b
}

func (c kvPessimisticLock) conflict(user []byte, startTS, commitTS uint64) *kvrpcpb.WriteConflict {
	return &kvrpcpb.WriteConflict{
		StartTs: c.req.StartVersion, ConflictTs: startTS, ConflictCommitTs: commitTS, Key: user, Primary: c.req.PrimaryLock,
		Reason: kvrpcpb.WriteConflict_PessimisticRetry,
	}
}

// pessimisticLock locks one key.
type pessimisticLock struct {
	*mvcc.Txn
	c   kvPessimisticLock
	m   *kvrpcpb.Mutation
	key []byte
	// own is the lock that the transaction already has, or nil.
	own *keys.Lock
	// unissued is the commit timestamp that prevents a forced lock, or 0.
	unissued uint64
}

func (p *pessimisticLock) lock() (*kvrpcpb.PessimisticLockKeyResult, error) {
	var conflict *kvrpcpb.WriteConflict
	at := p.c.req.ForUpdateTs
	switch {
	case p.own != nil && p.own.Kind != keys.KindPessimistic:
		return nil, aborted(errtext.LockTypeNotMatch+": transaction %d has already prewritten %v",
			p.StartTS, userdata.Key(p.m.Key))
	case p.own != nil && p.c.force() && p.own.ForUpdateTS > at: // it was handed over, or the first answer was lost
		at = p.own.ForUpdateTS
		if conflict = p.c.conflict(p.m.Key, 0, at); at > p.c.issued {
			p.unissued = at
			return nil, keyError{&kvrpcpb.KeyError{Conflict: conflict}}
		}
	case p.own != nil && p.own.ForUpdateTS <= at:
		// The key has not changed since the own lock. T27: a lock as of a later timestamp does not show that. The
		// client may never have had its answer, and would read an older value.
	case !p.Unchanged:
		var err error
		if conflict, err = p.checkRecords(); err != nil {
			return nil, err
		}
		if conflict != nil {
			at = conflict.ConflictCommitTs
		}
	}
	result, err := p.read(at, conflict)
	if err != nil || p.c.req.LockOnlyIfExists && !result.Existence {
		return result, err
	}
	l := keys.Lock{
		Kind: keys.KindPessimistic, Primary: p.c.req.PrimaryLock, StartTS: p.StartTS,
		TTL: min(p.c.req.LockTtl, request.MaxLockTTL), ForUpdateTS: at, MinCommitTS: p.c.req.MinCommitTs,
		LockedWithConflict: conflict != nil,
	}
	if own := p.own; own != nil {
		if own.ForUpdateTS >= at {
			return result, nil
		}
		l.TTL, l.MinCommitTS = max(l.TTL, request.LockTTL(own)), max(l.MinCommitTS, own.MinCommitTS)
		l.LockedWithConflict = own.LockedWithConflict
	}
	p.RewriteLock(p.key, &l)
	return result, nil
}

// checkRecords returns a conflict if the key has changed since the transaction read it. If the lock is not
// forced, it returns the conflict as an error.
func (p *pessimisticLock) checkRecords() (conflict *kvrpcpb.WriteConflict, err error) {
	newest, err := p.Newest(p.key, keys.MaxTimestamp)
	if err != nil || newest == nil || newest.CommitTS < p.c.oldest() {
		return nil, err
	}
	if newest.CommitTS > p.c.req.ForUpdateTs {
		conflict = p.c.conflict(p.m.Key, newest.StartTS, newest.CommitTS)
		if p.c.force() && newest.CommitTS > p.c.issued {
			p.unissued = newest.CommitTS
		}
		if !p.c.force() || p.unissued > 0 {
			return nil, keyError{&kvrpcpb.KeyError{Conflict: conflict}}
		}
	}
	switch end, err := p.Outcome(p.key, p.StartTS); {
	case err != nil:
		return nil, err
	case end.RolledBack:
		return nil, aborted(errtext.PessimisticLockRolledBack+": transaction %d was rolled back on %v",
			p.StartTS, userdata.Key(p.m.Key))
	case end.CommitTS > 0:
		return nil, aborted(errtext.Committed+": transaction %d was committed at %d", p.StartTS, end.CommitTS)
	}
	return conflict, nil
}

// read returns what the request asks about the key's value, and an error if the key must not exist but does.
func (p *pessimisticLock) read(at uint64, conflict *kvrpcpb.WriteConflict) (*kvrpcpb.PessimisticLockKeyResult, error) {
	result, req := &kvrpcpb.PessimisticLockKeyResult{}, p.c.req
	unique := p.m.Assertion == kvrpcpb.Assertion_NotExist
	if conflict != nil {
		result.Type = kvrpcpb.PessimisticLockKeyResultType_LockResultLockedWithConflict
		result.LockedWithConflictTs = at
	} else if !req.ReturnValues && !req.CheckExistence && !unique {
		return result, nil
	}
	value, _, err := p.Get(p.key, at)
	if err != nil {
		return nil, err
	}
	result.Existence = value != nil
	if req.ReturnValues || conflict != nil {
		result.Value = value
	}
	switch wrong := unique && result.Existence; {
	case conflict != nil && (wrong || req.LockOnlyIfExists && !result.Existence):
		return nil, keyError{&kvrpcpb.KeyError{Conflict: conflict}}
	case wrong:
		return nil, keyError{&kvrpcpb.KeyError{AlreadyExist: &kvrpcpb.AlreadyExist{Key: p.m.Key}}}
	}
	return result, nil
}

// deadlockError describes a cycle of waits to its last transaction. The transaction before it in the cycle
// waits for a key that the last one has locked. Clients compare that key's hash with the keys of the failed
// call.
func deadlockError(cycle []lockwait.Edge) *kvrpcpb.Deadlock {
	own, held := cycle[len(cycle)-1], cycle[len(cycle)-2].Key
	e := &kvrpcpb.Deadlock{
		LockTs: own.Owner, LockKey: own.Key, DeadlockKeyHash: lockwait.KeyHash(held), DeadlockKey: held,
	}
	for _, wait := range cycle {
		entry := wait.Entry()
		e.WaitChain = append(e.WaitChain, &entry)
	}
	return e
}
