package ttlgc

import (
	"context"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

// Expired values count towards a keyspace's quota, and its clients can neither see nor delete them. So the
// regions of a full keyspace do not wait for the next pass. Such a region accepts no new values, and is
// scanned again only when one of its values has expired.

// rescanSeconds limits that wait. The keyspace may open and fill again between two calls of relieveFull, and
// a merge adds values to a region.
const rescanSeconds = 3600

// relieveFull scans the regions of full keyspaces that are due.
func (w *Worker) relieveFull(ctx context.Context) {
	layout := w.opts.Layout()
	if w.opts.Full == nil || layout == keyspace.V1 {
		return
	}
	due := make(map[uint64]uint64)
	for _, r := range w.opts.Leading() {
		if !w.opts.Full(r) || ctx.Err() != nil {
			continue
		}
		due[r.Id] = w.due[r.Id]
		if w.now() < due[r.Id] {
			continue
		}
		if s, err := w.region(ctx, r, layout, engine.DataCFs[:]...); err == nil {
			due[r.Id] = min(s.nextExpiry, w.now()+rescanSeconds)
		} else {
			w.failed(r, err)
		}
	}
	w.due = due
}
