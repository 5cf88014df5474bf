package txn

import (
	"bytes"
	"cmp"
	"context"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/kv/txn/mvcc"
	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// Two commands for administrators who look for the cause of a problem: they return everything that is stored
// for a key.

// mvccGetByKey returns a key's lock, records and long values, the newest first.
type mvccGetByKey struct {
	reading
	req *kvrpcpb.MvccGetByKeyRequest
}

func (c mvccGetByKey) Needs() (request.Needs, error) {
	uses := request.Uses{Keys: [][]byte{c.req.Key}, AnyMode: true}
	return request.Needs{Uses: uses, Snapshot: true, AllLocks: true}, nil
}

func (c mvccGetByKey) Execute(ctx context.Context, snap storage.Snapshot, _ time.Time) (request.Result, error) {
	key, err := encodeKey(snap.Region(), c.req.Key)
	if err != nil {
		return request.Result{}, err
	}
	info, err := history(ctx, c.Rules, snap, key, int(atomicpb.RecordLimit(c.req.Context.GetTxnSource())))
	return request.Result{Response: &kvrpcpb.MvccGetByKeyResponse{Info: info}}, err
}

func (mvccGetByKey) Fail(f request.Failure) request.Response {
	return &kvrpcpb.MvccGetByKeyResponse{RegionError: f.Region, Error: f.Text}
}

// mvccGetByStartTs returns the region's first key that has a record of a transaction, with what mvccGetByKey
// returns for it. It reads all records of the region.
type mvccGetByStartTs struct {
	reading
	req *kvrpcpb.MvccGetByStartTsRequest
}

func (mvccGetByStartTs) Needs() (request.Needs, error) {
	return request.Needs{Snapshot: true, AllLocks: true}, nil
}

func (c mvccGetByStartTs) Execute(ctx context.Context, snap storage.Snapshot, _ time.Time) (request.Result, error) {
	r := snap.Region()
	var encoded []byte
	opts := engine.IterOptions{Lower: r.StartKey, Upper: r.EndKey}
	err := request.Each(ctx, snap, engine.Write, opts, false, func(version, value []byte) (bool, error) {
		w, err := keys.DecodeWrite(value)
		if err != nil || w.StartTS != c.req.StartTs {
			return true, err
		}
		key, _, err := keys.SplitVersion(version)
		encoded = bytes.Clone(key)
		return false, err
	})
	resp := &kvrpcpb.MvccGetByStartTsResponse{Info: &kvrpcpb.MvccInfo{}}
	if err != nil || encoded == nil {
		return request.Result{Response: resp}, err
	}
	if resp.Key, err = keys.DecodeKey(encoded); err == nil {
		resp.Info, err = history(ctx, c.Rules, snap, encoded, 0)
	}
	return request.Result{Response: resp}, err
}

func (mvccGetByStartTs) Fail(f request.Failure) request.Response {
	return &kvrpcpb.MvccGetByStartTsResponse{RegionError: f.Region, Error: f.Text}
}

// history returns what is stored for an encoded key. A limit above 0 ends it after so many commit records.
func history(ctx context.Context, r *request.Rules, snap storage.Snapshot, key []byte, limit int,
) (*kvrpcpb.MvccInfo, error) {
	info, size := &kvrpcpb.MvccInfo{}, 0
	eachVersion := func(cf engine.CF, oldest uint64, visit func(ts uint64, value []byte) (more bool, err error)) error {
		opts := engine.IterOptions{Lower: key, Upper: append(keys.Version(key, oldest), 0)}
		return request.Each(ctx, snap, cf, opts, false, func(version, value []byte) (bool, error) {
			_, ts, err := keys.SplitVersion(version)
			size += len(value)
			if err := cmp.Or(err, r.Limits.CheckResponse(size)); err != nil {
				return false, err
			}
			return visit(ts, bytes.Clone(value))
		})
	}
	locks := mvcc.NewReader(snap)
	l, err := locks.Lock(key)
	if err := cmp.Or(locks.Close(), err); err != nil {
		return nil, err
	}
	oldest := keys.MaxTimestamp // the least start of the returned transactions
	if l != nil {
		info.Lock, oldest = mvccLock(l), l.StartTS
	}
	err = eachVersion(engine.Write, 0, func(ts uint64, value []byte) (bool, error) {
		w, err := keys.DecodeWrite(value)
		info.Writes = append(info.Writes, mvccWrite(ts, &w))
		oldest = min(oldest, w.StartTS)
		return len(info.Writes) != limit, err
	})
	if err != nil {
		return nil, err
	}
	if limit == 0 || len(info.Writes) < limit {
		oldest = 0 // a value may have lost its record
	}
	err = eachVersion(engine.Default, oldest, func(ts uint64, value []byte) (bool, error) {
		info.Values = append(info.Values, &kvrpcpb.MvccValue{StartTs: ts, Value: value})
		return true, nil
	})
	return info, err
}

func mvccLock(l *keys.Lock) *kvrpcpb.MvccLock {
	return &kvrpcpb.MvccLock{
		Type: ops[l.Kind], StartTs: l.StartTS, Primary: l.Primary, ShortValue: l.Value, Ttl: l.TTL,
		ForUpdateTs: l.ForUpdateTS, TxnSize: l.TxnSize, UseAsyncCommit: l.AsyncCommit, Secondaries: l.Secondaries,
		LastChangeTs: l.LastChange.CommitTS, VersionsToLastChange: l.LastChange.Versions,
	}
}

func mvccWrite(commitTS uint64, w *keys.Write) *kvrpcpb.MvccWrite {
	return &kvrpcpb.MvccWrite{
		Type: ops[w.Kind], StartTs: w.StartTS, CommitTs: commitTS, ShortValue: w.Value,
		HasOverlappedRollback: w.OverlappedRollback, LastChangeTs: w.LastChange.CommitTS,
		VersionsToLastChange: w.LastChange.Versions,
	}
}
