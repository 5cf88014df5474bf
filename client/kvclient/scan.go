package kvclient

import (
	"bytes"
	"context"
	"math"
	"slices"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/internal/wait"
)

// Scan selects rows.
type Scan struct {
	keyrange.Range
	Reverse, KeysOnly bool
	// Versions requests the rows' versions, which cost another read.
	Versions bool
	// Receipts includes the keys below ReceiptPrefix.
	Receipts bool
	Admit    Admit
	// steps is zero unless the rows are known to be small.
	steps steps
}

// pageBytes is the size of keys and values after which a page ends.
const pageBytes = 4 << 20

// Page returns the first rows of a scan, at most limit. more is false exactly if no other row follows.
func (c *Client) Page(ctx context.Context, s Snapshot, q Scan, limit int) (rows []Row, more bool, err error) {
	size := 0
	q.KeysOnly = q.KeysOnly && !q.Versions // a version needs the value, which then counts in the page's size
	err = c.walk(ctx, s, q, limit+1, func(step []Row) (bool, error) {
		for _, r := range step {
			if more = len(rows) == limit || size >= pageBytes; more {
				break
			}
			rows, size = append(rows, r), size+r.size()
		}
		return more, q.Admit.rows(len(rows), size)
	})
	switch {
	case err != nil || !q.Versions || len(rows) == 0:
	case c.Raw():
		for i := range rows {
			rows[i].Version = RawVersion(rows[i].Value)
		}
	default: // the stores' scans return no commit timestamps
		err = c.fill(ctx, s, rows)
	}
	return rows, more, err
}

// Count returns the number of rows of a scan.
func (c *Client) Count(ctx context.Context, s Snapshot, q Scan) (n int, err error) {
	q.KeysOnly = true
	err = c.walk(ctx, s, q, math.MaxInt, func(step []Row) (bool, error) {
		n += len(step)
		return false, nil
	})
	if err != nil && n > 0 && ctx.Err() != nil {
		return 0, Errorf(Unavailable, "the time limit was over after %d keys: raise the timeout, or count smaller ranges", n)
	}
	return n, err
}

// aboveAll replaces the open end of a reverse scan, whose region TiKV's client cannot look up.
var aboveAll = bytes.Repeat([]byte{0xff}, MaxKey+1)

// walk visits the rows of a scan step by step. visit must return enough when it has had the wanted number.
func (c *Client) walk(ctx context.Context, s Snapshot, q Scan, wanted int, visit func([]Row) (enough bool, err error),
) error {
	ctx, t := withTrace(ctx)
	if q.Reverse && len(q.End) == 0 {
		q.End = aboveAll
	}
	parts := []keyrange.Range{q.Range}
	if !c.Raw() && !q.Receipts {
		parts = WithoutReceipts(q.Range, q.Reverse)
	}
	step, most := q.steps, longestStep
	for _, q.Range = range parts {
		for done := false; !done && !q.Empty(); {
			limit := step.next(min(wanted, most), pageBytes)
			rows, last, err := c.scanRegion(ctx, s, &q, limit)
			// A store refuses a step with too many rows, or one that has met much larger values than the last.
			if err = t.explain(err); CodeOf(err) == TooLarge && limit > 1 {
				most = max(limit/4, 1)
			} else if err != nil {
				return err
			}
			step.saw(rows)
			if enough, err := visit(rows); enough || err != nil {
				return err
			}
			done, wanted = last, wanted-len(rows)
		}
	}
	return nil
}

// scanRegion reads up to limit rows of the first region of a scan, and removes what it has read from the
// scan's range. last is set at the end of the key space. TiKV's iterators are of no use here: they have no
// context, so a store that hangs would block them for minutes.
func (c *Client) scanRegion(ctx context.Context, s Snapshot, q *Scan, limit int) (rows []Row, last bool, err error) {
	from := q.Start
	if q.Reverse {
		from = q.End
	}
	res, at, err := c.send(ctx, from, q.Reverse, func(at *tikv.KeyLocation) *tikvrpc.Request {
		return c.scanRequest(s, q, q.Intersect(keyrange.Range{Start: at.StartKey, End: at.EndKey}), limit)
	})
	if err != nil {
		return nil, false, err
	}
	var pairs []*kvrpcpb.KvPair
	switch res := res.(type) {
	case *kvrpcpb.RawScanResponse:
		pairs = res.Kvs
	case *kvrpcpb.ScanResponse:
		if res.GetError().GetLocked() != nil { // a commit in one phase is in progress: the caller asks again
			wait.Sleep(ctx, time.Millisecond)
			return nil, false, ctx.Err()
		}
		if pairs = res.Pairs; res.Error != nil {
			return nil, false, tikverr.ExtractKeyErr(res.Error)
		}
	default:
		return nil, false, errors.Errorf("the store answers a scan with a %T", res)
	}
	if rows, err = c.rowsOf(ctx, s, pairs); err != nil {
		return nil, false, err
	}
	switch full := len(pairs) == limit; {
	case full && q.Reverse:
		q.End = rows[limit-1].Key
		last = len(q.End) == 0
	case full:
		q.Start = keyrange.After(rows[limit-1].Key)
	case q.Reverse:
		q.End, last = at.StartKey, len(at.StartKey) == 0
	default:
		q.Start, last = at.EndKey, len(at.EndKey) == 0
	}
	return slices.DeleteFunc(rows, func(r Row) bool { return r.Value == nil }), last, nil
}

func (c *Client) scanRequest(s Snapshot, q *Scan, r keyrange.Range, limit int) *tikvrpc.Request {
	if q.Reverse {
		r.Start, r.End = r.End, r.Start
	}
	if c.Raw() {
		return tikvrpc.NewRequest(tikvrpc.CmdRawScan, &kvrpcpb.RawScanRequest{
			StartKey: r.Start, EndKey: r.End, Limit: uint32(limit), KeyOnly: q.KeysOnly, Reverse: q.Reverse,
		})
	}
	req := tikvrpc.NewRequest(tikvrpc.CmdScan, &kvrpcpb.ScanRequest{
		StartKey: r.Start, EndKey: r.End, Limit: uint32(limit), KeyOnly: q.KeysOnly, Reverse: q.Reverse, Version: s.TS,
	})
	if s.Stale {
		req.EnableStaleWithMixedReplicaRead()
	}
	return req
}

// rowsOf returns a row for each pair. It reads a locked key again with a get, which resolves the lock; the
// key may then be absent.
func (c *Client) rowsOf(ctx context.Context, s Snapshot, pairs []*kvrpcpb.KvPair) ([]Row, error) {
	rows := make([]Row, len(pairs))
	var locked []int
	for i, p := range pairs {
		switch lock := p.GetError().GetLocked(); {
		case lock != nil:
			rows[i].Key, locked = lock.Key, append(locked, i)
		case p.Error != nil:
			return nil, tikverr.ExtractKeyErr(p.Error)
		default:
			rows[i] = Row{Key: p.Key, Value: present(p.Value)}
		}
	}
	return rows, each(len(locked), func(i int) error { return c.fill(ctx, s, rows[locked[i]:][:1]) })
}
