package revert

import (
	"cmp"
	"context"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/wait"
)

// Each transaction leaves out the keys that have changed between Began and its own start, and its commit
// fails if one of the others changes after that start. So it overwrites no change that follows Began.
//
// A transaction that reads at Began would need no separate check. But its conflict names only one key, and
// the rows of leases, which earlier batches change, would conflict in each attempt.

// Written is the result of writing differences.
type Written struct {
	// Keys counts the acknowledged writes.
	Keys int
	// Skipped counts the keys that have changed after Began. The revert itself may have changed them, in an
	// earlier run or in a commit whose answer was lost. So only another comparison shows whether they differ.
	Skipped int
}

// writers is the number of transactions that run at the same time.
const writers = 4

// Write calls produce with a function that writes a batch of the differences at Began, and returns when all
// batches are committed. progress is called with the number of keys in each finished batch, one call at a
// time. After an error, some differences may be written.
func (r *Revert) Write(ctx context.Context, produce func(write func([]Difference) error) error,
	progress func(keys int),
) (total Written, _ error) {
	var mu sync.Mutex
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(writers)
	err := produce(func(batch []Difference) error {
		group.Go(func() error {
			return kvclient.InHalves(0, len(batch), func(from, to int) error {
				done, err := r.commit(ctx, batch[from:to])
				if err != nil {
					return err
				}
				mu.Lock()
				defer mu.Unlock()
				total.Keys, total.Skipped = total.Keys+done.Keys, total.Skipped+done.Skipped
				progress(to - from)
				return nil
			})
		})
		return ctx.Err()
	})
	err = cmp.Or(group.Wait(), err)
	return total, err
}

// commit writes a batch. It also begins again after an unknown outcome: if the earlier attempt commits, its
// keys count as changed.
func (r *Revert) commit(ctx context.Context, batch []Difference) (done Written, err error) {
	err = request(ctx, func(ctx context.Context) (err error) {
		pauses := wait.Backoff{First: 5 * time.Millisecond, Longest: time.Second}
		for repeated := false; ; repeated = true {
			done, err = r.attempt(ctx, batch, repeated)
			again := errcode.RolledBack(err) || errcode.Of(err) == errcode.Undetermined
			if !again || !pauses.Sleep(ctx) {
				return err
			}
		}
	})
	return done, err
}

// attempt writes the unchanged keys of a batch in one transaction.
func (r *Revert) attempt(ctx context.Context, batch []Difference, repeated bool) (done Written, err error) {
	txn := r.Client.Keys().BeginWith(keyclient.Terms{})
	start, err := txn.Timestamp(ctx)
	if err != nil {
		return done, err
	}
	if batch, _, err = (snapshot{r.Client, start}).withoutEnded(ctx, batch); err != nil {
		return done, err
	}
	keys := make([][]byte, len(batch))
	for i, d := range batch {
		keys[i] = d.Key
	}
	changed, err := r.Client.Keys().LastChanges(ctx, start, keys)
	if err != nil {
		return done, err
	}
	var expiring []lease.Put
	for i, d := range batch {
		if changed[i] > r.Began {
			done.Skipped++
			continue
		}
		done.Keys++
		if d.Wanted && d.Value == nil { // nil would delete the key
			d.Value = []byte{}
		}
		txn.Replace(d.Key, d.Value)
		if end := d.Expiry; end != (lease.Expiry{}) {
			expiring = append(expiring, lease.Put{Key: d.Key, Value: d.Value, Lease: end.Lease, Deadline: end.Deadline})
		}
	}
	if len(expiring) > 0 {
		_ = txn.Fail(r.Client.Expire(ctx, txn, expiring)) // the commit reports it
	}
	_, err = txn.Commit(ctx, repeated)
	return done, err
}
