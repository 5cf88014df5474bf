package kvclient

import (
	"context"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/keyrange"
)

// Scan selects rows.
type Scan struct {
	keyrange.Range
	Reverse, KeysOnly bool
	// Versions requests the rows' versions.
	Versions bool
	// Receipts includes the keys below ReceiptPrefix.
	Receipts bool
	Admit    Admit
	// steps is zero unless the rows are known to be small.
	steps keyclient.Steps
}

// pageBytes is the size of keys and values after which a page ends.
const pageBytes = 4 << 20

// Page returns the first rows of a scan, at most limit. more is false exactly if no other row follows.
func (c *Client) Page(ctx context.Context, s Snapshot, q Scan, limit int) (rows []Row, more bool, err error) {
	size := 0
	q.KeysOnly = q.KeysOnly && !q.Versions // a version needs the value, which then counts in the page's size
	err = c.walk(ctx, s, q, limit+1, func(step []keyclient.Row) (bool, error) {
		for _, found := range step {
			if more = len(rows) == limit || size >= pageBytes; more {
				break
			}
			r := c.scanned(found, q.Versions)
			rows, size = append(rows, r), size+r.size()
		}
		return !more, q.Admit.rows(len(rows), size)
	})
	return rows, more, err
}

func (c *Client) scanned(found keyclient.Row, versions bool) Row {
	r := Row{Key: found.Key, Value: found.Value}
	switch {
	case versions && c.Raw():
		r.Version = RawVersion(r.Value)
	case versions:
		r.Version = TxnVersion(found.Version)
	}
	return r
}

// Count returns the number of rows of a scan.
func (c *Client) Count(ctx context.Context, s Snapshot, q Scan) (n int, err error) {
	q.KeysOnly = true
	err = c.walk(ctx, s, q, 0, func(step []keyclient.Row) (bool, error) {
		n += len(step)
		return true, nil
	})
	if err != nil && n > 0 && ctx.Err() != nil {
		return 0, errcode.Errorf(errcode.Unavailable, "the time limit was over after %d keys: raise the timeout, or count smaller ranges", n)
	}
	return n, err
}

// walk is keyclient.Client.Walk without the receipts. visit must stop when it has had limit rows; 0 means
// all.
func (c *Client) walk(ctx context.Context, s Snapshot, q Scan, limit int, visit func([]keyclient.Row) (bool, error),
) error {
	parts := []keyrange.Range{q.Range}
	if !c.Raw() && !q.Receipts {
		parts = WithoutReceipts(q.Range, q.Reverse)
	}
	scan := keyclient.Scan{Reverse: q.Reverse, KeysOnly: q.KeysOnly, Versions: q.Versions, Limit: limit, Steps: q.steps}
	if limit <= shortScan && q.steps == (keyclient.Steps{}) {
		scan.Steps.First = limit
	}
	more := true
	for _, scan.Range = range parts {
		err := c.keys.Walk(ctx, s.forKeys(), scan, func(rows []keyclient.Row) (_ bool, err error) {
			more, err = visit(rows)
			return more, err
		})
		if err != nil || !more {
			return err
		}
	}
	return nil
}

// shortScan is the limit up to which a scan requests all its rows at once.
const shortScan = 11
