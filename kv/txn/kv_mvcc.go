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
	info, err := history(ctx, c.Rules, snap, key)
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
		resp.Info, err = history(ctx, c.Rules, snap, encoded)
	}
	return request.Result{Response: resp}, err
}

func (mvccGetByStartTs) Fail(f request.Failure) request.Response {
	return &kvrpcpb.MvccGetByStartTsResponse{RegionError: f.Region, Error: f.Text}
}

// history returns everything that is stored for an encoded key.
func history(ctx context.Context, r *request.Rules, snap storage.Snapshot, key []byte) (*kvrpcpb.MvccInfo, error) {
	info, size := &kvrpcpb.MvccInfo{}, 0
	opts := engine.IterOptions{Lower: key, Upper: append(keys.Version(key, 0), 0)}
	eachVersion := func(cf engine.CF, visit func(ts uint64, value []byte) error) error {
		return request.Each(ctx, snap, cf, opts, false, func(version, value []byte) (bool, error) {
			_, ts, err := keys.SplitVersion(version)
			if size += len(value); err == nil {
				err = r.Limits.CheckResponse(size)
			}
			if err == nil {
				err = visit(ts, bytes.Clone(value))
			}
			return true, err
		})
	}
	locks := mvcc.NewReader(snap)
	l, err := locks.Lock(key)
	err = cmp.Or(locks.Close(), err)
	if l != nil {
		info.Lock = mvccLock(l)
	}
	if err == nil {
		err = eachVersion(engine.Write, func(ts uint64, value []byte) error {
			w, err := keys.DecodeWrite(value)
			info.Writes = append(info.Writes, mvccWrite(ts, &w))
			return err
		})
	}
	if err == nil {
		err = eachVersion(engine.Default, func(ts uint64, value []byte) error {
			info.Values = append(info.Values, &kvrpcpb.MvccValue{StartTs: ts, Value: value})
			return nil
		})
	}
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
