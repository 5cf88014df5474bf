package commands

import (
	"cmp"
	"context"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/proto/registration"
)

// Gate decides whether a store serves a request. Every request of a client that uses keys passes Admit: those
// with a command, the point reads and writes of streams, splits, bulk loads, backups and change feeds. A
// check in any other place would miss some of them.
//
// Its fields describe the store. A nil field checks nothing.
type Gate struct {
	// Limits limit the keys and the rows that a request names.
	Limits *request.Limits
	// Retired returns an error if the store is about to stop, and another one leads the region.
	Retired func(regionID uint64) error
	// Overloaded reports whether the store lacks memory.
	Overloaded func() bool
	// Judge returns the error of a request that no grant allows, or nil if the request is only counted.
	Judge func(denied error) error
	// Data returns an error unless the cluster serves a kind of data, and the kind that it holds, if that is
	// final. With claim, an unused cluster becomes one of this kind.
	Data func(ctx context.Context, kind registration.Data, claim bool) (held registration.Data, err error)
	// Keyspaces reports whether the cluster has keyspaces, or reserves their keys.
	Keyspaces func() bool
	// Restrictions has the keyspaces that are disabled, deleted or limited.
	Restrictions *Restrictions
}

// Applicant is a request as a Gate sees it.
type Applicant struct {
	// Name is TiKV's name of the request in errors.
	Name string
	// Version is the API version. Mode is that of the keys in version 2, and determines the kind of data in
	// version 1. It is 0 for a request that every kind of data allows.
	Version keyspace.Layout
	Mode    keyspace.Mode
	// Source is the purpose that the sender states (quota_leases.go, fence.go).
	Source string
	// Rights are those of the sender; nil if it may do everything.
	Rights *access.Rights
	// Writes is set if the request needs the right write. Claims is set if it determines the kind of data of an
	// unused cluster.
	Writes, Claims bool
	// Leader is the region whose leader must serve the request; 0 if any replica may.
	Leader uint64
	// Misdirected is set if the request is for another store. The storage rejects it, so it must not determine
	// the kind of data.
	Misdirected bool
	// Alone is set unless the request counts in the load of a stream, which has its own limit for memory.
	Alone bool
	// Splits is set for a split of a region, and Present for a read without a timestamp.
	Splits, Present bool
	// Staged is set for a row of a bulk load. The rates apply only to the request that makes the rows
	// visible: all replicas receive the rows, and a load would never end if they rejected it one after the
	// other.
	Staged bool

	// Uses are the keys that the request names. If Point is set, it uses only Key instead, which needs no list.
	// A request that names no keys counts for the keyspace of Key.
	Uses  request.Uses
	Key   []byte
	Point bool
	// Region has the stored range of a request that uses keys which it does not name. It is nil until the range
	// is known.
	Region *metapb.Region
}

// Admission has what remains to be checked of an admitted request.
type Admission struct {
	// NeedsRegion is set if the request must pass CheckRegion before it uses a key.
	NeedsRegion bool
	// Unreserved is set if the request could have any keys, because the cluster had no keyspaces. If it has to
	// wait, it must pass CheckModes before it writes.
	Unreserved bool
	// AsReader is set if the request ends transactions, and its sender may lack the right write. Then the store
	// must not believe what the request says about time and outcomes.
	AsReader bool
	// Reads must be charged with the size of the response. It is nil without such a limit.
	Reads *Bucket
	// Charge must be settled with the answer. It is nil except for a commit in a keyspace with limits.
	Charge *Charge
}

// ErrNoMemory rejects a request while the store lacks memory.
var ErrNoMemory = &region.ServerIsBusyError{Reason: "the store is near its memory limit (memory-usage-limit)"}

