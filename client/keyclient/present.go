package keyclient

import (
	"cmp"
	"context"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// A read that is one request to one region needs no timestamp to be strictly serializable (T37). It is called
// a read of the present. The leader confirms that it has followed the rules for such a read. Without that
// confirmation, or if the read meets a lock, the client reads again with a timestamp. It never continues a
// read of the present with a second request, which would see a later state.

// presentRows is the greatest number of rows that a scan requests without a timestamp. A longer scan would
// often meet a write, and the timestamp is a small part of its cost.
const presentRows = 64

// GetPresent returns the present row of a key.
func (c *Client) GetPresent(ctx context.Context, key []byte) (Row, error) {
	if row, ok, err := c.getWithoutTimestamp(ctx, key); ok || err != nil {
		return row, err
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
		if err = call.keyFailure(resp.Error); errcode.Of(err) == errcode.Disabled { // a standby needs a timestamp
			return row, false, nil
		}
		return row, false, err
	case resp.CommitTs == 0:
		return row, false, nil
	case resp.NotFound:
		return Row{Key: key}, true, nil
	default:
		return Row{Key: key, Value: present(resp.Value), Version: resp.CommitTs}, true, nil
	}
}

// ScanPresent returns all present rows of a scan. Unless ok is set, the caller must scan with a timestamp
// instead. That second scan would meet the same errors, and report them. So ScanPresent returns an error only
// after ctx has ended, when the second scan could only report the timeout.
func (c *Client) ScanPresent(ctx context.Context, q Scan) (rows []Row, ok bool, err error) {
	rest, limit := c.fullRange(q.Range), cmp.Or(q.Limit, presentRows)
	if limit > presentRows || rest.Empty() {
		return nil, false, nil
	}
	o, whole := c.begin(ctx), false
	o.option = q.options() | atomicpb.Present
	call, err := o.send(c.firstRegion(ctx, &q, rest), func(in *route, to *kvrpcpb.Context) Request {
		whole = in.covers(rest)
		if !whole && q.Limit == 0 {
			return nil
		}
		return c.scanRequest(to, Snapshot{}, &q, rest.Intersect(in.Range), limit)
	})
	if err != nil && err != errManyRegions && ctx.Err() != nil {
		return nil, false, err
	}
	if err == nil {
		rows, ok = c.presentRowsOf(call, &q, whole)
	}
	return rows, ok, nil
}

// presentRowsOf returns the rows of an answer if they are the whole result of a scan of the present. whole is
// set if the region contains the scan's range.
func (c *Client) presentRowsOf(call *Call, q *Scan, whole bool) (rows []Row, ok bool) {
	page, isPage := call.Response.(*atomicpb.Page)
	if !isPage || !page.Has(atomicpb.ShowsPresent) || page.Has(atomicpb.HasLocks) {
		return nil, false
	}
	reachesLimit := q.Limit > 0 && page.Len() == q.Limit
	reachesEnd := whole && page.Len() < cmp.Or(q.Limit, presentRows) && !page.Has(atomicpb.Cut)
	if !reachesLimit && !reachesEnd {
		return nil, false
	}
	_, err := c.visitPage(page, presentRows, func(step []Row) (bool, error) {
		rows = append(rows, step...)
		return true, nil
	})
	return rows, err == nil
}
