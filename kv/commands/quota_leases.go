package commands

import (
	"bytes"
	"slices"

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/receipt"
)

// A keyspace that is full or throttled must still renew and end its leases, or a batch job would cost its
// team all locks. So these requests have allowances beside the keyspace's limits, and count for the limits
// only beyond them. An expiry reads and deletes users' keys, so only its source distinguishes it. Any client
// can name that source, and therefore the allowances are small, and store nothing but small rows of leases.

// allowanceRate is in bytes a second. It is enough for about 500 renewals.
const allowanceRate = 128 << 10

// allowances has a bucket for each source.
type allowances map[string]*Bucket

func (r *Restrictions) newAllowances() allowances {
	return allowances{
		receipt.Renewal: {rate: allowanceRate, now: r.Now},
		receipt.Expiry:  {rate: allowanceRate, now: r.Now},
	}
}

// of returns the allowance that a request may use, or nil.
func (a allowances) of(q *Applicant, uses *request.Uses) *Bucket {
	foreign := func(key []byte) bool { return !bytes.HasPrefix(keyspace.TrimPrefix(key), []byte(receipt.LeasePrefix)) }
	b := a[q.Source]
	if b == nil || q.Mode != keyspace.Txn || uses.Adds > len(uses.Keys)*receipt.MaxLeaseRow ||
		uses.Adds > 0 && slices.ContainsFunc(uses.Changed().Keys, foreign) {
		return nil
	}
	return b
}
