package txn

import (
	"bytes"
	"cmp"
	"context"
	stderrors "errors"
	"slices"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/kv/txn/mvcc"
	"github.com/shoal-kv/shoal/proto/atomicpb"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/receipt"
)

// kvAtomic validates the reads of a serializable transaction (validation.go), and commits its writes in one
// step, at a timestamp that the store chooses. Without writes it only validates, for a commit in two phases.
//
// Outside of a batch (kv/request/batch.go), it latches only the keys that it writes. With latches or lock
// records on the keys that it has read, all transactions that read one setting would wait for each other's
// raft entries. It writes ordinary commit records, so followers, feeds, backups and TiKV's clients need not
// know the command.
//
// Unlike a prewrite, it does not fail at a newer record of a key that it has not read: it commits above that
// record. So only the transaction's own rollback record stops a delayed copy of the request (T31).
type kvAtomic struct {
	writing
	context *kvrpcpb.Context
	req     *atomicpb.Request
	// invalid is the reason why the request cannot be decoded, or nil.
	invalid error
	// users are the written keys, followed by those that were only read.
	users [][]byte
	// commitTS is the timestamp that the store has chosen, or 0 if it may not choose one.
	commitTS uint64
}

// UnsupportedText is the error for a request that this store does not have.
const UnsupportedText = "this request is not supported by this server"

func newAtomic(r *request.Rules, q *kvrpcpb.RawCoprocessorRequest) *kvAtomic {
	c := &kvAtomic{writing: writing{r}, context: q.Context, req: new(atomicpb.Request)}
	if q.CoprName != atomicpb.Name {
		c.invalid = &request.InvalidError{Reason: UnsupportedText, Code: errcode.OldStore}
		return c
	}
	if err := c.req.Decode(q.Data); err != nil {
		c.invalid = invalid("the atomic command cannot be decoded: %v", err)
		return c
	}
	c.users = make([][]byte, 0, len(c.req.Writes)+len(c.req.Keys))
	for i := range c.req.Writes {
		c.users = append(c.users, c.req.Writes[i].Key)
	}
	c.users = append(c.users, c.req.Keys...)
	return c
}

func (c *kvAtomic) written() [][]byte { return c.users[:len(c.req.Writes)] }

// oldest returns the least timestamp whose records matter.
func (c *kvAtomic) oldest() uint64 { return cmp.Or(c.req.ReadAt, c.req.Start) }

func (c *kvAtomic) Needs() (request.Needs, error) {
	if c.invalid != nil {
		return request.Needs{}, c.invalid
	}
	q := c.req
	needs, err := c.needs(c.written(), q.Start, q.CommitAt)
	needs.Uses = request.Uses{Keys: c.users, Changes: len(q.Writes), OmitsKeyspaces: true}
	for _, r := range q.Ranges {
		needs.Ranges = append(needs.Ranges, request.KeyRange{Start: r.Start, End: r.End})
	}
	needs.Isolated = len(q.Keys)+len(q.Ranges) > 0
	needs.Short = len(q.Ranges) == 0 && len(c.users) <= request.FewKeys
	needs.Prewrite = request.Prewrite{StartTS: q.Start, OthersExpire: q.CommitAt > 0}
	if len(q.Writes) > 0 {
		c.needsToWrite(&needs)
	}
	return needs, cmp.Or(err, c.check())
}

// sumSize is the greatest size of a decimal int64.
const sumSize = 20

func (c *kvAtomic) needsToWrite(needs *request.Needs) {
	needs.Since = c.oldest()
	for i := range c.req.Writes {
		w := &c.req.Writes[i]
		needs.Overwrites = needs.Overwrites || !w.Read
		switch w.Op {
		case atomicpb.Put:
			needs.Prewrite.OnlyReceipt = needs.Adds == 0 && receipt.IsSmall(keyspace.TrimPrefix(w.Key), w.Value)
			needs.Adds += len(w.Key) + len(w.Value)
		case atomicpb.Add, atomicpb.Max, atomicpb.Min:
			needs.Prewrite.OnlyReceipt = false
			needs.Adds += len(w.Key) + sumSize
		}
	}
	needs.OnFullDisk = needs.Adds == 0
	needs.Batches = needs.Short
	if needs.Batches && needs.Overwrites {
		needs.Unread = func(i int) bool { return !c.req.Writes[i].Read }
	}
	needs.Commits = func(least uint64) request.Command {
		bound := *c
		bound.commitTS = least
		return &bound
	}
}

