package commands

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/proto/registration"
)

// This file enforces the limits of a keyspace. A request above a rate is rejected at once, and its client
// repeats it. It must not wait here: it may be part of a stream that carries other keyspaces' requests.
//
// Requests that end transactions are never limited. Otherwise a keyspace at its limit would keep its locks,
// and its readers would add to the load by resolving them.

// Limit names a limit of a keyspace.
type Limit string

// The limits. All but LimitRegions are flags of `shoal ctl keyspace limit`.
const (
	LimitSpace          Limit = "space"
	LimitRequests       Limit = "requests"
	LimitReadBandwidth  Limit = "read-bandwidth"
	LimitWriteBandwidth Limit = "write-bandwidth"
	LimitRegions        Limit = "regions"
)

// maxSplitKeys limits one split in a keyspace with limits. The scheduler's verdict comes only afterwards.
const maxSplitKeys = 1000

// quota has the limits of one keyspace. Its buckets are nil where it has no limit.
type quota struct {
	registration.Keyspace
	requests, reads, writes *Bucket
	commits                 *commits
	refused                 func(keyspace string, limit Limit)
	// deletes slows the transactions without values while the keyspace is full (full_deletes.go).
	deletes *Bucket
	leases  allowances
}

// newQuota keeps the buckets of old, which may be nil, whose rates have not changed.
func (r *Restrictions) newQuota(k registration.Keyspace, old *quota) *quota {
	if old == nil {
		old = &quota{commits: &commits{now: r.Now}, leases: r.newAllowances()}
	}
	bucket := func(old *Bucket, limit Limit, rate uint64, unit string) *Bucket {
		switch {
		case rate == 0:
			return nil
		case old != nil && old.rate == rate:
			return old
		}
		return &Bucket{rate: rate, now: r.Now, limit: limit, busy: &region.ServerIsBusyError{
			Code: errcode.Throttled,
			Reason: fmt.Sprintf("keyspace %q is above its limit of %d %s a second in this store (--%s of `shoal ctl keyspace limit`)",
				k.Name, rate, unit, limit),
		}}
	}
	return &quota{
		Keyspace: k, refused: r.Refused, commits: old.commits, deletes: r.deletesBucket(k, old.deletes), leases: old.leases,
		requests: bucket(old.requests, LimitRequests, k.Limits.Requests, "requests"),
		reads:    bucket(old.reads, LimitReadBandwidth, k.Limits.ReadBandwidth, "bytes read"),
		writes:   bucket(old.writes, LimitWriteBandwidth, k.Limits.WriteBandwidth, "bytes written"),
	}
}

// checkLimits returns an error if a request exceeds a limit of its keyspace, and otherwise charges it, and
// sets Reads and Charge of its admission. The first key determines the keyspace, because a region has the
// keys of only one.
func (t *KeyspaceTable) checkLimits(q *Applicant, uses *request.Uses, a *Admission) error {
	first := uses.First()
	if first == nil {
		first = q.Key
	}
	id, ok := keyspace.IDOf(first)
	k := t.quotas[id]
	if k == nil || !ok || q.Version != keyspace.V2 || uses.Ends {
		return nil
	}
	switch allowance := k.leases.of(q, uses); {
	case allowance != nil && !allowance.empty():
		allowance.Take(max(sizeOfRecords(uses.Keys), recordOverhead) + uses.Adds)
		a.Reads = allowance
		return nil
	case uses.Adds > 0 && k.Full && !uses.Prewrite.OnlyReceipt && allowance == nil:
		return k.refuse(LimitSpace, &request.KeyspaceFullError{Name: k.Name, Quota: k.Limits.Space})
	case q.Splits && (k.Fragmented || len(uses.Keys) > maxSplitKeys):
		return k.refuse(LimitRegions, &request.InvalidError{Reason: fmt.Sprintf(
			"keyspace %q has limits, and may have at most %d regions more than its size needs", k.Name, maxSplitKeys)})
	case q.Staged:
		return nil
	}
	var reads, writes *Bucket
	written := uses.Adds
	switch {
	case k.Full && q.Writes && uses.Prewrite.StartTS != 0:
		writes, written = k.deletes, sizeOfRecords(uses.Changed().Keys)+uses.Adds
	case uses.Adds > 0:
		writes = k.writes
	case !q.Writes:
		reads = k.reads
	}
	for _, b := range [...]*Bucket{k.requests, reads, writes} {
		// In this order, a prewrite that sees the debt of its own commit also sees the admission.
		if b.empty() && k.commits.admitted(uses.Prewrite) == nil {
			return k.refuse(b.limit, b.refusal(uses.Prewrite))
		}
	}
	a.Reads = reads
	keys := max(1, len(uses.Keys)+len(uses.Ranges))
	if uses.Prewrite.StartTS == 0 {
		k.requests.Take(keys)
		writes.Take(written)
		return nil
	}
	commit := k.commits.admit(uses.Prewrite)
	a.Charge = &Charge{commit: commit, requests: k.requests, writes: writes, keys: keys, written: written}
	k.requests.reserve(keys)
	writes.reserve(written)
	return nil
}

func (k *quota) refuse(limit Limit, err error) error {
	if k.refused != nil {
		k.refused(k.Name, limit)
	}
	return err
}

// Bucket is a token bucket that can be in debt; nil has no limit. A request passes while any token is left,
// and then takes all that it needs. The buckets of x/time/rate refuse more than their size, so a large batch
// would never pass, and a scan, whose size is known only afterwards, could not be charged.
type Bucket struct {
	rate uint64 // tokens per second
	now  func() time.Duration
	// refilledAt is the time at which the bucket is full again.
	refilledAt atomic.Int64
	// unsettled is the part of that time which may still be refunded (Charge). It causes no final error.
	unsettled atomic.Int64
	limit     Limit
	busy      *region.ServerIsBusyError
}

const (
	// burst is the time whose tokens a bucket holds.
	burst = time.Second
	// longestDebt limits what one request is charged, so that the time cannot overflow.
	longestDebt = time.Hour
)

func (b *Bucket) empty() bool { return b != nil && b.debt() >= 0 }

// debt returns the time until the bucket has tokens again. It is negative while the bucket has some.
func (b *Bucket) debt() time.Duration { return time.Duration(b.refilledAt.Load()) - b.now() - burst }

// Take charges tokens.
func (b *Bucket) Take(tokens int) {
	if b != nil {
		b.take(tokens)
	}
}

func (b *Bucket) take(tokens int) {
	cost := b.cost(tokens)
	for now := int64(b.now()); ; {
		if full := b.refilledAt.Load(); b.refilledAt.CompareAndSwap(full, max(full, now)+cost) {
			return
		}
	}
}

// cost returns the nanoseconds in which the bucket gains tokens.
func (b *Bucket) cost(tokens int) int64 {
	return int64(min(float64(tokens)*float64(time.Second)/float64(b.rate), float64(longestDebt)))
}
