package keyclient

import (
	"context"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// LastChanges returns for each key the timestamp of its last put or delete in a snapshot, or 0. Unlike a get,
// it notices a key that was created and deleted again. If gc or the deletion of a range may have removed the
// record of a deletion, the result is the latest timestamp that this deletion can have.
func (c *Client) LastChanges(ctx context.Context, ts uint64, keys [][]byte) ([]uint64, error) {
	r, rows := c.reader(ctx, Snapshot{TS: ts}), make([]Row, len(keys))
	r.option = atomicpb.LastChanges
	for i, key := range keys {
		rows[i].Key = key
	}
	if err := r.fill(rows); err != nil {
		return nil, err
	}
	changes := make([]uint64, len(keys))
	for i, row := range rows {
		if row.Value == nil {
			return nil, errcode.Errorf(errcode.OldStore, "a store does not report when a key was deleted: upgrade all stores")
		}
		changes[i] = row.Version
	}
	return changes, nil
}