// check returns an error for a request that is invalid whatever the keys hold.
func (c *kvAtomic) check() error {
	q := c.req
	reads := len(q.Keys)+len(q.Ranges) > 0 || slices.ContainsFunc(q.Writes, func(w atomicpb.Write) bool { return w.Read })
	switch {
	case q.Start == 0 || q.ReadAt > q.Start || reads && q.ReadAt == 0:
		return invalid("a transaction that began at %d cannot have read at %d", q.Start, q.ReadAt)
	case len(q.Writes) == 0 && (q.CommitAt <= q.Start || !reads):
		return invalid("an atomic command has either writes, or reads and a commit timestamp above its start")
	case c.context.GetReplicaRead() || c.context.GetStaleRead():
		return invalid("only a leader executes an atomic command")
	}
	for i := 1; i < len(q.Writes); i++ {
		if bytes.Compare(q.Writes[i-1].Key, q.Writes[i].Key) >= 0 {
			return invalid("the writes of an atomic command must be in the order of their keys")
		}
	}
	return nil
}

// errTwoPhases ends a command whose client must commit in two phases.
var errTwoPhases = errors.NewNoStackError("the transaction must commit in two phases")

func (c *kvAtomic) Execute(ctx context.Context, snap storage.Snapshot, _ time.Time) (request.Result, error) {
	result, resp := request.Result{Version: c.oldest()}, atomicpb.Response{CommitTS: c.commitTS}
	var err error
	result.Writes, resp.Refused, err = c.write(snap, c.req.Start, func(t *mvcc.Txn) error {
		if len(c.req.Writes) == 0 {
			return c.validation(snap, t, c.req.CommitAt).run(ctx)
		}
		return c.commit(ctx, snap, t, &result, &resp)
	})
	at, repeated := stderrors.AsType[committedError](err)
	switch {
	case repeated:
		resp.CommitTS, result.Version = uint64(at), 0
	case stderrors.Is(err, errTwoPhases):
		resp = atomicpb.Response{TwoPhases: true}
	case err != nil:
		return request.Result{}, err
	case resp.Refused != nil:
		resp.CommitTS, resp.Sums = 0, nil
		result.Locked, result.Committing = resp.Refused.Locked != nil, c.awaited(resp.Refused)
	}
	result.Response = &kvrpcpb.RawCoprocessorResponse{Data: resp.Encode()}
	return result, nil
}

// awaited returns the key of a lock for whose end the command waits in the store, or nil. A transaction with
// locks of its own must not wait for one that may be waiting for it.
func (c *kvAtomic) awaited(refused *kvrpcpb.KeyError) []byte {
	switch {
	case len(c.req.Writes) == 0: // a validation
		return nil
	case c.req.CommitAt > 0: // it has locks in other regions
		return committing(refused, c.req.Start)
	}
	return committing(refused, max(c.req.Start, refused.GetLocked().GetLockVersion()+1))
}

func (*kvAtomic) Fail(f request.Failure) request.Response {
	return &kvrpcpb.RawCoprocessorResponse{RegionError: f.Region, Error: f.Text}
}

// maxVisitedUnderLatches limits the keys of ranges that a commit validates while others wait for its latches.
const maxVisitedUnderLatches = 4096

// commit validates the reads, and adds the records of the writes to t.
func (c *kvAtomic) commit(ctx context.Context, snap storage.Snapshot, t *mvcc.Txn, result *request.Result,
	resp *atomicpb.Response,
) error {
	if c.commitTS == 0 {
		return errTwoPhases
	}
	// Changes above the commit timestamp would not break serializability. But the write of a lock's former
	// holder would then succeed, ordered in the past, after the next holder has got the lock.
	v := c.validation(snap, t, keys.MaxTimestamp)
	v.limit = maxVisitedUnderLatches
	// An addition fails only if the reads are valid. Otherwise the transaction runs again, and may not add.
	var failed error
	ahead := c.Prefetch(c.context, c.written(), recordsIf(!t.Unchanged || slices.ContainsFunc(c.req.Writes, computes)))
	defer ahead.End()
	for i := range c.req.Writes {
		ahead.At(i)
		w := &c.req.Writes[i]
		key, err := encodeKey(snap.Region(), w.Key)
		if err != nil {
			return err
		}
		if i == 0 {
			err = checkOpen(t, request.EndedOn(snap, key), w.Key, key)
		}
		if err == nil {
			err = c.checkWritable(v, w, key, result)
		}
		if err != nil {
			return err
		}
		if failed == nil {
			failed = c.apply(t, w, key, resp)
		}
	}
	return cmp.Or(v.run(ctx), failed)
}

