package backup

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/receipt"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// The restore of a prefix copies the keys of transactions with that prefix, as they were at a moment, to
// another prefix or keyspace of a running cluster. It writes ordinary transactions and ingests nothing, so
// watchers and a running log see each row. An interrupted run begins again from the first row.

// Move names the keys that the restore of a prefix reads and writes.
type Move struct {
	Prefix, ToPrefix []byte
	// ToKeyspace gets the rows. If it is empty, RestoreOptions.Keyspace or the keyspace of the backup does.
	ToKeyspace string
	// Permanent copies all keys, and lets none of them expire. Otherwise a copy keeps the deadline of its key,
	// and keys of leases are left out, because the leases belong to the source.
	Permanent bool
}

// moving is the restore of a prefix in progress. Its Keyspace is the target.
type moving struct {
	restoring
	Move
	// source is the name of the keyspace in the backup; empty for keys of API version 1.
	source string
	// bindings are those of the source's keys, or nil if the copies are permanent.
	bindings lease.Saved
}

// RestorePrefix loads the keys with a prefix from a result of OpenChain. It writes nothing unless the target
// is empty, and apart from the source. Restored.Total has only the number and size of the rows that were read
// from the backups.
func RestorePrefix(ctx context.Context, c *Cluster, chain []*Manifest, move Move, o RestoreOptions,
) (done Restored, err error) {
	p := &moving{restoring: restoring{RestoreOptions: o, Cluster: c, chain: chain}, Move: move}
	if err := inOrder(ctx, p.chooseSource, p.chooseTarget, p.checkTarget, p.revokeKeys, p.prepareTarget); err != nil {
		return done, err
	}
	own := p.mark()
	err = c.during(ctx, own, func(ctx context.Context) error {
		if err := c.endMarks(ctx, func(m mark) bool { return m.String() != own.String() && own.overlaps(m) }); err != nil {
			return err
		}
		done, err = p.copy(ctx)
		return err
	})
	if err != nil {
		return done, adviseAgain(err, "the prefix is loaded in part")
	}
	if err := c.finish(ctx, own); err != nil {
		return done, err
	}
	return done, p.checkCopied(ctx, &done)
}

// checkCopied returns an error if the target has got no key.
func (p *moving) checkCopied(ctx context.Context, done *Restored) error {
	switch key, err := p.firstKey(ctx); {
	case key != nil || err != nil:
		return errors.Annotate(err, "all is loaded, but the target cannot be read")
	case done.Expired+done.Leased > 0:
		return errors.Errorf("no key is restored, because those with the prefix %s have expired or had a lease: "+
			"--permanent restores them", form.Quote(p.Prefix))
	case done.Total.Rows+done.Changes > 0:
		return errors.Errorf("no key is restored, because those with the prefix %s were deleted before that moment: "+
			"give an earlier --until", form.Quote(p.Prefix))
	}
	return errors.Errorf("no key is restored, because the backup has none with the prefix %s: check it, and name the "+
		"keyspace of the keys with --keyspace", form.Quote(p.Prefix))
}

// markedBytes is how much of the target's prefix a mark has.
const markedBytes = 32

func (p *moving) mark() mark {
	id := sha256.Sum256(fmt.Appendf(nil, "%s %q %q %q", p.chain[len(p.chain)-1].ID, p.source, p.Prefix, p.ToPrefix))
	return mark{
		backup: p.chain[0].ID, keyspace: p.Keyspace, until: p.Until,
		from: fmt.Sprintf("%x", id[:8]), to: fmt.Sprintf("%x", p.ToPrefix[:min(len(p.ToPrefix), markedBytes)]),
	}
}

// chooseSource determines the keyspace of the source.
func (p *moving) chooseSource(ctx context.Context) error {
	m := p.chain[0]
	if !m.Data.HasTransactions() {
		return errors.New("the backup has raw keys, and --prefix restores only keys of transactions")
	}
	if p.source, p.keyspaces = m.Keyspace, m.Keyspaces; m.prefixed() {
		p.source = p.Keyspace
	}
	if p.Changes != nil {
		p.keyspaces, p.deleted = p.Changes.keyspacesAt(p.Until)
	}
	if p.source != "" && !slices.ContainsFunc(p.keyspaces, func(k api.Keyspace) bool { return k.Name == p.source }) {
		return p.errNoKeyspace(ctx, Selection{Keyspace: p.source, Prefix: p.Prefix})
	}
	return nil
}

