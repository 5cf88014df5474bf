package txn

import (
	"bytes"
	"context"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/internal/userdata"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/kv/txn/mvcc"
	"github.com/shoal-kv/shoal/proto/errtext"
)

// kvBatchRollback rolls a transaction back on some keys. On a key without its lock it also writes a record,
// which makes a late prewrite fail, unless the key has a newer one (isOvertaken).
type kvBatchRollback struct {
	writing
	req *kvrpcpb.BatchRollbackRequest
}

func (c kvBatchRollback) Needs() (request.Needs, error) {
	needs, err := c.needs(c.req.Keys, c.req.StartVersion)
	needs.Short = true
	return needs, err
}

func (c kvBatchRollback) Execute(ctx context.Context, snap storage.Snapshot, _ time.Time) (request.Result, error) {
	writes, refused, err := c.write(snap, c.req.StartVersion, func(t *mvcc.Txn) error {
		return eachKey(ctx, snap, c.req.Keys, func(i int, key []byte) error {
			return rollBackKey(t, c.req.Keys[i], key)
		})
	})
	return request.Result{Writes: writes, Response: &kvrpcpb.BatchRollbackResponse{Error: refused}}, err
}

func (kvBatchRollback) Fail(f request.Failure) request.Response {
	return &kvrpcpb.BatchRollbackResponse{RegionError: f.Region, Error: f.KeyError()}
}

// rollBackKey rolls a transaction back on one key. It succeeds if the transaction was already rolled back
// there.
func rollBackKey(t *mvcc.Txn, user, key []byte) error {
	l, end, err := ownState(t, key)
	switch {
	case err != nil:
		return err
	case end.CommitTS > 0:
		return aborted(errtext.Committed+": transaction %d was committed at %d on %v",
			t.StartTS, end.CommitTS, userdata.Key(user))
	case l == nil && !end.RolledBack:
		if overtaken, err := isOvertaken(t, key); err != nil || overtaken {
			return err
		}
	}
	return rollBack(t, key, l, end, l != nil && bytes.Equal(l.Primary, user))
}

// isOvertaken reports whether a key has a record that is newer than the transaction's start, or is sure to
// get one. T3: the transaction then needs no rollback record there, which a later rollback could remove
// anyway. This is the usual case after a write conflict, and on a hot key these records would be most of the
// writes.
//
// A younger transaction's prewritten lock always ends with a record. A pessimistic lock may end without one.
func isOvertaken(t *mvcc.Txn, key []byte) (bool, error) {
	l, err := t.Lock(key)
	if err != nil || l != nil && l.StartTS > t.StartTS && l.Kind != keys.KindPessimistic {
		return true, err
	}
	newest, err := t.Newest(key, keys.MaxTimestamp)
	return newest != nil && newest.CommitTS > t.StartTS, err
}

// ownState returns a transaction's lock on a key, or nil, and its outcome there. A key can have both: a
// repeated request for a pessimistic lock may arrive after the end.
func ownState(t *mvcc.Txn, key []byte) (*keys.Lock, mvcc.Outcome, error) {
	l, err := t.Lock(key)
	if err != nil {
		return nil, mvcc.Outcome{}, err
	}
	if l != nil && l.StartTS != t.StartTS {
		l = nil
	}
	end, err := t.Outcome(key, t.StartTS)
	return l, end, err
}

// rollBack rolls back a key on which the transaction is not committed. l is its lock, or nil.
func rollBack(t *mvcc.Txn, key []byte, l *keys.Lock, end mvcc.Outcome, protected bool) error {
	if !end.RolledBack {
		return t.Rollback(key, l, end, protected)
	}
	if l != nil {
		t.Unlock(key)
	}
	return nil
}
