package commands

import (
	"slices"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

// checkGrants returns an error unless the sender may use all keys that a request names. asReader is
// Admission.AsReader.
func (g *Gate) checkGrants(q *Applicant, n names) (asReader bool, err error) {
	use := q.use()
	if n.whole && q.Claims { // it may never reach a region, and would still change the cluster
		return false, g.judge(q.Rights.CheckWriter(use, q.Key))
	}
	if n.forReaders && (n.whole || checkNames(q.Rights, use, n) != nil) {
		use.Write, asReader = false, q.Rights.Enforced()
	}
	return asReader, g.judge(checkNames(q.Rights, use, n))
}

func checkNames(rights *access.Rights, use access.Use, n names) error {
	for _, list := range [...][][]byte{n.keys, n.others} {
		for _, key := range list {
			if err := rights.CheckKey(use, key); err != nil {
				return err
			}
		}
	}
	if n.locks != nil {
		return rights.CheckRange(use, n.locks.Start, n.locks.End)
	}
	use.OmitsKeyspaces = n.reads && !use.V2
	for _, r := range n.ranges {
		if err := rights.CheckRange(use, r.Start, r.End); err != nil {
			return err
		}
	}
	return nil
}

func (q *Applicant) use() access.Use {
	return access.Use{Write: q.Writes, Raw: q.Mode == keyspace.Raw, V2: q.Version == keyspace.V2}
}

// Allowed reports whether the sender's grants allow the request for all keys of a region.
func (q *Applicant) Allowed(r *metapb.Region) bool {
	all := q.keysOf(r)
	return q.Rights == nil || q.Rights.CheckRange(q.use(), all.Start, all.End) == nil
}

func (q *Applicant) keysOf(r *metapb.Region) request.KeyRange {
	return request.KeyRange{Start: userKey(q.use(), r.GetStartKey()), End: userKey(q.use(), r.GetEndKey())}
}

// userKey returns a region's boundary in the form in which clients send keys.
func userKey(use access.Use, boundary []byte) []byte {
	if use.Raw && !use.V2 {
		return boundary
	}
	if key, err := keys.DecodeKey(boundary); err == nil {
		return key
	}
	return boundary
}

// used returns all keys and ranges that a request uses, also those whose mode does not matter. An unknown
// request may use any key of its region.
func used(req request.Request) names {
	n := named(req)
	switch q := req.(type) {
	case *kvrpcpb.PrewriteRequest:
		n.others = append(slices.Clip(q.Secondaries), q.PrimaryLock)
	case *kvrpcpb.PessimisticLockRequest:
		n.others = [][]byte{q.PrimaryLock}
	case *kvrpcpb.CommitRequest:
		n.others, n.ends = q.Keys, true
	case *kvrpcpb.BatchRollbackRequest:
		n.others, n.ends = q.Keys, true
	case *kvrpcpb.CleanupRequest:
		n.others, n.ends = [][]byte{q.Key}, true
	case *kvrpcpb.TxnHeartBeatRequest:
		n.others, n.ends = [][]byte{q.PrimaryLock}, true
	case *kvrpcpb.CheckTxnStatusRequest:
		n.others, n.ends, n.forReaders = [][]byte{q.PrimaryKey}, true, true
	case *kvrpcpb.CheckSecondaryLocksRequest:
		n.others, n.ends = q.Keys, true
	case *kvrpcpb.ResolveLockRequest:
		n.others, n.whole, n.ends, n.forReaders = q.Keys, len(q.Keys) == 0, true, len(q.TxnInfos) == 0
	case *kvrpcpb.PessimisticRollbackRequest:
		n.others, n.whole, n.ends = q.Keys, len(q.Keys) == 0, true
	case *kvrpcpb.MvccGetByKeyRequest:
		n.others = [][]byte{q.Key}
	case *kvrpcpb.ScanLockRequest:
		n.locks = &request.KeyRange{Start: q.StartKey, End: q.EndKey}
	case *kvrpcpb.SplitRegionRequest:
		n.others = slices.DeleteFunc(append([][]byte{q.SplitKey}, q.SplitKeys...), func(key []byte) bool {
			return len(key) == 0 // not set, or rejected later
		})
		n.whole = len(n.others) == 0
	default:
		n.whole = len(n.keys)+len(n.ranges) == 0
	}
	return n
}