// chooseTarget determines the keyspace of the target, and checks that its keys are apart from the source.
func (p *moving) chooseTarget(context.Context) error {
	m := p.chain[0]
	p.Keyspace = cmp.Or(p.ToKeyspace, p.Keyspace, p.source)
	if m.Cluster == p.id && p.Keyspace == p.source && keyrange.Prefix(p.Prefix).Overlaps(keyrange.Prefix(p.ToPrefix)) {
		return errors.Errorf("the target %s shares keys with the source %s, which clients may use: name other keys with "+
			"--to-prefix or --to-keyspace", form.Quote(p.ToPrefix), form.Quote(p.Prefix))
	}
	return nil
}

// checkTarget returns an error if the cluster cannot take the rows.
func (p *moving) checkTarget(ctx context.Context) error {
	cluster, err := p.pd.Cluster(ctx)
	if err == nil {
		err = checkUnfenced(&cluster)
	}
	if err != nil {
		return err
	}
	_, reserved := keyspace.ModeOf(p.ToPrefix)
	switch p.unused = cluster.Data == ""; {
	case p.Keyspace != "":
		err = p.checkKind(ctx, cluster.Data)
	case cluster.Data == registration.RawData:
		err = errors.New("the cluster holds raw data, and the backup has keys of transactions")
	case cluster.Data == registration.KeyspaceData && (reserved || len(p.ToPrefix) == 0):
		err = errors.New("the target has keys that belong to keyspaces: name one with --keyspace or --to-keyspace")
	}
	if err != nil {
		return err
	}
	present, err := p.readSettings(ctx)
	if err == nil {
		err = p.Settings.checkProtection(present, false)
	}
	if err == nil && p.Keyspace != "" {
		err = p.findKeyspaces(ctx)
	}
	if err != nil {
		return err
	}
	if p.disabled[p.Keyspace] {
		return p.checkEnabled()
	}
	own := p.mark()
	others, err := p.marks(ctx, func(m mark) bool { return m.from == "" && own.overlaps(m) })
	if err != nil {
		return err
	}
	if len(others) > 0 {
		return errors.Errorf("another restore into the same keys has not ended: finish it, or give it up with "+
			"`shoal ctl gc drop-barrier %s`", others[0])
	}
	if p.interrupted, err = p.continued(ctx, own, p.Until); err != nil || len(p.interrupted) > 0 {
		return err
	}
	if _, exists := p.ids[p.Keyspace]; p.unused || p.Keyspace != "" && !exists {
		return nil
	}
	key, err := p.firstKey(ctx)
	if key == nil {
		return err
	}
	return p.blame(ctx, own,
		errors.Errorf("the target is not empty: it has the key %s. Choose another --to-prefix or --to-keyspace",
			form.Quote(key)))
}

// firstKey returns the first key of the target, or nil.
func (p *moving) firstKey(ctx context.Context) (key []byte, err error) {
	err = p.scan(ctx, p.Keyspace, keyrange.Prefix(p.ToPrefix), func(row kvclient.Row) bool {
		key = row.Key
		return false
	})
	return key, err
}

// prepareTarget creates the keyspace, and sets the kind of data of an unused cluster.
func (p *moving) prepareTarget(ctx context.Context) error {
	if len(p.interrupted) > 0 {
		p.Step("continuing an interrupted restore")
	}
	if p.Keyspace == "" && p.unused {
		return p.claim(ctx, registration.TxnData)
	}
	if p.Keyspace == "" {
		return nil
	}
	p.keyspaces = nil // a new keyspace gets no configuration: it has only some of the source's keys
	if err := p.createKeyspaces(ctx); err != nil {
		return err
	}
	return p.settleKind(ctx)
}

