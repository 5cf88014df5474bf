package commands

import (
	"bytes"
	"maps"
	"slices"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

// checkModes returns an error if a request in a cluster with keyspaces names a key that its API version or
// its kind excludes, or a key of a disabled keyspace.
//
// Requests that end transactions are not checked. A client of version 1 that runs gc resolves the locks of
// all keyspaces, and would otherwise stop at the first of them. A scan of version 1 may name any range, and
// omits the keys of keyspaces (request.Rules.Keyspaces), so that programs that list everything continue to
// work.
func checkModes(q *Applicant, n names, disabled map[uint32]string) error {
	for _, key := range n.keys {
		if err := checkKeyMode(q.Name, q.Mode, q.Version, key, disabled); err != nil {
			return err
		}
	}
	for _, r := range n.ranges {
		if q.Version == keyspace.V2 {
			if err := CheckRangeMode(q.Name, q.Mode, r, disabled); err != nil {
				return err
			}
		} else if !n.reads && keyspace.Overlaps(r.Start, r.End) {
			return keyModeError(q.Name, r.Start, q.Version)
		}
	}
	if n.ends || !q.heedsDisabled() {
		return nil
	}
	for _, key := range n.others {
		if err := checkEnabled(key, disabled); err != nil {
			return err
		}
	}
	if n.locks != nil {
		return checkRangeEnabled(*n.locks, disabled)
	}
	return nil
}

// heedsDisabled reports whether a disabled keyspace rejects the request even where the mode of its keys does
// not matter. Gc, backups and an administrator's tools use version 1, and must reach all keyspaces.
func (q *Applicant) heedsDisabled() bool {
	return q.Version == keyspace.V2 || q.Rights != nil && q.Rights.Enforced()
}

// CheckRangeMode is checkModes for one range of a request of API version 2.
func CheckRangeMode(cmd string, want keyspace.Mode, r request.KeyRange, disabled map[uint32]string) error {
	if !want.Contains(r.Start, r.End) {
		wrong := r.Start
		if mode, _ := keyspace.ModeOf(wrong); mode == want {
			wrong = r.End
		}
		return keyModeError(cmd, wrong, keyspace.V2)
	}
	return checkRangeEnabled(r, disabled)
}

// checkRangeEnabled returns an error for a range with keys of a disabled keyspace.
func checkRangeEnabled(r request.KeyRange, disabled map[uint32]string) error {
	if len(disabled) == 0 {
		return nil
	}
	for _, id := range slices.Sorted(maps.Keys(disabled)) {
		for _, mode := range []keyspace.Mode{keyspace.Raw, keyspace.Txn} {
			start, end := keyspace.Prefix(mode, id), keyspace.Prefix(mode, id+1)
			if bytes.Compare(r.Start, end) < 0 && (len(r.End) == 0 || bytes.Compare(start, r.End) < 0) {
				return &request.KeyspaceDisabledError{Name: disabled[id]}
			}
		}
	}
	return nil
}

// checkKeyMode is checkModes for one key of a request whose keys have the mode in API version 2.
func checkKeyMode(cmd string, want keyspace.Mode, version keyspace.Layout, key []byte, disabled map[uint32]string,
) error {
	if mode, ok := keyspace.ModeOf(key); ok != (version == keyspace.V2) || ok && mode != want {
		return keyModeError(cmd, key, version)
	}
	return checkEnabled(key, disabled)
}

// checkEnabled returns an error for a key of a disabled keyspace.
func checkEnabled(key []byte, disabled map[uint32]string) error {
	if len(disabled) == 0 {
		return nil
	}
	if id, ok := keyspace.IDOf(key); ok && disabled[id] != "" {
		return &request.KeyspaceDisabledError{Name: disabled[id]}
	}
	return nil
}

func keyModeError(cmd string, key []byte, version keyspace.Layout) error {
	return &request.KeyModeError{Cmd: cmd, Key: keys.EncodeBytes(nil, key), Version: version}
}

// names are the keys and ranges that a request names.
type names struct {
	// keys and ranges are those whose mode matters. reads is set if the request reads the ranges.
	keys   [][]byte
	ranges []request.KeyRange
	reads  bool

	// The other fields are set only by used. others are the remaining keys, and locks is the range of a scan of
	// locks. whole is set if the request uses keys of its region that it does not name.
	others [][]byte
	locks  *request.KeyRange
	whole  bool
	// ends is set if the request ends transactions, which a disabled keyspace allows. forReaders is set if a
	// reader must send it when it finds a lock.
	ends, forReaders bool
}

// named returns the keys and ranges of a request whose mode matters.
func named(req request.Request) (n names) {
	switch q := req.(type) {
	case *kvrpcpb.GetRequest:
		n.keys = [][]byte{q.Key}
	case *kvrpcpb.BatchGetRequest:
		n.keys = q.Keys
	case *kvrpcpb.ScanRequest:
		n.ranges, n.reads = []request.KeyRange{ascending(q.StartKey, q.EndKey, q.Reverse)}, true
	case *kvrpcpb.PrewriteRequest:
		n.keys = mutated(q.Mutations)
	case *kvrpcpb.PessimisticLockRequest:
		n.keys = mutated(q.Mutations)
	case *kvrpcpb.DeleteRangeRequest:
		n.ranges = []request.KeyRange{{Start: q.StartKey, End: q.EndKey}}
	case *kvrpcpb.UnsafeDestroyRangeRequest:
		n.ranges = []request.KeyRange{{Start: q.StartKey, End: q.EndKey}}
	default:
		return rawNames(req)
	}
	return n
}

// rawNames is named for the requests of raw keys.
func rawNames(req request.Request) (n names) {
	switch q := req.(type) {
	case *kvrpcpb.RawGetRequest:
		n.keys = [][]byte{q.Key}
	case *kvrpcpb.RawGetKeyTTLRequest:
		n.keys = [][]byte{q.Key}
	case *kvrpcpb.RawBatchGetRequest:
		n.keys = q.Keys
	case *kvrpcpb.RawPutRequest:
		n.keys = [][]byte{q.Key}
	case *kvrpcpb.RawBatchPutRequest:
		for _, pair := range q.Pairs {
			n.keys = append(n.keys, pair.GetKey())
		}
	case *kvrpcpb.RawDeleteRequest:
		n.keys = [][]byte{q.Key}
	case *kvrpcpb.RawBatchDeleteRequest:
		n.keys = q.Keys
	case *kvrpcpb.RawCASRequest:
		n.keys = [][]byte{q.Key}
	case *kvrpcpb.RawScanRequest:
		n.ranges = []request.KeyRange{ascending(q.StartKey, q.EndKey, q.Reverse)}
	case *kvrpcpb.RawBatchScanRequest:
		n.ranges = batchRanges(q)
	case *kvrpcpb.RawChecksumRequest:
		for _, r := range q.Ranges {
			n.ranges = append(n.ranges, request.KeyRange{Start: r.GetStartKey(), End: r.GetEndKey()})
		}
	case *kvrpcpb.RawDeleteRangeRequest:
		n.ranges = []request.KeyRange{{Start: q.StartKey, End: q.EndKey}}
	}
	return n
}

func ascending(start, end []byte, reverse bool) request.KeyRange {
	if reverse {
		start, end = end, start
	}
	return request.KeyRange{Start: start, End: end}
}

// batchRanges returns the ranges of a RawBatchScan. One without an end ends at the start of the next one.
func batchRanges(q *kvrpcpb.RawBatchScanRequest) (ranges []request.KeyRange) {
	for i, r := range q.Ranges {
		end := r.GetEndKey()
		if len(end) == 0 && i+1 < len(q.Ranges) {
			end = q.Ranges[i+1].GetStartKey()
		}
		ranges = append(ranges, ascending(r.GetStartKey(), end, q.Reverse))
	}
	return ranges
}

// FirstKey returns the first key that a request names, or the start of its first range; nil if it names none.
func FirstKey(req request.Request) []byte {
	switch q := req.(type) { // these are frequent or large, and need no list of their keys
	case *kvrpcpb.GetRequest:
		return q.Key
	case *kvrpcpb.RawBatchPutRequest:
		if len(q.Pairs) > 0 {
			return q.Pairs[0].GetKey()
		}
	}
	n := used(req)
	if len(n.keys) == 0 {
		n.keys = n.others
	}
	if n.locks != nil {
		return n.locks.Start
	}
	for _, r := range n.ranges {
		n.keys = append(n.keys, r.Start)
	}
	if len(n.keys) == 0 {
		return nil
	}
	return n.keys[0]
}

func mutated(mutations []*kvrpcpb.Mutation) [][]byte {
	list := make([][]byte, 0, len(mutations))
	for _, m := range mutations {
		list = append(list, m.GetKey())
	}
	return list
}