// computes reports whether a write needs the old value of its key.
func computes(w atomicpb.Write) bool { return w.Op.Computes() }

// checkOpen returns an error if the transaction has ended on its first key. ended may be nil.
func checkOpen(t *mvcc.Txn, ended *request.Ended, user, key []byte) error {
	if t.Unchanged {
		return nil
	}
	if ended != nil {
		if err := findEnded(t, ended, key); err != nil || !ended.Txns[t.StartTS] {
			return err
		}
	}
	end, err := t.Outcome(key, t.StartTS)
	switch {
	case err != nil:
		return err
	case end.CommitTS > 0:
		return committedError(end.CommitTS)
	case end.RolledBack:
		return keyError{&kvrpcpb.KeyError{Conflict: &kvrpcpb.WriteConflict{
			StartTs: t.StartTS, Key: user, Reason: kvrpcpb.WriteConflict_SelfRolledBack,
		}}}
	}
	return nil
}

// findEnded continues the search for the transactions that have ended on a key, down to the start of t.
func findEnded(t *mvcc.Txn, ended *request.Ended, key []byte) error {
	if ended.Since <= t.StartTS {
		return nil
	}
	rec, err := t.Newest(key, ended.Since-1)
	for ; err == nil && rec != nil && rec.CommitTS >= t.StartTS; rec, err = t.Older(key) {
		ended.Txns[rec.StartTS] = true
		if rec.OverlappedRollback {
			ended.Txns[rec.CommitTS] = true
		}
	}
	if err == nil {
		ended.Since = t.StartTS
	}
	return err
}

// checkWritable returns an error unless the commit's record can become the newest one of a key.
func (c *kvAtomic) checkWritable(v *validation, w *atomicpb.Write, key []byte, result *request.Result) error {
	l, err := v.Lock(key)
	switch {
	case err != nil:
		return err
	case l != nil:
		return locked(w.Key, l)
	case v.Unchanged:
		return nil
	}
	if w.Read {
		if err := v.checkRecords(v.Reader, w.Key, key); err != nil {
			return err
		}
	}
	newest, err := v.Newest(key, keys.MaxTimestamp)
	if err == nil && newest != nil && newest.CommitTS >= c.commitTS {
		// A commit just above that record could exceed the timestamp of the next reader, because the scheduler may
		// not have issued the record's timestamp yet (T29).
		result.Unissued = newest.CommitTS
		return errTwoPhases
	}
	return err
}

// apply adds the record of a write.
func (c *kvAtomic) apply(t *mvcc.Txn, w *atomicpb.Write, key []byte, resp *atomicpb.Response) error {
	l, value := keys.Lock{Kind: keys.KindPut, StartTS: t.StartTS}, w.Value
	switch w.Op {
	case atomicpb.Put:
		l.Permanent = c.has(atomicpb.Permanent)
	case atomicpb.Delete:
		l.Kind = keys.KindDelete
	case atomicpb.Add, atomicpb.Max, atomicpb.Min:
		old, err := c.operand(t, key)
		if err != nil {
			return err
		}
		if value, err = w.Op.Compute(c.shown(w.Key), old, w.By); err != nil {
			return err
		}
		l.Permanent = true // the client does not know the value, so it cannot have bound it
		if c.has(atomicpb.WithSums) {
			resp.Sums = append(resp.Sums, value)
		}
	}
	return t.CommitAtOnce(key, &l, value, c.commitTS)
}

// operand returns the value over which a write computes, or nil. A value that may expire is left to the
// client, which can keep its TTL or lease (client/keyclient/computed.go).
func (c *kvAtomic) operand(t *mvcc.Txn, key []byte) ([]byte, error) {
	rec, err := t.Change(key, keys.MaxTimestamp)
	switch {
	case err != nil || rec == nil || rec.Kind == keys.KindDelete:
		return nil, err
	case !rec.Permanent && c.has(atomicpb.KeepsExpiry):
		return nil, errTwoPhases
	}
	return t.Value(key, rec.StartTS, rec.Write.Value)
}

func (c *kvAtomic) has(option uint64) bool { return c.context.GetTxnSource()&option != 0 }

// shown returns a key as its user knows it.
func (c *kvAtomic) shown(key []byte) []byte {
	if c.context.GetApiVersion() == keyspace.V2 {
		return keyspace.TrimPrefix(key)
	}
	return key
}
