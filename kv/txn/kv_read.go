package txn

import (
	"bytes"
	"slices"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/txn/mvcc"
	"github.com/shoal-kv/shoal/proto/atomicpb"
	"github.com/shoal-kv/shoal/proto/gap"
)

// needsAt returns the needs of a command that reads some keys, or a range of them, as of a version.
func needsAt(version uint64, c *kvrpcpb.Context, uses request.Uses) (request.Needs, error) {
	needs := request.Needs{Uses: uses, Snapshot: true, Newest: request.Newest(version), Version: version}
	needs.Committed = c != nil && c.IsolationLevel != kvrpcpb.IsolationLevel_RCCheckTS
	needs.Isolated = c.GetIsolationLevel() != kvrpcpb.IsolationLevel_RC // which reads only committed data
	return needs, nil
}

// readAt is the moment as of which a command reads.
type readAt struct {
	version uint64
	// present is set for a read without a timestamp (T37). Its version is the greatest one.
	present bool
}

// readAtOf returns the moment of a request that may ask for the present. Only a leader can serve that.
func readAtOf(version uint64, c *kvrpcpb.Context) readAt {
	asks := version == 0 && c.GetTxnSource()&atomicpb.Present != 0 && c.IsolationLevel == kvrpcpb.IsolationLevel_SI
	if asks && !c.ReplicaRead && !c.StaleRead {
		return readAt{keys.MaxTimestamp, true}
	}
	return readAt{version: version}
}

// view reads keys for a transaction. It returns the values as of the transaction's version, or an error if a
// lock may still change them.
type view struct {
	*mvcc.Reader
	region *metapb.Region
	readAt
	context *kvrpcpb.Context
	// needCommitTS is set if the client wants the commit timestamp of each value.
	needCommitTS bool
	// closed is set if no transaction can commit at or below version any more.
	closed bool
}

// get returns the value of a user's key, or nil, and, if needed, its commit timestamp.
func (v *view) get(key []byte) (value []byte, commitTS uint64, err error) {
	encoded, err := encodeKey(v.region, key)
	if err != nil {
		return nil, 0, err
	}
	var l *keys.Lock
	if v.seesLocks() {
		if l, err = v.Lock(encoded); err != nil {
			return nil, 0, err
		}
	}
	if done, value, err := v.pass(key, encoded, l); done || err != nil {
		return value, 0, err
	}
	value, commitTS, err = v.Get(encoded, v.version)
	if !v.needCommitTS {
		commitTS = 0
	}
	return value, commitTS, err
}

// lastChange is get with the option atomicpb.LastChanges.
func (v *view) lastChange(key []byte, gaps gap.List) (value []byte, commitTS uint64, err error) {
	v.needCommitTS = true // so the lock of a committed transaction is an error: it has no commit timestamp
	if value, commitTS, err = v.get(key); value != nil || err != nil {
		return []byte{}, commitTS, err
	}
	encoded := keys.EncodeBytes(nil, key)
	deletion, err := v.Change(encoded, v.version)
	if deletion == nil {
		return []byte(atomicpb.Unrecorded), gaps.LastDeletion(encoded, v.version), err
	}
	return []byte{}, deletion.CommitTS, err
}

// seesLocks reports whether locks matter. Under read committed, the newest committed value is always correct.
func (v *view) seesLocks() bool {
	return !v.closed && v.context.GetIsolationLevel() != kvrpcpb.IsolationLevel_RC
}

// pass handles the lock on a key, which may be nil. It ignores a lock whose transaction cannot commit at or
// below the reader's version, and otherwise returns the lock as an error. If the client knows that the
// transaction is committed, pass returns the value that the lock has, and done is set.
func (v *view) pass(key, encoded []byte, l *keys.Lock) (done bool, value []byte, err error) {
	if v.context.GetIsolationLevel() == kvrpcpb.IsolationLevel_RCCheckTS {
		return false, nil, v.checkNewest(key, encoded, l)
	}
	switch {
	case l == nil,
		l.StartTS > v.version, l.Kind == keys.KindLock, l.Kind == keys.KindPessimistic,
		l.MinCommitTS > v.version,
		slices.Contains(v.context.GetResolvedLocks(), l.StartTS),
		v.passesPrimaryLocks() && !l.AsyncCommit && bytes.Equal(l.Primary, key):
		return false, nil, nil
	case !v.needCommitTS && slices.Contains(v.context.GetCommittedLocks(), l.StartTS):
		if l.Kind == keys.KindPut {
			value, err = v.Value(encoded, l.StartTS, l.Value)
		}
		return true, value, err
	}
	return false, nil, locked(key, l)
}

// passesPrimaryLocks reports whether this is TiKV's read of the newest data at a leader. It is weaker than a
// read of the present: it ignores a transaction whose primary key is not committed yet.
func (v *view) passesPrimaryLocks() bool {
	return v.version == keys.MaxTimestamp && !v.present && !v.context.GetReplicaRead()
}

// checkNewest returns an error if a key has changed since the reader's version, or if a lock shows that it
// may soon change.
func (v *view) checkNewest(key, encoded []byte, l *keys.Lock) error {
	conflict := &kvrpcpb.WriteConflict{
		StartTs: v.version, Key: key, Reason: kvrpcpb.WriteConflict_RcCheckTs,
	}
	if l != nil && (l.Kind == keys.KindPut || l.Kind == keys.KindDelete) &&
		!slices.Contains(v.context.GetResolvedLocks(), l.StartTS) {
		conflict.ConflictTs, conflict.Primary = l.StartTS, l.Primary
		return keyError{&kvrpcpb.KeyError{Conflict: conflict}}
	}
	newest, err := v.Change(encoded, keys.MaxTimestamp)
	if err == nil && newest != nil && newest.CommitTS > v.version {
		conflict.ConflictTs, conflict.ConflictCommitTs = newest.StartTS, newest.CommitTS
		if v.context.GetApiVersion() == kvrpcpb.APIVersion_V2 {
			conflict.Primary = key // a record names no primary key, but client-go cannot decode an empty one
		}
		return keyError{&kvrpcpb.KeyError{Conflict: conflict}}
	}
	return err
}