// copy writes the selected rows of the backups, and then the selected changes.
func (p *moving) copy(ctx context.Context) (done Restored, err error) {
	done.Keyspace = p.Keyspace
	if !p.Permanent {
		if p.bindings, err = p.readBindings(ctx); err != nil {
			return done, err
		}
	}
	now, err := p.timestamp(ctx)
	if err != nil {
		return done, err
	}
	leased, expired := make(map[string]bool), make(map[string]bool)
	_, err = p.inRounds(ctx, p.commitWithDeadlines, p.Progress, func(write func(string, Row) error) error {
		return p.eachSelected(ctx, func(r Row) error {
			// An earlier value of a key that is left out may be written already.
			switch id, deadline := p.bindings.Expiry(r.Key, r.Value); {
			case r.Delete:
			case id != 0:
				leased[string(r.Key)], r.Delete = true, true
			case deadline != 0 && deadline <= now:
				expired[string(r.Key)], r.Delete = true, true
			}
			if r.Key = slices.Concat(p.ToPrefix, r.Key[len(p.Prefix):]); len(r.Key) == 0 {
				return errors.Errorf("the key %s would become empty: give a --to-prefix", form.Quote(p.Prefix))
			}
			if r.Version > 0 {
				done.Changes++
			} else if !r.Delete {
				done.Total.Rows, done.Total.Bytes = done.Total.Rows+1, done.Total.Bytes+uint64(len(r.Key)+len(r.Value))
			}
			return write(p.Keyspace, r)
		})
	})
	done.Leased, done.Expired = uint64(len(leased)), uint64(len(expired))
	return done, err
}

// eachSelected calls take for the rows with the prefix in the backups, and then for those in the log.
func (p *moving) eachSelected(ctx context.Context, take func(Row) error) error {
	selected := func(keyspace string, r Row) error {
		// Leases and receipts describe the keys and the versions of the source, so they are not copied.
		if keyspace != p.source || !bytes.HasPrefix(r.Key, p.Prefix) || bytes.HasPrefix(r.Key, []byte(receipt.Prefix)) {
			return nil
		}
		return take(r)
	}
	p.Step("loading " + p.chain[len(p.chain)-1].place.String())
	err := p.readFiles(ctx, keyrange.Prefix(p.Prefix), func(r Row) error { return selected(p.source, r) })
	if err != nil || p.Changes == nil {
		return err
	}
	p.Step("loading the changes up to " + form.TimeOf(p.Until))
	return p.Changes.bySpace(ctx, p.Until, selected)
}

// readFiles calls take for all rows of the source's files that may have some keys.
func (p *moving) readFiles(ctx context.Context, keys keyrange.Range, take func(Row) error) error {
	return p.readFilesOf(ctx, p.chain, keys, take)
}

// readFilesOf is readFiles for a part of the chain.
func (p *moving) readFilesOf(ctx context.Context, chain []*Manifest, keys keyrange.Range, take func(Row) error) error {
	for _, m := range chain {
		for i := range m.Files {
			if f := &m.Files[i]; p.mayBeIn(f, keys) {
				if err := m.readFile(ctx, f, take); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

func (p *moving) mayBeIn(f *File, keys keyrange.Range) bool {
	if f.rows.data != registration.TxnData || f.rows.keyspace != p.source || p.deleted.Has(f.rows.id) {
		return false
	}
	if keys.Start = f.rows.stored(keys.Start); len(keys.End) > 0 {
		keys.End = f.rows.stored(keys.End)
	}
	return keys.Overlaps(keyrange.Range{Start: f.Start, End: f.End})
}

// commitWithDeadlines commits copies together with the rows that let them expire like their sources.
func (p *moving) commitWithDeadlines(ctx context.Context, client *kvclient.Client, b *batch) error {
	var puts []lease.Put
	for i, key := range b.keys {
		_, deadline := p.bindings.Expiry(slices.Concat(p.Prefix, key[len(p.ToPrefix):]), b.values[i])
		if deadline != 0 && b.values[i] != nil {
			puts = append(puts, lease.Put{Key: key, Value: b.values[i], Deadline: deadline})
		}
	}
	if len(puts) == 0 {
		return commitAgain(ctx, client, b)
	}
	var rows []lease.Row
	err := atRate(ctx, func(ctx context.Context) error {
		start, err := p.timestamp(ctx)
		if err == nil {
			rows, err = lease.Begin(client.LeaseStore(), start).Bind(ctx, puts)
		}
		return err
	})
	if err != nil {
		return err
	}
	all := &batch{keys: slices.Clone(b.keys), values: slices.Clone(b.values), bytes: b.bytes}
	for _, row := range rows {
		all.add(Row{Key: row.Key, Value: row.Value, Delete: row.Value == nil})
	}
	return commitAgain(ctx, client, all)
}
