package keyclient

import (
	"slices"

	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// An add, a max or a min keeps the TTL or the lease of its key. A store cannot do that: whether a key expires
// is in another row, its binding (package lease), which is usually in another region. To read that row before
// each addition would cost a round trip, and would miss a put that commits between the read and the addition.
//
// So a record shows if its key is certainly permanent. A commit without bindings marks its values as
// permanent, and so does a store when it computes one. A store computes only over such a value, or for an
// absent key. Otherwise the transaction commits in two phases, in which the client computes, and reads the
// bindings together with the old values. A value without a mark, such as a restored one, only makes the first
// addition slower.

// expiryOptions returns the options of the requests that write the transaction's values.
func (x *committer) expiryOptions() uint64 {
	if x.config.Leases == nil {
		return 0
	}
	if slices.ContainsFunc(x.Writes, func(w Write) bool { return lease.IsBinding(x.user(w.Key)) }) {
		return atomicpb.KeepsExpiry
	}
	return atomicpb.KeepsExpiry | atomicpb.Permanent
}

// compute returns the results of the computing writes, in their order. It reads the old values at the
// transaction's start, so the prewrites fail if they change. It appends the writes of the keys' bindings.
func (x *committer) compute() ([]lease.Computed, error) {
	computing := slices.DeleteFunc(slices.Clone(x.Writes), func(w Write) bool { return !w.Op.Computes() })
	var rows []Row
	for _, w := range computing {
		rows = append(rows, Row{Key: x.user(w.Key)})
	}
	for i := 0; i < len(computing) && x.config.Leases != nil; i++ {
		rows = append(rows, Row{Key: lease.BindingKey(rows[i].Key)})
	}
	if err := x.Fill(x.ctx, Snapshot{TS: x.Start}, rows); err != nil {
		return nil, err
	}
	all := make([]lease.Computed, len(computing))
	for i, w := range computing {
		next, err := w.Op.Compute(rows[i].Key, rows[i].Value, w.By)
		if err != nil {
			return nil, err
		}
		all[i] = lease.Computed{Row: lease.Row(rows[i]), Next: next}
	}
	return all, x.keepExpiries(all, rows[len(computing):])
}

// keepExpiries appends the writes that let computed keys keep their bindings, of which some may be absent.
func (x *committer) keepExpiries(all []lease.Computed, bindings []Row) error {
	var bound []lease.Computed
	var known []lease.Row
	for i, row := range bindings {
		if row.Value != nil {
			bound, known = append(bound, all[i]), append(known, lease.Row(row))
		}
	}
	if len(bound) == 0 {
		return nil
	}
	txn := lease.Begin(x.config.Leases, x.Start)
	txn.Preload(known)
	rows, err := txn.Keep(x.ctx, bound)
	if errcode.Of(err) == errcode.Conflict {
		return x.conflict(x.full(bound[0].Key))
	}
	for _, row := range rows {
		x.Writes = append(x.Writes, Write{Key: x.full(row.Key), Value: row.Value})
	}
	x.keepsBindings, x.options = len(rows) > 0, x.expiryOptions()
	return err
}
