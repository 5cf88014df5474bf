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
}

// moving is the restore of a prefix in progress. Its Keyspace is the target.
type moving struct {
	restoring
	Move
	// source is the name of the keyspace in the backup; empty for keys of API version 1.
	source string
}

// RestorePrefix loads the keys with a prefix from a result of OpenChain. It writes nothing unless the target
// is empty, and apart from the source. Restored.Total has only the number and size of the rows that were read
// from the backups.
func RestorePrefix(ctx context.Context, c *Cluster, chain []*Manifest, move Move, o RestoreOptions,
) (done Restored, err error) {
	p := &moving{restoring: restoring{RestoreOptions: o, Cluster: c, chain: chain}, Move: move}
	if err := inOrder(ctx, p.chooseSpaces, p.checkTarget, p.prepareTarget); err != nil {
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
	return done, c.finish(ctx, own)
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

// chooseSpaces determines the keyspaces of source and target, and checks that their keys are apart.
func (p *moving) chooseSpaces(context.Context) error {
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
		return errors.Errorf("the backup has no keyspace %q", p.source)
	}
	p.Keyspace = cmp.Or(p.ToKeyspace, p.Keyspace, p.source)
	if m.Cluster == p.id && p.Keyspace == p.source && keyrange.Prefix(p.Prefix).Overlaps(keyrange.Prefix(p.ToPrefix)) {
		return errors.Errorf("the target %q shares keys with the source %q, which clients may use: name other keys with "+
			"--to-prefix or --to-keyspace", p.ToPrefix, p.Prefix)
	}
	return nil
}

// checkTarget returns an error if the cluster cannot take the rows.
func (p *moving) checkTarget(ctx context.Context) error {
	cluster, err := p.pd.Cluster(ctx)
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
	return p.checkTargetEmpty(ctx)
}

func (p *moving) checkTargetEmpty(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, retryTimeout)
	defer cancel()
	client, err := p.openKeys(ctx, p.Keyspace)
	if err != nil {
		return err
	}
	defer client.Close(ctx)
	now, err := client.Snapshot(ctx, kvclient.Level{})
	if err != nil {
		return err
	}
	target := kvclient.Scan{Range: keyrange.Prefix(p.ToPrefix), KeysOnly: true, Receipts: true}
	rows, _, err := client.Page(ctx, now, target, 1)
	if err != nil || len(rows) == 0 {
		return err
	}
	return p.blame(ctx, p.mark(),
		errors.Errorf("the target is not empty: it has the key %q. Choose another --to-prefix or --to-keyspace", rows[0].Key))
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
	_, err = p.inRounds(ctx, commitAgain, p.Progress, func(write func(string, Row) error) error {
		move := func(r Row, rows *uint64) error {
			rest, selected := bytes.CutPrefix(r.Key, p.Prefix)
			// Leases and receipts describe the keys and the versions of the source, so the copies have none.
			if !selected || bytes.HasPrefix(r.Key, []byte(receipt.Prefix)) {
				return nil
			}
			if r.Key = slices.Concat(p.ToPrefix, rest); len(r.Key) == 0 {
				return errors.Errorf("the key %q would become empty: give a --to-prefix", p.Prefix)
			}
			if *rows++; rows == &done.Total.Rows {
				done.Total.Bytes += uint64(len(r.Key) + len(r.Value))
			}
			return write(p.Keyspace, r)
		}
		for _, m := range p.chain {
			p.Step("loading " + m.place.String())
			for i := range m.Files {
				if f := &m.Files[i]; p.mayBeIn(f) {
					if err := m.readFile(ctx, f, func(r Row) error { return move(r, &done.Total.Rows) }); err != nil {
						return err
					}
				}
			}
		}
		if p.Changes == nil {
			return nil
		}
		p.Step("loading the changes up to " + form.TimeOf(p.Until))
		return p.Changes.bySpace(ctx, p.Until, func(keyspace string, r Row) error {
			if keyspace != p.source {
				return nil
			}
			return move(r, &done.Changes)
		})
	})
	return done, err
}

// mayBeIn reports whether a file may have keys with the prefix.
func (p *moving) mayBeIn(f *File) bool {
	if f.rows.data != registration.TxnData || f.rows.keyspace != p.source || p.deleted[f.rows.id] {
		return false
	}
	keys := keyrange.Prefix(p.Prefix)
	if keys.Start = f.rows.stored(keys.Start); len(keys.End) > 0 {
		keys.End = f.rows.stored(keys.End)
	}
	return keys.Overlaps(keyrange.Range{Start: f.Start, End: f.End})
}
