package keyclient

import (
	"context"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/internal/atomicpb"
)

// One request to one region needs no timestamp to be strictly serializable (T37). The leader confirms that it
// has followed the rules for such a read. Without that, or after a lock, the client reads again with a
// timestamp. It never continues a read of the present with a second request, which would see a later state.

const (
	// presentRows is the greatest number of rows that a scan requests without a timestamp. A longer scan would
	// often meet a write, and the timestamp is a small part of its cost.
	presentRows = 64
	// unconfirmedFor is how long all reads use timestamps after a store has not known reads of the present.
	unconfirmedFor = time.Second
)

func (c *Client) triesPresent() bool { return c.env.Now() >= time.Duration(c.unconfirmedUntil.Load()) }

func (c *Client) noteUnconfirmed() { c.unconfirmedUntil.Store(int64(c.env.Now() + unconfirmedFor)) }

// GetPresent returns the present row of a key.
func (c *Client) GetPresent(ctx context.Context, key []byte) (Row, error) {
	if c.triesPresent() {
		if row, ok, err := c.getWithoutTimestamp(ctx, key); ok || err != nil {
			return row, err
		}
	}
	ts, err := c.Timestamp(ctx)
	if err != nil {
		return Row{}, err
	}
	return c.Get(ctx, Snapshot{TS: ts}, key)
}

func (c *Client) getWithoutTimestamp(ctx context.Context, key []byte) (row Row, ok bool, err error) {
	o, full := c.begin(ctx), c.full(key)
	o.option = atomicpb.Present
	call, err := o.sendTo(full, func(to *kvrpcpb.Context) Request { return &kvrpcpb.GetRequest{Context: to, Key: full} })
	if err != nil {
		return row, false, err
	}
	switch resp := call.Response.(*kvrpcpb.GetResponse); {
	case resp.Error.GetLocked() != nil:
		return row, false, nil
	case resp.Error != nil:
		return row, false, call.keyFailure(resp.Error)
	case resp.CommitTs == 0:
		c.noteUnconfirmed()
		return row, false, nil
	case resp.NotFound:
		return Row{Key: key}, true, nil
	default:
		return Row{Key: key, Value: present(resp.Value), Version: resp.CommitTs}, true, nil
	}
}

// ScanPresent returns all present rows of a scan. ok is false if the caller must scan with a timestamp
// instead, which then also reports any error that lasts.
func (c *Client) ScanPresent(ctx context.Context, q Scan) (rows []Row, ok bool) {
	rest, limit := c.fullRange(q.Range), q.Limit
	if limit == 0 {
		limit = presentRows
	}
	if limit > presentRows || rest.Empty() || !c.triesPresent() {
		return nil, false
	}
	o, whole := c.begin(ctx), false
	o.option = q.options() | atomicpb.Present
	call, err := o.send(c.firstRegion(ctx, &q, rest), func(in *route, to *kvrpcpb.Context) Request {
		if whole = in.covers(rest); !whole && q.Limit == 0 {
			return nil
		}
		return c.scanRequest(to, Snapshot{}, &q, rest.Intersect(in.Range), limit)
	})
	if err != nil {
		return nil, false
	}
	page, isPage := call.Response.(*atomicpb.Page)
	if !isPage && call.Response.(*kvrpcpb.ScanResponse).Error == nil {
		c.noteUnconfirmed()
	}
	if !isPage || !page.Has(atomicpb.ShowsPresent) || page.Has(atomicpb.HasLocks) {
		return nil, false
	}
	if ranOut := page.Len() < limit && !page.Has(atomicpb.Cut); ranOut && !whole || !ranOut && page.Len() != q.Limit {
		return nil, false
	}
	_, err = c.visitPage(page, limit, func(step []Row) (bool, error) {
		rows = append(rows, step...)
		return true, nil
	})
	return rows, err == nil
}
