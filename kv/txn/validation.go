package txn

import (
	"context"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/kv/txn/mvcc"
	"github.com/shoal-kv/shoal/proto/atomicpb"
	"github.com/shoal-kv/shoal/proto/gap"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/region"
)

// T30: a transaction that has read at R may commit at C only if nothing that it has read was put or deleted
// after R and at or before C. It then behaves as if it had run entirely at C.
//
// A change exactly at C counts. Stores choose commit timestamps, so two transactions can have the same one,
// and each may have read what the other one writes. The later validator sees the earlier one's record or
// lock.
//
// A validation is a read at C, so the executor first waits for the writes in progress, and later writers do
// not commit below C. Gc cannot have removed a deletion after R, because R must not be below the safe point.

// validation checks the reads of one transaction in one region.
type validation struct {
	*mvcc.Txn
	snap     storage.Snapshot
	of       *kvAtomic
	req      *atomicpb.Request
	commitTS uint64
	// omits is set if the transaction's scans have skipped the keys of keyspaces.
	omits bool
	// limit is the number of keys in ranges after which the transaction must use two phases; 0 means none.
	limit, visited int
}

func (c *kvAtomic) validation(snap storage.Snapshot, t *mvcc.Txn, commitTS uint64) *validation {
	omits := omitsKeyspaces(c.Rules, c.context)
	return &validation{Txn: t, snap: snap, of: c, req: c.req, commitTS: commitTS, omits: omits}
}

// run returns a key error if a read that is not also a write is outdated, or may become so.
func (v *validation) run(ctx context.Context) error {
	if v.req.ReadAt == 0 {
		return nil
	}
	ahead := v.of.Prefetch(v.of.context, v.req.Keys, mvcc.LoadRecord)
	defer ahead.End()
	err := eachKey(ctx, v.snap, v.req.Keys, func(i int, key []byte) error {
		ahead.At(i)
		l, err := v.Lock(key)
		if err != nil {
			return err
		}
		return v.checkKey(v.Reader, v.req.Keys[i], key, l)
	})
	if err != nil {
		return err
	}
	for _, r := range v.req.Ranges {
		if err := v.checkRange(ctx, r); err != nil {
			return err
		}
	}
	return v.checkGaps()
}

// checkKey checks the records of a key, and its lock, which may be nil.
func (v *validation) checkKey(r *mvcc.Reader, user, key []byte, l *keys.Lock) error {
	if err := v.checkRecords(r, user, key); err != nil {
		return err
	}
	changes := l != nil && (l.Kind == keys.KindPut || l.Kind == keys.KindDelete)
	if changes && l.StartTS != v.StartTS && l.StartTS < v.commitTS && l.MinCommitTS <= v.commitTS {
		return locked(user, l)
	}
	return nil
}

// checkRecords returns a conflict if a key was put or deleted after the read, and at or before the commit.
func (v *validation) checkRecords(r *mvcc.Reader, user, key []byte) error {
	change, err := r.Change(key, v.commitTS)
	if err != nil || change == nil || change.CommitTS <= v.req.ReadAt {
		return err
	}
	return v.conflict(user, change.StartTS, change.CommitTS)
}

func (v *validation) conflict(user []byte, otherStart, otherCommit uint64) error {
	return keyError{&kvrpcpb.KeyError{Conflict: &kvrpcpb.WriteConflict{
		StartTs: v.StartTS, ConflictTs: otherStart, ConflictCommitTs: otherCommit, Key: user,
		Reason: kvrpcpb.WriteConflict_Optimistic,
	}}}
}

// checkRange checks each key of a range that has a record or a lock, also the deleted ones.
func (v *validation) checkRange(ctx context.Context, r keyrange.Range) error {
	opts := engine.IterOptions{Lower: encodeBound(r.Start), Upper: encodeBound(r.End)}
	if v.omits && withinKeyspaces(opts.Lower, opts.Upper, false) {
		return nil
	}
	if in := v.snap.Region(); !region.ContainsRange(in, opts.Lower, opts.Upper) {
		return &region.KeyNotInRegionError{Key: opts.Lower, Region: in}
	}
	if r.Empty() {
		return nil
	}
	s, err := mvcc.NewScanner(v.snap, opts, false, true)
	if err != nil {
		return err
	}
	err = v.scan(ctx, s)
	if closeErr := s.Close(); closeErr != nil {
		return request.Internal(closeErr, "validating a range")
	}
	return err
}

func (v *validation) scan(ctx context.Context, s *mvcc.Scanner) error {
	for {
		v.visited++
		if v.visited == v.limit {
			return errTwoPhases
		}
		if v.visited%request.DeadlineStride == 0 {
			if err := request.Checkpoint(ctx); err != nil {
				return err
			}
		}
		key, l, err := s.Next()
		if err != nil || key == nil {
			return err
		}
		if _, inKeyspace := keyspace.ModeOf(key); inKeyspace && v.omits {
			continue
		}
		if err := v.checkKey(&s.Reader, nil, key, l); err != nil {
			return naming(key, err)
		}
	}
}

// naming sets the user's key of a key error. Only a failed check needs that key decoded.
func naming(encoded []byte, err error) error {
	refused, ok := asKeyError(err)
	if !ok {
		return err
	}
	user, err := keys.DecodeKey(encoded)
	switch {
	case err != nil:
		return err
	case refused.Locked != nil:
		refused.Locked.Key = user
	default:
		refused.Conflict.Key = user
	}
	return refused
}

func readGaps(snap storage.Snapshot) (gap.List, error) {
	stored, err := snap.Get(engine.Local, keys.Gaps(snap.Region().GetId()))
	if err != nil {
		return nil, err
	}
	return gap.Decode(stored)
}

// checkGaps returns a conflict if a bulk load, the deletion of a range or a recovery may have changed what
// the transaction has read. These leave no record that is newer than the read.
func (v *validation) checkGaps() error {
	gaps, err := readGaps(v.snap)
	if gaps = gaps.After(v.req.ReadAt); err != nil || len(gaps) == 0 {
		return err
	}
	read := append([]keyrange.Range(nil), v.req.Ranges...)
	for _, key := range v.req.Keys {
		read = append(read, keyrange.Range{Start: key, End: keyrange.After(key)})
	}
	for _, w := range v.req.Writes {
		if w.Read {
			read = append(read, keyrange.Range{Start: w.Key, End: keyrange.After(w.Key)})
		}
	}
	for _, r := range read {
		if len(gaps.Within(encodeBound(r.Start), encodeBound(r.End))) > 0 {
			return v.conflict(r.Start, 0, 0)
		}
	}
	return nil
}
