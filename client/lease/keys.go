package lease

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/internal/timestamp"
)

// Put is the write of a key that expires. It has either a lease or a TTL.
type Put struct {
	Key, Value []byte
	Lease      ID
	TTL        time.Duration
	// Deadline, unless 0, is the result of Txn.Deadline, and replaces the TTL.
	Deadline uint64
}

// Reads returns the keys that Check, Holds and Bind read for a put, for Preload.
func (p Put) Reads() [][]byte {
	if p.Lease == 0 {
		return [][]byte{BindingKey(p.Key)}
	}
	return [][]byte{BindingKey(p.Key), RowKey(p.Lease), CountKey(p.Lease)}
}

// Check returns an error unless all these leases can get keys.
func (t *Txn) Check(ctx context.Context, ids ...ID) error {
	rows, err := t.get(ctx, rowKeys(ids)...)
	for _, row := range rows {
		err = cmp.Or(err, t.parseLease(row).checkUsable())
	}
	return err
}

// Unusable returns those of some leases that Check would refuse.
func (t *Txn) Unusable(ctx context.Context, ids []ID) (unusable []ID, _ error) {
	rows, err := t.get(ctx, rowKeys(ids)...)
	if err != nil {
		return nil, err
	}
	for i, row := range rows {
		if t.parseLease(row).checkUsable() != nil {
			unusable = append(unusable, ids[i])
		}
	}
	return unusable, nil
}

// Bind returns the rows that let puts of different keys expire. Their leases must have passed Check. The
// caller commits the rows together with the puts, so that each key has the same version as its binding.
func (t *Txn) Bind(ctx context.Context, puts []Put) ([]Row, error) {
	if err := t.announce(ctx); err != nil {
		return nil, err
	}
	keys, byLease := make([][]byte, 0, len(puts)), make(map[ID][]Put)
	for _, p := range puts {
		keys = append(keys, BindingKey(p.Key))
		if p.Lease != 0 {
			byLease[p.Lease] = append(byLease[p.Lease], p)
		}
	}
	ids := slices.Sorted(maps.Keys(byLease))
	for _, id := range ids {
		keys = append(keys, CountKey(id))
	}
	rows, err := t.get(ctx, keys...)
	if err != nil {
		return nil, err
	}
	kept := make(map[ID]int) // the puts whose keys their lease has counted before
	for i, p := range puts {
		if old := parseBinding(rows[i]); old != nil {
			t.delete(old.entry())
			if old.Lease == p.Lease {
				kept[p.Lease]++
			}
		}
	}
	for i, id := range ids {
		var count uint32
		decode(rows[len(puts)+i].Value, &count) // a lease without keys has no such row
		if err := t.setCount(ctx, id, int(count)+len(byLease[id])-kept[id], byLease[id]); err != nil {
			return nil, err
		}
	}
	for _, p := range puts {
		t.bind(p)
	}
	return t.rows(), nil
}

func (t *Txn) bind(p Put) {
	b := binding{key: p.Key, bindingValue: bindingValue{Lease: p.Lease, Value: [digestSize]byte(Digest(p.Value))}}
	if p.Lease == 0 {
		b.Deadline = cmp.Or(p.Deadline, t.deadline(p.TTL))
	}
	t.putBinding(&b)
	t.put(b.entry(), nil)
}

func (t *Txn) putBinding(b *binding) {
	t.put(BindingKey(b.key), append(encode(b.bindingValue), b.key...))
}

// setCount writes the number of a lease's keys after some puts, also if it has not changed. The removal of
// the lease deletes that row, so a put cannot commit unseen beside it, and leave a key that never expires.
//
// Plain deletes and puts do not lower the number. So at the limit, the keys are counted again.
func (t *Txn) setCount(ctx context.Context, id ID, count int, puts []Put) error {
	if count > MaxKeys {
		members, err := t.members(ctx, id)
		if err != nil {
			return err
		}
		keys := make(map[string]bool)
		for _, p := range puts {
			keys[string(p.Key)] = true
		}
		for _, m := range members {
			if m.bound {
				keys[string(m.binding.key)] = true
			} else {
				t.forget(m)
			}
		}
		if count = len(keys); count > MaxKeys {
			return ErrTooManyKeys
		}
	}
	t.put(CountKey(id), encode(uint32(count)))
	return nil
}

// member is the entry of a key.
type member struct {
	entry []byte
	// binding is nil if none belongs to the entry. bound is set if the key still has the write that was bound.
	binding *binding
	bound   bool
}

func (t *Txn) memberEntries(ctx context.Context, id ID) ([]Row, error) {
	entries, _, err := t.scan(ctx, keyrange.Prefix(memberKey(id, "")), MaxKeys)
	return entries, err
}

func (t *Txn) members(ctx context.Context, id ID) ([]member, error) {
	entries, err := t.memberEntries(ctx, id)
	if err != nil {
		return nil, err
	}
	return t.resolve(ctx, entries)
}

