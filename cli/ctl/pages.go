package ctl

import (
	"bytes"
	"context"
	"time"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/internal/keyrange"
)

// The size of a page. A short page means the end of the range, so a store refuses a page that is too large
// (256 MiB) instead of shortening it. The number of rows per page depends on the size of the rows in earlier
// pages.
const (
	pageBytes   = 1 << 20 // the target size
	firstPage   = 64      // rows, while their size is unknown
	longestPage = 1024    // rows
)

// pages reads a range page by page, in the order of the keys or in reverse.
type pages struct {
	records
	// Range has the keys that remain. In reverse, Start is its upper bound.
	keyrange.Range
	reverse  bool
	keysOnly bool
	// receipts includes the HTTP gateway's receipts also if the range does not begin among them.
	receipts bool

	rows int  // in the next page
	done bool // the range has no more rows
}

// next reads at most limit rows. After an error the next call reads the same page again.
func (p *pages) next(ctx context.Context, limit int) (keys, values [][]byte, err error) {
	keys, values, err = p.read(ctx, limit)
	return keys, values, withoutAdvice(ctx, err)
}

// read is next with the client's own error, which shows also after a timeout that a rate was exceeded.
func (p *pages) read(ctx context.Context, limit int) (keys, values [][]byte, err error) {
	if p.rows == 0 {
		p.rows = firstPage
	}
	want := min(limit, p.rows)
	keys, values, err = p.page(ctx, p, want)
	if err != nil {
		p.rows = max(1, p.rows/8)
		return nil, nil, err
	}
	p.done = len(keys) < want
	p.learn(keys, values)
	if len(keys) > 0 {
		p.Start = keys[len(keys)-1]
		if !p.reverse {
			p.Start = append(bytes.Clone(p.Start), 0)
		} else if len(p.Start) == 0 { // as an upper bound, the empty key would mean the end of all keys
			p.done = true
		}
	}
	return keys, values, nil
}

// ascending returns the keys that remain, with the lower bound as Start.
func (p *pages) ascending() keyrange.Range {
	if p.reverse {
		return keyrange.Range{Start: p.End, End: p.Start}
	}
	return p.Range
}

// walk returns the first rows of some ranges, which are in the order of the pages.
func (p *pages) walk(ctx context.Context, c *keyclient.Client, s keyclient.Snapshot, rows int, parts ...keyrange.Range,
) (keys, values [][]byte, err error) {
	scan := keyclient.Scan{Reverse: p.reverse, KeysOnly: p.keysOnly, Steps: keyclient.Steps{First: rows}}
	keys, values = make([][]byte, 0, rows), make([][]byte, 0, rows)
	for _, scan.Range = range parts {
		if scan.Limit = rows - len(keys); scan.Limit == 0 {
			break
		}
		err := c.Walk(ctx, s, scan, func(step []keyclient.Row) (bool, error) {
			for _, row := range step {
				keys, values = append(keys, row.Key), append(values, row.Value)
			}
			return true, nil
		})
		if err != nil {
			return nil, nil, err
		}
	}
	return keys, values, nil
}

// learn sets the number of rows of the next page.
func (p *pages) learn(keys, values [][]byte) {
	if size := bytesOf(keys, values); size > 0 {
		p.rows = min(max(1, len(keys)*pageBytes/size), 2*p.rows, longestPage)
	}
}

// keyCount describes the keys of a range.
type keyCount struct {
	keys        int
	first, last []byte
	// stopped is set if the range may have more keys.
	stopped bool
}

func (c *keyCount) add(keys [][]byte) {
	if len(keys) == 0 {
		return
	}
	if c.keys == 0 {
		c.first = keys[0]
	}
	c.keys, c.last = c.keys+len(keys), keys[len(keys)-1]
}

// countKeys counts the keys of a range up to a limit. The timeout is for each page.
func countKeys(ctx context.Context, of records, r keyrange.Range, limit int, timeout time.Duration,
) (c keyCount, err error) {
	p := pages{records: of, Range: r, keysOnly: true}
	for !p.done && c.keys < limit && err == nil {
		err = atRate(ctx, timeout, func(ctx context.Context) error {
			keys, _, err := p.read(ctx, limit-c.keys)
			c.add(keys)
			return err
		})
	}
	c.stopped = !p.done
	return c, err
}

func bytesOf(keys, values [][]byte) (size int) {
	for i := range keys {
		size += len(keys[i]) + len(values[i])
	}
	return size
}