// Admit returns an error unless the store serves a request. The grants precede the kind of data, because that
// check may change the cluster. The sizes of a raft entry and of a response are known only to the command
// that computes them, and it checks them.
func (g *Gate) Admit(ctx context.Context, q *Applicant) (a Admission, err error) {
	if q.Alone && g.Overloaded != nil && g.Overloaded() {
		return a, ErrNoMemory
	}
	if q.Leader != 0 && g.Retired != nil {
		if err := g.Retired(q.Leader); err != nil {
			return a, err
		}
	}
	uses, table := q.Uses, g.Restrictions.Table()
	if q.Point {
		uses.Keys = [][]byte{q.Key}
	}
	if err := g.checkSizes(q, &uses); err != nil {
		return a, err
	}
	if q.Rights != nil {
		if a.AsReader, err = g.checkGrants(q, &uses); err != nil {
			return a, err
		}
	}
	if ofHolder, err := g.CheckFence(q); err != nil {
		return a, err
	} else if ofHolder { // a standby must also follow the keyspaces that are disabled, full or throttled
		table = nil
	}
	whole := uses.Whole() && (q.Rights != nil || table != nil)
	if a.NeedsRegion = whole && q.Region == nil; whole && q.Region != nil {
		if err := g.CheckRegion(q, q.Region); err != nil {
			return a, err
		}
	}
	if err := g.checkData(ctx, q, q.Claims && !a.AsReader); err != nil {
		return a, err
	}
	// Only now is the store sure to know whether the cluster has keyspaces.
	if a.Unreserved = q.Version != keyspace.V2 && !g.reserves(q); a.Unreserved {
		return a, nil
	}
	if err := checkModes(q, &uses, table); err != nil || table == nil {
		return a, err
	}
	err = table.checkLimits(q, &uses, &a) // last, so that a rejected request costs its keyspace nothing
	return a, err
}

// checkSizes returns an error for a scan of too many rows, and for a write with a key that is too long, also
// as its primary key: the locks that name it could never be resolved. Reads and the ends of transactions
// accept any key, because it may have been written under a higher limit.
func (g *Gate) checkSizes(q *Applicant, uses *request.Uses) error {
	if g.Limits == nil {
		return nil
	}
	if !q.Writes || uses.Ends {
		return g.Limits.CheckRows(uses.Rows)
	}
	changed := uses.Changed()
	for _, list := range [...][][]byte{changed.Keys, changed.Others} {
		for _, key := range list {
			if err := g.checkKeySize(q, key); err != nil {
				return err
			}
		}
	}
	for _, r := range changed.Ranges {
		if err := cmp.Or(g.checkKeySize(q, r.Start), g.checkKeySize(q, r.End)); err != nil {
			return err
		}
	}
	return nil
}

// checkKeySize checks the part of a key that its user has chosen: the prefix of a keyspace does not count.
func (g *Gate) checkKeySize(q *Applicant, key []byte) error {
	if len(key) > g.Limits.MaxKeySize && (q.Version == keyspace.V2 || g.reserves(q)) {
		key = keyspace.TrimPrefix(key)
	}
	return g.Limits.CheckKey(key)
}

// reserves reports whether a request of API version 1 must leave out the keys of keyspaces. A cluster with
// keyspaces serves no raw keys of that version at all.
func (g *Gate) reserves(q *Applicant) bool {
	return q.Mode != keyspace.Raw && g.Keyspaces != nil && g.Keyspaces()
}

// CheckRegion returns an error unless an admitted request may use all keys of a region.
func (g *Gate) CheckRegion(q *Applicant, r *metapb.Region) error {
	all := q.keysOf(r)
	if q.Rights != nil {
		if err := g.judge(q.Rights.CheckRange(q.use(), all.Start, all.End)); err != nil {
			return err
		}
	}
	switch table := g.Restrictions.Table(); {
	case !q.heedsDisabled():
		return nil
	case q.Uses.Ends:
		return table.CheckKept(all.Start)
	default:
		return table.checkRange(all)
	}
}

// CheckModes returns an error if a request that was admitted as Unreserved names keys that the cluster has
// reserved for keyspaces since.
func (g *Gate) CheckModes(q *Applicant) error {
	if !g.reserves(q) {
		return nil
	}
	return checkModes(q, &q.Uses, nil)
}

// checkData returns an error if the request does not match the cluster's kind of data.
func (g *Gate) checkData(ctx context.Context, q *Applicant, claim bool) error {
	kind := registration.RawData
	switch {
	case g.Data == nil || q.Misdirected || q.Mode == 0:
		return nil
	case q.Version == keyspace.V2:
		kind = registration.KeyspaceData
	case q.Mode == keyspace.Txn:
		kind = registration.TxnData
	}
	held, err := g.Data(ctx, kind, claim)
	if err != nil && held != "" && (kind == registration.KeyspaceData || held == registration.KeyspaceData) {
		return &request.APIVersionError{Cmd: q.Name, Version: q.Version, Holds: held}
	}
	return err
}

func (g *Gate) judge(err error) error {
	if err == nil || g.Judge == nil {
		return err
	}
	return g.Judge(err)
}
