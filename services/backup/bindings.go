package backup

import (
	"context"
	stderrors "errors"
	"slices"
	"sync"

	"github.com/pingcap/errors"
	"golang.org/x/sync/errgroup"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// A key of a transaction expires if a row of package lease binds its version. A backup has these bindings
// like all other rows, but no versions. client/lease/saved.go explains what that needs.

// transactionSpaces returns the spaces of the backup that have transactions.
func (m *Manifest) transactionSpaces() (all []space) {
	for _, a := range m.areas() {
		if a.data == registration.TxnData && (a.keyspace != "" || !slices.Contains(all, a.space)) {
			all = append(all, a.space)
		}
	}
	return all
}

// findOutdated returns the outdated bindings at the backup's timestamp, by keyspace. It omits the keyspaces
// that no client can read.
func (w *writing) findOutdated(ctx context.Context) (_ map[string][]string, err error) {
	m, readable := w.manifest, map[space]bool{{data: registration.TxnData}: true}
	if m.Data == registration.KeyspaceData {
		all, err := w.pd.Keyspaces(ctx)
		if err != nil {
			return nil, err
		}
		for _, k := range all {
			readable[space{registration.TxnData, k.Name, k.ID}] = k.State == api.KeyspaceEnabled
		}
	}
	var mu sync.Mutex
	found := make(map[string][]string)
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(batches)
	for _, s := range m.transactionSpaces() {
		if !readable[s] {
			continue
		}
		group.Go(func() error {
			names, err := w.outdatedIn(ctx, s.keyspace, m.Timestamp)
			mu.Lock()
			defer mu.Unlock()
			if len(names) > 0 {
				found[s.keyspace] = names
			}
			return errors.Annotate(err, "the leases and TTLs cannot be read")
		})
	}
	return found, group.Wait()
}

func (c *Cluster) outdatedIn(ctx context.Context, keyspace string, ts uint64) (all []string, err error) {
	client, err := c.openKeys(ctx, keyspace)
	if err != nil {
		return nil, err
	}
	defer client.Close(ctx)
	for rest := lease.Bindings(); rest.Start != nil && err == nil; {
		err = atRate(ctx, func(ctx context.Context) error {
			names, next, err := lease.Outdated(ctx, client.LeaseStore(), ts, rest)
			if err == nil {
				all, rest.Start = append(all, names...), next
			}
			return err
		})
	}
	if stderrors.Is(err, lease.ErrRestoring) { // Manifest.Restoring names the keyspace
		return nil, nil
	}
	return all, err
}

// savedBindings are the bindings at the restored moment, by the name of their keyspace in the backup.
type savedBindings map[string]lease.Saved

func (all savedBindings) of(keyspace string) lease.Saved {
	if all[keyspace] == nil {
		all[keyspace] = make(lease.Saved)
	}
	return all[keyspace]
}

// add records a row if it is the binding of a key with a prefix.
func (all savedBindings) add(keyspace string, row Row, prefix []byte) {
	if row.Delete {
		row.Value = nil
	}
	all.of(keyspace).Add(lease.Row{Key: row.Key, Value: row.Value, Version: row.Version}, prefix)
}

func (all savedBindings) empty() bool {
	for _, saved := range all {
		if len(saved) > 0 {
			return false
		}
	}
	return true
}

// outdate adds what the last backup and the log show to the bindings of the selected keyspaces. It reads the
// log twice, because a binding may follow a later change of its key there.
func (r *restoring) outdate(ctx context.Context, all savedBindings, selects func(space) bool, prefix []byte) error {
	last := r.chain[len(r.chain)-1]
	for _, s := range last.transactionSpaces() {
		if selects(s) && !r.deleted.Has(s.id) {
			all.of(s.keyspace).Outdate(last.Outdated[s.keyspace])
		}
	}
	if r.Changes == nil {
		return nil
	}
	return r.outdateByLog(ctx, all, selects, prefix)
}

func (r *restoring) outdateByLog(ctx context.Context, all savedBindings, selects func(space) bool, prefix []byte,
) error {
	err := r.Changes.bySpace(ctx, r.Until, func(keyspace string, row Row) error {
		if selects(space{keyspace: keyspace}) {
			all.add(keyspace, row, prefix)
		}
		return nil
	})
	if err != nil || all.empty() {
		return err
	}
	return r.Changes.bySpace(ctx, r.Until, func(keyspace string, row Row) error {
		all[keyspace].NoteWrite(row.Key, row.Version)
		return nil
	})
}

// readBindings returns the bindings of the source's keys at the restored moment.
func (p *moving) readBindings(ctx context.Context) (lease.Saved, error) {
	all := make(savedBindings)
	err := p.readFiles(ctx, lease.Bindings(), func(row Row) error {
		all.add(p.source, row, p.Prefix)
		return nil
	})
	if err == nil {
		err = p.outdate(ctx, all, func(s space) bool { return s.keyspace == p.source }, p.Prefix)
	}
	return all[p.source], err
}

// loadedBindings returns the bindings that the cluster has got.
func (r *restoring) loadedBindings(ctx context.Context) (savedBindings, error) {
	all, m := make(savedBindings), *r.chain[0]
	m.Keyspaces = r.keyspaces
	for _, from := range m.transactionSpaces() {
		if !r.selects(from) {
			continue
		}
		err := r.scan(ctx, r.target(from).keyspace, lease.Bindings(), func(row kvclient.Row) bool {
			all.add(from.keyspace, Row{Key: row.Key, Value: row.Value}, nil)
			return true
		})
		if err != nil {
			return nil, err
		}
	}
	return all, nil
}

// deleteOutdated deletes the restored bindings whose keys are permanent. It follows the comparison of the
// checksum, which includes them.
func (r *restoring) deleteOutdated(ctx context.Context) error {
	all, err := make(savedBindings), error(nil)
	if r.Changes != nil {
		if all, err = r.loadedBindings(ctx); err != nil || all.empty() {
			return err
		}
	}
	if err := r.outdate(ctx, all, r.selects, nil); err != nil {
		return err
	}
	return r.deleteBindings(ctx, all)
}

// deleteOutdatedOfRound is deleteOutdated for a round of a standby, which has written to some keyspaces. It
// reads only the bindings of the round's keys.
func (r *restoring) deleteOutdatedOfRound(ctx context.Context, written []string) error {
	all := make(savedBindings)
	for _, keyspace := range written {
		expires := false
		err := r.scan(ctx, keyspace, lease.Bindings(), func(kvclient.Row) bool {
			expires = true
			return false
		})
		if err == nil && expires {
			err = r.addBindingsOfChanges(ctx, keyspace, all)
		}
		if err != nil {
			return err
		}
	}
	if all.empty() {
		return nil
	}
	if err := r.outdateByLog(ctx, all, r.selects, nil); err != nil {
		return err
	}
	return r.deleteBindings(ctx, all)
}

// addBindingsOfChanges adds the cluster's bindings of the keys that the log changes in a keyspace.
func (r *restoring) addBindingsOfChanges(ctx context.Context, keyspace string, all savedBindings) error {
	client, err := r.openKeys(ctx, keyspace)
	if err != nil {
		return err
	}
	defer client.Close(ctx)
	now, err := r.timestamp(ctx)
	if err != nil {
		return err
	}
	var keys [][]byte
	read := func(ctx context.Context) error {
		rows, err := client.LeaseStore().Get(ctx, now, keys)
		for _, row := range rows {
			all.add(keyspace, Row{Key: row.Key, Value: row.Value}, nil)
		}
		keys = nil
		return err
	}
	err = r.Changes.bySpace(ctx, r.Until, func(in string, row Row) error {
		if in == keyspace && !row.Delete && !kvclient.IsReceipt(row.Key) {
			keys = append(keys, lease.BindingKey(row.Key))
		}
		if len(keys) < batchRows {
			return nil
		}
		return atRate(ctx, read)
	})
	if err != nil {
		return err
	}
	return atRate(ctx, read)
}

// deleteBindings deletes those of some bindings that are outdated.
func (r *restoring) deleteBindings(ctx context.Context, all savedBindings) error {
	_, err := r.inRounds(ctx, commitAgain, func(uint64, uint64) {}, func(write func(string, Row) error) error {
		for keyspace, saved := range all {
			for _, key := range saved.Deletions() {
				if err := write(r.target(space{keyspace: keyspace}).keyspace, Row{Key: key, Delete: true}); err != nil {
					return err
				}
			}
		}
		return nil
	})
	return err
}
