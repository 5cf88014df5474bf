package spool

import (
	"bytes"
	"context"
	"encoding/json"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/transaction"

	"github.com/shoal-kv/shoal/spool/internal/machine"
	"github.com/shoal-kv/shoal/spool/queue"
)

// cluster is what a spool requests from the cluster. An error that would occur again has the cause ErrRow or
// ErrDenied.
type cluster interface {
	timestamp(ctx context.Context) (uint64, error)
	// region returns the region that has a key.
	region(ctx context.Context, key []byte) (uint64, error)
	// newest returns, for each key, the fields Newest and Deleted of its evidence as of at. Nothing can be
	// committed at or before at afterwards.
	newest(ctx context.Context, at uint64, keys [][]byte) ([]machine.Evidence, error)
	// safePoint returns the timestamp below which the stores serve no reads, because gc may delete records.
	safePoint(ctx context.Context) (uint64, error)
	// commit writes rows, which are sorted by their keys, in a transaction that begins at start. The first key
	// is its primary key.
	commit(ctx context.Context, start uint64, rows []queue.Pair) (uint64, error)
	// outcome ends a transaction and returns its commit timestamp, or 0 if it has committed nothing and never
	// will.
	outcome(ctx context.Context, a queue.Attempt) (uint64, error)
	// replicated returns the least timestamp up to which each replica of some keys has everything.
	replicated(ctx context.Context, keys [][]byte) (uint64, error)
	// identity returns what the client has reached, as of its opening.
	identity() identity
	// replaced reports whether another cluster answers at the schedulers' addresses.
	replaced(ctx context.Context) bool
	close()
}

// client implements cluster with the public client.
type client struct {
	*txnkv.Client
	reached identity
}

func (c client) close() { _ = c.Close() } // nothing is open

func (c client) timestamp(ctx context.Context) (uint64, error) { return c.GetTimestamp(ctx) }

// patience is the time in ms that the client may spend on pauses between attempts; the context may end
// sooner.
const patience = 20_000

func (c client) region(ctx context.Context, key []byte) (uint64, error) {
	at, err := c.GetRegionCache().LocateKey(tikv.NewBackofferWithVars(ctx, patience, nil), key)
	if err != nil {
		return 0, err
	}
	return at.Region.GetID(), nil
}

func (c client) commit(ctx context.Context, start uint64, rows []queue.Pair) (uint64, error) {
	txn, err := c.Begin(tikv.WithStartTS(start))
	if err != nil {
		return 0, err
	}
	// With two phases, a write that a region could not take is never committed later by itself.
	txn.SetEnable1PC(false)
	txn.SetEnableAsyncCommit(false)
	for _, r := range rows {
		if err := txn.Set(r.Key, r.Value); err != nil {
			_ = txn.Rollback() // nothing was sent
			return 0, classify(err)
		}
	}
	var info transaction.TxnInfo
	var unread error
	txn.SetCommitCallback(func(text string, _ error) { unread = json.Unmarshal([]byte(text), &info) })
	if err := txn.Commit(ctx); err != nil {
		return 0, classify(err)
	}
	return info.CommitTS, errors.Annotate(unread, "the client does not say when it has committed")
}

// safePoint does not use PD's client, whose only way to read a safe point needs the right admin.
func (c client) safePoint(ctx context.Context) (uint64, error) {
	h, err := c.history(ctx, "")
	return h.SafePoint, errors.Annotate(err, "reading the safe point of gc")
}

// errUndecided means that a transaction's locks have not expired yet.
var errUndecided = errors.NewNoStackError("an earlier transaction with these rows is still open; its locks expire soon")

func (c client) outcome(ctx context.Context, a queue.Attempt) (uint64, error) {
	type answer struct {
		commit uint64
		err    error
	}
	got := make(chan answer, 1)
	go func() { // the client's function has no context
		status, err := c.GetLockResolver().GetTxnStatus(a.Start, a.Start, a.Primary)
		if err == nil && !status.IsStatusDetermined() {
			err = errUndecided
		}
		got <- answer{status.CommitTS(), err}
	}()
	select {
	case a := <-got:
		return a.commit, classify(a.err)
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// safeTSTimeout limits the request for the timestamp of one store.
const safeTSTimeout = 2 * time.Second

func (c client) replicated(ctx context.Context, keys [][]byte) (uint64, error) {
	least := ^uint64(0)
	for rest := keys; len(rest) > 0; {
		region, err := c.GetPDClient().GetRegion(ctx, rest[0])
		if err != nil {
			return 0, err
		}
		if region == nil {
			return 0, errors.New("the scheduler does not know the region of a key")
		}
		n := 1
		for n < len(rest) && (len(region.Meta.EndKey) == 0 || bytes.Compare(rest[n], region.Meta.EndKey) < 0) {
			n++
		}
		within := &kvrpcpb.KeyRange{StartKey: rest[0], EndKey: append(bytes.Clone(rest[n-1]), 0)}
		for _, p := range region.Meta.Peers {
			safe, err := c.storeSafeTS(ctx, p.StoreId, within)
			if err != nil {
				return 0, errors.Annotatef(err, "store %d", p.StoreId)
			}
			least = min(least, safe)
		}
		rest = rest[n:]
	}
	return least, nil
}

func (c client) storeSafeTS(ctx context.Context, id uint64, within *kvrpcpb.KeyRange) (uint64, error) {
	store, err := c.GetPDClient().GetStore(ctx, id)
	if err != nil {
		return 0, err
	}
	req := tikvrpc.NewRequest(tikvrpc.CmdStoreSafeTS, &kvrpcpb.StoreSafeTSRequest{KeyRange: within})
	res, err := c.GetTiKVClient().SendRequest(ctx, store.GetAddress(), req, safeTSTimeout)
	if err != nil {
		return 0, err
	}
	answer, ok := res.Resp.(*kvrpcpb.StoreSafeTSResponse)
	if !ok {
		return 0, errors.Errorf("it answers with a %T", res.Resp)
	}
	return answer.SafeTs, nil
}

// undetermined reports whether a failed commit may have succeeded.
func undetermined(err error) bool { return tikverr.IsErrorUndetermined(err) }

// conflicting reports whether a transaction was rejected because another one has changed its keys.
func conflicting(err error) bool { return tikverr.IsErrWriteConflict(err) }
