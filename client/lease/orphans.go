package lease

import (
	"context"

	"github.com/shoal-kv/shoal/internal/keyrange"
)

// A plain put or delete does not know the binding of its key, and leaves that binding and its entry behind as
// orphans. They would take space until their deadline, which may be a year away. To let each write look for a
// binding would cost it a read, and would miss TiKV's clients and deleted ranges. So an OrphanScan compares
// all bindings with their keys, again and again.

// OrphanScan deletes the rows of keys that no longer have the write that was bound.
type OrphanScan struct {
	store Store
	// cursor is nil between two passes.
	cursor []byte
}

// NewOrphanScan returns a scan that begins with the first binding.
func NewOrphanScan(s Store) *OrphanScan { return &OrphanScan{store: s} }

// Step examines the next bindings. Entries counts the deleted ones, and More is false at the end of a pass.
// Bindings that cannot be compared or deleted are left to the next pass.
func (o *OrphanScan) Step(ctx context.Context) (Progress, error) {
	start, err := o.store.Timestamp(ctx)
	if err != nil {
		return Progress{}, err
	}
	t, rest := Begin(o.store, start), Bindings()
	if o.cursor != nil {
		rest.Start = o.cursor
	}
	rows, more, err := t.scan(ctx, rest, maxBatch)
	if err != nil {
		return Progress{}, err
	}
	o.cursor = nil
	if more {
		o.cursor = keyrange.After(rows[len(rows)-1].Key)
	}
	deleted, err := t.deleteOrphans(ctx, rows)
	return Progress{More: more, Entries: deleted}, err
}

// deleteOrphans needs no lock on the keys, because a key never gets an earlier version back. A put that binds
// the key again writes the binding, and so conflicts with its deletion.
func (t *Txn) deleteOrphans(ctx context.Context, bindings []Row) (deleted int, err error) {
	var members []member
	for _, row := range bindings {
		if b := parseBinding(row); b != nil {
			members = append(members, member{entry: b.entry(), binding: b})
		}
	}
	if err := t.compare(ctx, members); err != nil {
		return 0, err
	}
	for _, m := range members {
		if !m.bound {
			t.forget(m)
			deleted++
		}
	}
	if err := t.commit(ctx); err != nil {
		return 0, err
	}
	return deleted, nil
}
