// Package revert (internal) makes a range of transactions' keys equal to an earlier state. It compares a
// Source, which has that state, with a snapshot of the cluster, and writes only the keys that differ. It uses
// ordinary transactions, so watchers, backups and quotas see each write.
//
//	r := revert.Revert{Client: c, Keys: keys, Source: revert.Past(c, earlier), Began: now}
//	written, err := r.Run(ctx)
//
// Past reads the cluster's own old versions, and backup.OpenState reads a backup with its log. The caller
// keeps gc from passing Began and the timestamp of a Past (package barrier).
//
// A revert is not atomic: one transaction could not hold a large range. It never overwrites a key that has
// changed after Began. To run it again does no harm, with the same Began or with a later one. Its memory does
// not grow with the range.
//
//	compare.go  the differences between a source and a snapshot
//	past.go     the cluster's snapshots as a source
//	write.go    the transactions
//	job.go      an administrator's revert, which holds gc, survives an interruption, and checks its result
//	plan.go     the differences in a temporary file
//	feed.go     what a job learns from the change feed
package revert

import (
	"context"
	"time"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/internal/keyrange"
)

// Source is the state of one keyspace at one moment.
type Source interface {
	// Timestamp returns the moment.
	Timestamp() uint64
	// Rows calls visit for the rows of a range in the order of their keys, also for the reserved ones. A row is
	// valid until visit returns.
	Rows(ctx context.Context, keys keyrange.Range, visit func(key, value []byte) error) error
	// Expiries returns the lease or the deadline of those of its rows that are not permanent, by key. The
	// keys of one comparison ascend.
	Expiries(ctx context.Context, rows []keyclient.Row) (map[string]lease.Expiry, error)
}

// Revert describes the revert of one range.
type Revert struct {
	// Client is that of the range's keyspace.
	Client *kvclient.Client
	Keys   keyrange.Range
	Source Source
	// Began is the timestamp of the snapshot that the revert compares with the source.
	Began uint64
	// Verbatim treats the reserved rows (leases, TTLs and receipts) like all others, and lets nothing expire. It
	// is for a copy of a whole keyspace, and needs a client with kvclient.Options.Restores.
	//
	// Otherwise the revert leaves the reserved rows out. It gives each key its earlier deadline or lease, and
	// treats the key as absent in the source if that deadline has passed, or if that lease has ended.
	Verbatim bool
	// Progress, unless nil, is called with the number and the size of the rows that were compared since its last
	// call.
	Progress func(rows, bytes int)
}

// Run writes the differences while it finds them. After an error, some of them may be written.
func (r *Revert) Run(ctx context.Context) (Written, error) {
	return r.Write(ctx, func(write func([]Difference) error) error {
		_, err := r.Compare(ctx, r.Began, write)
		return err
	}, func(int) {})
}

// requestTimeout is how long a request may fail before the revert gives up, so that a store can restart.
const requestTimeout = 2 * time.Minute

// request makes a read or a transaction with a timeout, as soon as the rates of its keyspace allow that.
func request(ctx context.Context, attempt func(context.Context) error) error {
	return kvclient.AtRate(ctx, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		return attempt(ctx)
	})
}
