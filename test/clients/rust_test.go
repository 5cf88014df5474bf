//go:build e2e

package clients

import (
	"errors"
	"math"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
)

// rust is client-rust. It asks each region once for as many rows as its user wants.
func rust(w *wire) *client {
	return &client{
		wire: w, name: "Rust", page: math.MaxUint32,
		final: func(e *errorpb.Error) bool {
			return e.ServerIsBusy != nil || e.RaftEntryTooLarge != nil || e.MaxTimestampNotSynced != nil
		},
		resolve:  cleanUp,
		prewrite: func(r *kvrpcpb.PrewriteRequest) { r.TxnSize = math.MaxUint64 },
	}
}

// cleanUp asks for the outcome of a transaction on the primary key of an expired lock. If the transaction has
// not ended, this rolls it back. Then cleanUp removes the transaction's locks from the region.
func cleanUp(c *client, l *kvrpcpb.LockInfo, _ uint64) (alive bool, err error) {
	now, err := c.timestamp()
	if err != nil || now>>18-l.LockVersion>>18 < l.LockTtl {
		return true, err
	}
	ended, _, err := send(c, string(l.PrimaryLock), tikvpb.TikvClient.KvCleanup, func(at *place) *kvrpcpb.CleanupRequest {
		return &kvrpcpb.CleanupRequest{Context: at.context, Key: l.PrimaryLock, StartVersion: l.LockVersion}
	})
	if err = errorOf(ended.GetError(), err); err != nil {
		return false, err
	}
	return false, c.resolveRegion(l, ended.CommitVersion)
}

// resolveRegion removes all locks of a transaction from the region of one of them.
func (c *client) resolveRegion(l *kvrpcpb.LockInfo, commitTS uint64) error {
	resp, _, err := send(c, string(l.Key), tikvpb.TikvClient.KvResolveLock, func(at *place) *kvrpcpb.ResolveLockRequest {
		return &kvrpcpb.ResolveLockRequest{Context: at.context, StartVersion: l.LockVersion, CommitVersion: commitTS}
	})
	return errorOf(resp.GetError(), err)
}

// asynchronously returns client-rust's changes of a prewrite request for an asynchronous commit. The client
// sends the secondary keys with every request.
func asynchronously(secondaries ...string) func(*kvrpcpb.PrewriteRequest) {
	return func(r *kvrpcpb.PrewriteRequest) { r.UseAsyncCommit, r.Secondaries = true, asBytes(secondaries) }
}

// writeAsync returns the timestamp that client-rust reports as the commit timestamp: the greatest in the
// answers of the regions, whatever that is. The locks are left to a later commit.
func (c *client) writeAsync(value string, keys ...string) (*transaction, uint64, error) {
	t := &transaction{ttl: 1, value: value, keys: keys, mode: asynchronously(keys[1:]...)}
	answers, err := c.lock(t)
	commitTS := uint64(0)
	for _, a := range answers {
		commitTS = max(commitTS, a.MinCommitTs)
	}
	return t, commitTS, err
}

// writeAtOnce commits in one phase. Unlike client-go, this client does not fall back to two phases.
func (c *client) writeAtOnce(value, key string) (uint64, error) {
	answers, err := c.lock(&transaction{
		ttl: 3000, value: value, keys: []string{key}, mode: func(r *kvrpcpb.PrewriteRequest) { r.TryOnePc = true },
	})
	if err == nil && answers[0].OnePcCommitTs == 0 {
		err = errors.New("the one-phase commit failed")
	}
	if err != nil {
		return 0, err
	}
	return answers[0].OnePcCommitTs, nil
}
