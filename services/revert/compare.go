package revert

import (
	"bytes"
	"context"
	"iter"
	"slices"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/internal/keyrange"
)

// Difference is a key whose state in the cluster is not that of the source.
type Difference struct {
	Key []byte
	// Present is set if the cluster has the key, and Wanted if it should have the key, with Value and Expiry.
	Present, Wanted bool
	Value           []byte
	Expiry          lease.Expiry
}

// Compared is the result of a comparison.
type Compared struct {
	// Present and Wanted count the keys of the snapshot and of the source.
	Present, Wanted int
	// Ended counts the source's keys that differ, and whose deadline has passed or whose lease has ended.
	Ended int
}

// A batch of differences ends at either limit, so that one request can usually commit it.
const batchKeys, batchBytes = 512, 128 << 10

// progressRows is the number of rows between two calls of Revert.Progress.
const progressRows = 1024

// Compare calls found with the differences between the source and the cluster's snapshot at a timestamp, in
// batches and in the order of their keys. found may keep the batch.
func (r *Revert) Compare(ctx context.Context, at uint64, found func([]Difference) error) (Compared, error) {
	c := &comparison{Revert: r, cluster: snapshot{r.Client, at}, found: found}
	parts := []keyrange.Range{r.Keys}
	if !r.Verbatim {
		parts = kvclient.WithoutReceipts(r.Keys, false)
	}
	for _, part := range parts {
		if err := c.merge(ctx, part); err != nil {
			return c.Compared, err
		}
	}
	c.reportProgress()
	err := c.flush(ctx)
	return c.Compared, err
}

// comparison is a call of Compare in progress.
type comparison struct {
	*Revert
	Compared
	cluster snapshot
	found   func([]Difference) error
	// batch has the keys that may differ, and size is their size. rewritten are those rows of the batch that
	// have the source's value from a later write, which may have changed only the expiry.
	batch     []Difference
	size      int
	rewritten []keyclient.Row
	// rows and bytes are the progress that is not reported yet.
	rows, bytes int
}

// merge reads a range of the source and of the snapshot side by side.
func (c *comparison) merge(ctx context.Context, keys keyrange.Range) error {
	next, stop := iter.Pull2(c.cluster.scan(ctx, keyclient.Scan{Range: keys, Versions: !c.Verbatim}))
	defer stop()
	var ahead []keyclient.Row
	// upTo passes the snapshot's rows below a key, or all of them. It returns the key's own row, or nil.
	upTo := func(key []byte, all bool) (_ *keyclient.Row, err error) {
		for {
			if len(ahead) == 0 {
				if ahead, err, _ = next(); len(ahead) == 0 {
					return nil, err
				}
			}
			row, order := &ahead[0], -1
			if !all {
				order = bytes.Compare(row.Key, key)
			}
			if order > 0 {
				return nil, nil
			}
			ahead = ahead[1:]
			c.Present++
			if order == 0 {
				return row, nil
			}
			c.count(row.Key, row.Value)
			if err := c.add(ctx, Difference{Key: bytes.Clone(row.Key), Present: true}); err != nil {
				return nil, err
			}
		}
	}
	err := c.Source.Rows(ctx, keys, func(key, value []byte) error {
		present, err := upTo(key, false)
		if err != nil {
			return err
		}
		return c.compareRow(ctx, key, value, present)
	})
	if err == nil {
		_, err = upTo(nil, true)
	}
	return err
}

// compareRow compares a row of the source with that of the snapshot, which may be nil.
func (c *comparison) compareRow(ctx context.Context, key, value []byte, present *keyclient.Row) error {
	c.Wanted++
	c.count(key, value)
	sameValue := present != nil && bytes.Equal(present.Value, value)
	if sameValue && (c.Verbatim || present.Version <= c.Source.Timestamp()) {
		return nil
	}
	d := Difference{Key: bytes.Clone(key), Present: present != nil, Wanted: true, Value: bytes.Clone(value)}
	if sameValue {
		c.rewritten = append(c.rewritten, keyclient.Row{Key: d.Key, Value: d.Value})
	}
	return c.add(ctx, d)
}

func (c *comparison) count(key, value []byte) {
	c.rows, c.bytes = c.rows+1, c.bytes+len(key)+len(value)
	if c.rows == progressRows {
		c.reportProgress()
	}
}

func (c *comparison) reportProgress() {
	if c.Progress != nil {
		c.Progress(c.rows, c.bytes)
	}
	c.rows, c.bytes = 0, 0
}

func (c *comparison) add(ctx context.Context, d Difference) error {
	c.batch, c.size = append(c.batch, d), c.size+len(d.Key)+len(d.Value)
	if len(c.batch) < batchKeys && c.size < batchBytes {
		return nil
	}
	return c.flush(ctx)
}

// flush passes those keys of the batch to found that do differ.
func (c *comparison) flush(ctx context.Context) error {
	if !c.Verbatim {
		if err := c.compareExpiries(ctx); err != nil {
			return err
		}
	}
	batch := c.batch
	c.batch, c.size, c.rewritten = nil, 0, nil
	if len(batch) == 0 {
		return nil
	}
	return c.found(batch)
}

// compareExpiries sets the expiries of the batch. It removes the keys that then turn out not to differ.
func (c *comparison) compareExpiries(ctx context.Context) error {
	var rows []keyclient.Row
	for _, d := range c.batch {
		if d.Wanted {
			rows = append(rows, keyclient.Row{Key: d.Key, Value: d.Value})
		}
	}
	wanted, err := c.Source.Expiries(ctx, rows)
	if err != nil {
		return err
	}
	present, err := c.cluster.Expiries(ctx, c.rewritten)
	if err != nil {
		return err
	}
	equal := make(map[string]bool)
	for _, row := range c.rewritten {
		equal[string(row.Key)] = present[string(row.Key)] == wanted[string(row.Key)]
	}
	c.batch = slices.DeleteFunc(c.batch, func(d Difference) bool { return equal[string(d.Key)] })
	for i := range c.batch {
		c.batch[i].Expiry = wanted[string(c.batch[i].Key)]
	}
	return request(ctx, func(ctx context.Context) error {
		batch, ended, err := c.cluster.withoutEnded(ctx, c.batch)
		if err == nil {
			c.batch, c.Ended = batch, c.Ended+ended
		}
		return err
	})
}

// withoutEnded returns a copy of a batch that wants no key whose deadline has passed in the snapshot, or
// whose lease has ended. It also returns the number of such keys.
func (s snapshot) withoutEnded(ctx context.Context, batch []Difference) (kept []Difference, ended int, err error) {
	var leases []lease.ID
	for _, d := range batch {
		if d.Expiry.Lease != 0 {
			leases = append(leases, d.Expiry.Lease)
		}
	}
	if len(leases) > 0 {
		slices.Sort(leases)
		if leases, err = lease.Begin(s.client.LeaseStore(), s.ts).Unusable(ctx, slices.Compact(leases)); err != nil {
			return nil, 0, err
		}
	}
	for _, d := range batch {
		if end := d.Expiry; slices.Contains(leases, end.Lease) || end.Deadline != 0 && end.Deadline <= s.ts {
			d, ended = Difference{Key: d.Key, Present: d.Present}, ended+1
		}
		if d.Present || d.Wanted {
			kept = append(kept, d)
		}
	}
	return kept, ended, nil
}
