package txn

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/internal/userdata"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/kv/txn/mvcc"
	"github.com/shoal-kv/shoal/proto/errtext"
)

// kvCommit turns a transaction's locks into commit records: the second phase of a commit. The transaction is
// committed as soon as its primary key is.
type kvCommit struct {
	writing
	req *kvrpcpb.CommitRequest
}

func (c kvCommit) Needs() (request.Needs, error) {
	needs, err := c.needs(c.req.Keys, c.req.CommitVersion)
	if c.req.CommitVersion <= c.req.StartVersion {
		err = invalid("a transaction that began at %d cannot be committed at %d", c.req.StartVersion, c.req.CommitVersion)
	}
	// The commit timestamp is no reader's version: a transaction that commits above it begins above it.
	needs.Version, needs.Since, needs.Short = c.req.StartVersion, c.req.StartVersion, true
	return needs, err
}

func (c kvCommit) Execute(ctx context.Context, snap storage.Snapshot, _ time.Time) (request.Result, error) {
	writes, refused, err := c.write(snap, c.req.StartVersion, func(t *mvcc.Txn) error {
		return eachKey(ctx, snap, c.req.Keys, func(i int, key []byte) error {
			l, err := commitKey(t, c.req.Keys[i], key, c.req.CommitVersion)
			if l != nil && l.Kind == keys.KindPessimistic && bytes.Equal(l.Primary, c.req.Keys[i]) {
				// T27: after a success, the client would report a commit that has written nothing.
				return checkCommitted(t, c.req.Keys[i], key)
			}
			return err
		})
	})
	if refused != nil {
		return request.Result{Response: &kvrpcpb.CommitResponse{Error: refused}}, nil
	}
	resp := &kvrpcpb.CommitResponse{CommitVersion: c.req.CommitVersion}
	return request.Result{Writes: writes, Response: resp}, err
}

func (kvCommit) Fail(f request.Failure) request.Response {
	return &kvrpcpb.CommitResponse{RegionError: f.Region, Error: f.KeyError()}
}

// commitKey commits a transaction on one key, and returns the lock that it replaces. If the key was already
// committed, it succeeds and returns no lock.
func commitKey(t *mvcc.Txn, user, key []byte, commitTS uint64) (*keys.Lock, error) {
	if commitTS <= t.StartTS {
		return nil, aborted("transaction %d cannot be committed at %d", t.StartTS, commitTS)
	}
	l, err := t.Lock(key)
	switch {
	case err != nil:
		return nil, err
	case l == nil || l.StartTS != t.StartTS:
		return nil, checkCommitted(t, user, key)
	case l.Kind == keys.KindPessimistic: // the request to roll it back was lost
		t.Unlock(key)
		return l, nil
	case commitTS < l.MinCommitTS:
		return nil, keyError{&kvrpcpb.KeyError{CommitTsExpired: &kvrpcpb.CommitTsExpired{
			StartTs: t.StartTS, AttemptedCommitTs: commitTS, Key: user, MinCommitTs: l.MinCommitTS,
		}}}
	}
	return l, t.Commit(key, l, commitTS)
}

// checkCommitted returns an error unless the transaction is committed on a key without its prewritten lock.
func checkCommitted(t *mvcc.Txn, user, key []byte) error {
	end, err := t.Outcome(key, t.StartTS)
	if err == nil && end.CommitTS == 0 {
		return keyError{&kvrpcpb.KeyError{Retryable: fmt.Sprintf(
			errtext.TxnLockNotFound+": transaction %d has no lock on %v: it was rolled back",
			t.StartTS, userdata.Key(user))}}
	}
	return err
}
