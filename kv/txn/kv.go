// Package txn (internal) has the commands of transactions: each computes the writes and the response of one
// kind of request (request.Command), from the versions, locks and records of keys (package mvcc).
package txn

import (
	"bytes"
	"context"
	stderrors "errors"
	"fmt"
	"slices"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/kv/txn/mvcc"
	"github.com/shoal-kv/shoal/proto/region"
)

// This file has what the commands of transactions share. Requests contain users' keys. Regions' boundaries
// and stored keys are in memcomparable form, which is called encoded here.
//
// A command ends in one of three ways. A result has the writes. A key error describes a conflict, such as
// another transaction's lock, and nothing is written. Every other error is a failure, and is converted by
// Command.Fail.

// keyError carries a key error through functions that return an error.
type keyError struct{ *kvrpcpb.KeyError }

func (e keyError) Error() string { return e.String() }

// aborted returns a key error that the client returns to its user, or to a program that knows the text.
func aborted(format string, args ...any) error {
	return keyError{&kvrpcpb.KeyError{Abort: fmt.Sprintf(format, args...)}}
}

// invalid returns the error for a request that is rejected before it reads anything.
func invalid(format string, args ...any) error {
	return &request.InvalidError{Reason: fmt.Sprintf(format, args...)}
}

// asKeyError returns the key error that err is or wraps.
func asKeyError(err error) (keyError, bool) {
	if err == nil { // the usual case needs no allocation
		return keyError{}, false
	}
	var k keyError
	ok := stderrors.As(err, &k)
	return k, ok
}

// splitError separates a key error from failures. closeErr is the error of closing the reader: a failed
// reader may have missed records, so this error replaces all others.
func splitError(err, closeErr error) (*kvrpcpb.KeyError, error) {
	if closeErr != nil {
		return nil, request.Internal(closeErr, "reading versions")
	}
	if k, ok := asKeyError(err); ok {
		return k.KeyError, nil
	}
	return nil, err
}

// writing is the part that commands share if they write for one transaction.
type writing struct{ *request.Rules }

// needs asks for a snapshot under the latches of some keys, for a command that ends transactions. timestamps
// are those that the command may write: they must be issued, and no later choice of this store may be at or
// below them. keys.MaxTimestamp is rejected: such a record would be newer than all later ones, and the key
// could never change again.
func (r writing) needs(users [][]byte, timestamps ...uint64) (request.Needs, error) {
	needs := request.Needs{Latches: users, Snapshot: true, OnFullDisk: true}
	needs.Uses = request.Uses{Keys: users, AnyMode: true, Ends: true}
	for _, ts := range timestamps {
		if ts == keys.MaxTimestamp {
			return needs, invalid("%d cannot be the timestamp of a transaction", ts)
		}
		needs.Version = max(needs.Version, ts)
	}
	needs.Newest = needs.Version
	return needs, nil
}

// checkMinCommit rejects a minimum commit timestamp that no commit can reach.
func (r writing) checkMinCommit(minCommitTS uint64) error {
	_, err := r.needs(nil, minCommitTS)
	return err
}

// write calls f for the transaction that began at startTS, and returns f's writes. After an error it returns
// no writes.
func (r writing) write(snap storage.Snapshot, startTS uint64, f func(*mvcc.Txn) error) (
	[]storage.Modify, *kvrpcpb.KeyError, error,
) {
	t := mvcc.NewTxn(mvcc.NewReader(snap), startTS)
	t.Unchanged = request.Unchanged(snap)
	err := f(t)
	refused, err := splitError(err, t.Close())
	if refused != nil || err != nil {
		return nil, refused, err
	}
	return t.Writes, nil, r.Limits.CheckEntry(request.SizeOf(t.Writes))
}

// recordsIf returns what a command must prefetch: the records of its keys if it searches them, or nothing.
func recordsIf(searches bool) request.Load {
	if !searches {
		return nil
	}
	return mvcc.LoadRecord
}

// encodeKey returns the encoded form of a user's key, which must be in the region.
func encodeKey(r *metapb.Region, key []byte) ([]byte, error) {
	encoded := keys.EncodeBytes(nil, key)
	if !region.Contains(r, encoded) {
		return nil, &region.KeyNotInRegionError{Key: encoded, Region: r}
	}
	return encoded, nil
}

// encodeBound returns the encoded form of a range's bound. An empty one means no bound.
func encodeBound(key []byte) []byte {
	if len(key) == 0 {
		return nil
	}
	return keys.EncodeBytes(nil, key)
}

// eachKey calls visit for each of the users' keys, with its index and encoded form. If a key is repeated, it
// visits only the last one: a Txn does not read its own writes.
func eachKey(ctx context.Context, snap storage.Snapshot, users [][]byte, visit func(i int, key []byte) error) error {
	var last map[string]int // few keys are compared with each other instead
	if len(users) > request.FewKeys {
		last = make(map[string]int, len(users))
		for i, key := range users {
			last[string(key)] = i
		}
	}
	for i, key := range users {
		repeated := last != nil && last[string(key)] != i
		if last == nil {
			repeated = slices.ContainsFunc(users[i+1:], func(later []byte) bool { return bytes.Equal(later, key) })
		}
		if repeated {
			continue
		}
		if i%request.DeadlineStride == request.DeadlineStride-1 && ctx.Err() != nil {
			return ctx.Err()
		}
		encoded, err := encodeKey(snap.Region(), key)
		if err == nil {
			err = visit(i, encoded)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// ops are the protocol's names for the kinds of records.
var ops = map[keys.Kind]kvrpcpb.Op{
	keys.KindPut: kvrpcpb.Op_Put, keys.KindDelete: kvrpcpb.Op_Del, keys.KindLock: kvrpcpb.Op_Lock,
	keys.KindPessimistic: kvrpcpb.Op_PessimisticLock, keys.KindRollback: kvrpcpb.Op_Rollback,
}

// lockInfo describes the lock on a user's key.
func lockInfo(key []byte, l *keys.Lock) *kvrpcpb.LockInfo {
	return &kvrpcpb.LockInfo{
		Key: key, PrimaryLock: l.Primary, LockVersion: l.StartTS, LockTtl: request.LockTTL(l), TxnSize: l.TxnSize,
		LockType: ops[l.Kind], LockForUpdateTs: l.ForUpdateTS, MinCommitTs: l.MinCommitTS,
		UseAsyncCommit: l.AsyncCommit, Secondaries: l.Secondaries,
	}
}

// locked returns the key error for another transaction's lock.
func locked(key []byte, l *keys.Lock) error {
	return keyError{&kvrpcpb.KeyError{Locked: lockInfo(key, l)}}
}
