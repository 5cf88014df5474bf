package kvclient

import (
	"bytes"
	"context"
	"encoding/json"
	stderrors "errors"
	"slices"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/txnkv/transaction"
)

// commit writes rows in one transaction, unless one of them or of the keys in reads has changed after start.
// A row without a value deletes its key.
func (c *Client) commit(ctx context.Context, start uint64, writes []Row, reads [][]byte) (commitTS uint64, err error) {
	if ctx.Err() != nil {
		return 0, Errorf(Unavailable, "the time limit was over before the commit, and nothing was written: try again")
	}
	ctx, t, cancel := beginWrite(ctx)
	defer cancel()
	txn, primary, err := c.prepare(ctx, start, writes, reads)
	if err != nil {
		return 0, classify(err)
	}
	var info transaction.TxnInfo
	var unread error
	txn.SetCommitCallback(func(text string, _ error) { unread = json.Unmarshal([]byte(text), &info) })
	err = txn.Commit(ctx)
	if t.inDoubt() || tikverr.IsErrorUndetermined(err) || unread != nil {
		// This also applies to a success: the lost request may have committed at another timestamp.
		commitTS, unknown := c.outcome(ctx, start, primary)
		switch {
		case unknown != nil:
			return 0, Errorf(Undetermined, "the commit has had no answer, and may be applied now or later (%v)", unknown)
		case commitTS == 0:
			return 0, errRolledBack
		}
		return commitTS, nil
	}
	if _, expired := stderrors.AsType[*tikverr.ErrRetryable](err); expired || tikverr.IsErrWriteConflict(err) {
		return 0, errContention
	}
	return info.CommitTS, t.explain(err)
}

// prepare returns the transaction of a commit and its primary key, which is its least one.
func (c *Client) prepare(ctx context.Context, start uint64, writes []Row, reads [][]byte,
) (txn *transaction.KVTxn, primary []byte, err error) {
	if txn, err = c.txn.Begin(tikv.WithStartTS(start)); err != nil {
		return nil, nil, err
	}
	// Clients in other languages cannot resolve the locks of an asynchronous commit.
	txn.SetEnable1PC(true)
	txn.SetEnableAsyncCommit(false)
	// This saves the request for a second timestamp, and keeps the commit linearizable. The store commits above
	// start, which was allocated after the request arrived, and above each read of these keys that it has
	// served. It commits at most 1 above an allocated timestamp, so each read that begins after the answer sees
	// it.
	txn.SetCausalConsistency(true)
	txn.SetBackgroundGoroutineLifecycleHooks(transaction.LifecycleHooks{
		Pre: func() { c.background.Add(1) }, Post: c.background.Done,
	})
	keys := slices.Clone(reads)
	for _, w := range writes {
		if w.Value == nil {
			err = txn.Delete(w.Key)
		} else {
			err = txn.Set(w.Key, w.Value)
		}
		if keys = append(keys, w.Key); err != nil {
			return nil, nil, err
		}
	}
	// Only locked keys cause conflicts. Consider two requests that each check that the other's key is absent,
	// and then write their own: without these locks, both succeed (write skew).
	return txn, slices.MinFunc(keys, bytes.Compare), txn.LockKeys(ctx, new(kv.LockCtx), reads...)
}

// outcomeTimeout is the time that a request gets beyond its limit, to find out whether it was committed.
const outcomeTimeout = 2 * time.Second

// outcome returns the commit timestamp of a transaction of this client, or rolls it back and returns 0. The
// rollback's record also rejects a request of the transaction that is still on its way.
func (c *Client) outcome(ctx context.Context, start uint64, primary []byte) (uint64, error) {
	limit := outcomeTimeout
	if deadline, ok := ctx.Deadline(); ok {
		limit += max(0, time.Until(deadline))
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), limit)
	defer cancel()
	res, err := call[kvrpcpb.CleanupResponse](ctx, c, primary, tikvrpc.CmdCleanup,
		&kvrpcpb.CleanupRequest{Key: primary, StartVersion: start})
	if res.GetError() != nil {
		err = errors.New(res.Error.String())
	}
	return res.GetCommitVersion(), err
}
