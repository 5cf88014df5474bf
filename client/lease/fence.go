package lease

import (
	"context"
	"slices"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/timestamp"
)

// A fenced write checks the key of its lock without changing it. That key remains for a moment after its
// lease has ended, and the write must fail from the end on. So a transaction that checks a key which is due
// for deletion deletes the key instead, and begins again.

// DeleteExpired returns nil if the caller may lock these users' rows. If the lease or the TTL of a row has
// ended, it commits the deletion, and returns ErrConflict. It must precede the transaction's own writes.
func (t *Txn) DeleteExpired(ctx context.Context, rows []Row) error {
	_, err := t.liveBindings(ctx, rows)
	return err
}

// liveBindings is DeleteExpired, and returns the bindings of the rows if none has ended.
func (t *Txn) liveBindings(ctx context.Context, rows []Row) ([]*binding, error) {
	t.noteVersions(rows)
	bindings, err := t.bindingsOf(ctx, rows)
	if err != nil {
		return nil, err
	}
	var ids []ID
	for _, b := range bindings {
		if b.Lease != 0 {
			ids = append(ids, b.Lease)
		} else if err := t.expireIfDue(ctx, b); err != nil {
			return nil, err
		}
	}
	slices.Sort(ids)
	if _, err := t.remove(ctx, slices.Compact(ids)...); err != nil || len(t.writes) == 0 {
		return bindings, err
	}
	// The deletion needs a start of its own. The caller's start identifies the caller's transaction, and a
	// search for its outcome would take the deletion's records for its commit.
	if err := t.refresh(ctx); err != nil {
		return nil, err
	}
	if err := t.commit(ctx); err != nil && errcode.Of(err) != errcode.Undetermined {
		return nil, err
	}
	return nil, ErrConflict // the caller's own writes have not begun, whatever has become of the deletion
}

// expireIfDue deletes a key whose TTL is over. It asks the scheduler only about a key that seems due.
func (t *Txn) expireIfDue(ctx context.Context, b *binding) error {
	if b.Deadline > certainlyPast(t.start, 0) {
		return nil
	}
	mark, err := t.store.Mark(ctx, t.start-timestamp.Span(markFor), t.start)
	if err == nil && b.Deadline <= certainlyPast(t.start, mark.CaughtUp) {
		t.expire([]member{{entry: b.entry(), binding: b, bound: true}})
	}
	return err
}