// resolve reads the bindings and the keys of entries.
func (t *Txn) resolve(ctx context.Context, entries []Row) ([]member, error) {
	members, names := make([]member, len(entries)), make([][]byte, len(entries))
	for i, e := range entries {
		members[i].entry, names[i] = e.Key, bindingKey(nameIn(e.Key))
	}
	rows, err := t.get(ctx, names...)
	if err != nil {
		return nil, err
	}
	for i, row := range rows {
		if b := parseBinding(row); b != nil && bytes.Equal(b.entry(), members[i].entry) {
			members[i].binding = b
		}
	}
	return members, t.compare(ctx, members)
}

// compare reads the keys of the members that have a binding, and sets their field bound.
func (t *Txn) compare(ctx context.Context, members []member) error {
	var keys [][]byte
	var owners []*member
	for i, m := range members {
		if m.binding != nil {
			keys, owners = append(keys, m.binding.key), append(owners, &members[i])
		}
	}
	rows, err := t.store.Digests(ctx, t.start, keys)
	if err != nil {
		return err
	}
	t.noteVersions(rows)
	for i, m := range owners {
		m.bound = t.binds(m.binding, rows[i].Version, rows[i].Value)
	}
	return nil
}

// binds reports whether a key with this version and digest still has the write that was bound.
//
// A restore may give a key and its binding different versions. It may also give the same version to a binding
// and to a later, permanent value. So among restored rows, only the digest decides, and the restore has
// deleted the bindings of permanent keys with the same value (saved.go).
func (t *Txn) binds(b *binding, version uint64, digest []byte) bool {
	sameWrite := version == b.row.Version || t.restored(b.row) && version <= t.mark.Restored
	return sameWrite && bytes.Equal(digest, b.Value[:])
}

// expire deletes the rows of members, and those of their keys that are still bound.
func (t *Txn) expire(members []member) {
	for _, m := range members {
		t.forget(m)
		if m.bound {
			t.delete(m.binding.key)
		}
	}
}

func (t *Txn) forget(m member) {
	t.delete(m.entry)
	if m.binding != nil {
		t.delete(m.binding.row.Key)
	}
}

// Show returns a lease with its keys, in order.
func (t *Txn) Show(ctx context.Context, id ID) (_ Info, keys [][]byte, err error) {
	l, err := t.lease(ctx, id)
	if err != nil {
		return Info{}, nil, err
	}
	if l == nil || l.Ended {
		return Info{}, nil, ErrEnded
	}
	members, err := t.members(ctx, id)
	for _, m := range members {
		if m.bound {
			keys = append(keys, m.binding.key)
		}
	}
	slices.SortFunc(keys, bytes.Compare)
	return t.info(l), keys, err
}

// bindingsOf returns the bindings of users' rows in the transaction's snapshot. A permanent row has none.
func (t *Txn) bindingsOf(ctx context.Context, rows []Row) (bindings []*binding, _ error) {
	keys := make([][]byte, len(rows))
	for i, row := range rows {
		keys[i] = BindingKey(row.Key)
	}
	found, err := t.get(ctx, keys...)
	if err != nil {
		return nil, err
	}
	for i, row := range rows {
		if b := parseBinding(found[i]); b != nil && row.Value != nil && t.binds(b, row.Version, Digest(row.Value)) {
			bindings = append(bindings, b)
		}
	}
	return bindings, nil
}

// Holds reports whether a user's row is bound to a lease.
func (t *Txn) Holds(ctx context.Context, id ID, row Row) (bool, error) {
	bindings, err := t.bindingsOf(ctx, []Row{row})
	return len(bindings) > 0 && bindings[0].Lease == id, err
}

// Deadline returns the end of the TTL of a user's row, or 0 if it has none. passed is set if a sweeper whose
// clock shows wall would delete the row.
func (t *Txn) Deadline(ctx context.Context, row Row, wall time.Time) (deadline uint64, passed bool, err error) {
	bindings, err := t.bindingsOf(ctx, []Row{row})
	if len(bindings) == 0 || bindings[0].Lease != 0 {
		return 0, false, err
	}
	mark, err := t.store.Mark(ctx, t.start-timestamp.Span(markFor), t.start)
	return bindings[0].Deadline, bindings[0].Deadline <= pastAt(t.start, wall, mark.CaughtUp), err
}

// Remaining returns the time until a user's row expires, unless it is permanent.
func (t *Txn) Remaining(ctx context.Context, row Row) (_ time.Duration, expires bool, err error) {
	bindings, err := t.bindingsOf(ctx, []Row{row})
	if len(bindings) == 0 {
		return 0, false, err
	}
	b := bindings[0]
	if b.Lease == 0 {
		return timestamp.Elapsed(t.start, b.Deadline), true, nil
	}
	l, err := t.lease(ctx, b.Lease)
	if l == nil {
		return 0, false, err
	}
	return t.info(l).Remaining, true, nil
}
