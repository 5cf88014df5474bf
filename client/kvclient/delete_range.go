package kvclient

import (
	"context"
	"slices"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/keyrange"
)

// DeleteFirst deletes the first keys of a range in one request. last is the last of them if more keys follow,
// and otherwise nil. The stores' own deletion of a range would be faster, but it leaves no records for
// watchers, backups and older snapshots.
func (c *Client) DeleteFirst(ctx context.Context, r keyrange.Range, admit Admit) (n int, last []byte, err error) {
	s, err := c.Snapshot(ctx, Level{})
	if err != nil {
		return 0, nil, err
	}
	rows, more, err := c.Page(ctx, s, Scan{Range: r, KeysOnly: true, Admit: admit}, MaxOps)
	if err != nil || len(rows) == 0 {
		return 0, nil, err
	}
	ops := make([]Op, len(rows))
	for i, row := range rows {
		ops[i] = Op{Kind: Delete, Key: row.Key}
	}
	if _, err := c.Apply(ctx, &Request{Ops: ops}); err != nil {
		return 0, nil, err
	}
	if more {
		last = rows[len(rows)-1].Key
	}
	return len(rows), last, nil
}

// DeleteFirstUntil is DeleteFirst, but it keeps the keys that were written after a timestamp. So a delayed
// copy of a request cannot delete what its sender has written since. last may be a key that it has kept.
//
// It compares the present versions. A scan at the timestamp would fail as soon as gc has passed it.
func (c *Client) DeleteFirstUntil(ctx context.Context, r keyrange.Range, until uint64, admit Admit,
) (n int, last []byte, err error) {
	if c.Raw() {
		return 0, nil, errcode.Errorf(errcode.Unsupported, "raw keys have no timestamps: omit until")
	}
	if err := c.checkPast(ctx, until); err != nil {
		return 0, nil, err
	}
	repeated := false
	deleted, err := c.repeat(ctx, func() (Result, error) {
		now, err := c.Timestamp(ctx)
		if err != nil {
			return Result{}, err
		}
		rows, more, err := c.Page(ctx, Snapshot{TS: now}, Scan{Range: r, Versions: true, Admit: admit}, MaxOps)
		if err != nil {
			return Result{}, err
		}
		last = nil
		if more {
			last = rows[len(rows)-1].Key
		}
		rows = slices.DeleteFunc(rows, func(row Row) bool { return TimestampOf(row.Version) > until })
		for i := range rows {
			rows[i].Value = nil
		}
		_, err = c.commit(ctx, now, rows, nil, repeated)
		repeated = true
		return Result{Rows: rows}, err
	})
	if err != nil {
		return 0, nil, err
	}
	return len(deleted.Rows), last, nil
}
