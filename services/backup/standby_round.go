package backup

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/services/revert"
	"github.com/shoal-kv/shoal/watch"
)

// A round saves its target, writes ordinary transactions, and saves the new state with a timestamp from after
// its last commit. An interrupted round needs no revert, because the next one goes at least as far, or
// compares all keys, and so writes all of its keys again.

// apply performs a round.
func (s *standby) apply(ctx context.Context, next round) error {
	r := s.newRestoring(next.from.Backup)
	s.rawKeys = s.checkRawKeys(next.from.Backup)
	if err := s.planKeyspaces(ctx, r, next); err != nil {
		return err
	}
	if err := s.beginRound(ctx, next.until); err != nil {
		return err
	}
	added, err := s.addKeyspaces(ctx, r)
	switch {
	case err != nil:
	case next.full:
		err = s.catchUp(ctx, r)
	default:
		err = s.replay(ctx, r, added)
	}
	if err != nil {
		return errors.Annotatef(err, "the round up to %s is unfinished", form.TimeOf(next.until))
	}
	if err := s.endRound(ctx, next.until, r.keyspaces); err != nil {
		return err
	}
	return s.deleteKeyspaces(ctx)
}

func (s *standby) beginRound(ctx context.Context, until uint64) error {
	p := s.record.Progress
	if p.Target = max(p.Target, until); p.Applied == 0 {
		p.Target = until
	}
	return s.save(ctx, p, until)
}

// endRound lets clients read the state that the standby has now. keyspaces are those of the source.
func (s *standby) endRound(ctx context.Context, until uint64, keyspaces []api.Keyspace) (err error) {
	if err := s.restrictLike(ctx, keyspaces); err != nil {
		return err
	}
	p := s.record.Progress
	if p.ReadAt, err = s.timestamp(ctx); err != nil {
		return err
	}
	p.Applied, p.Target, p.Replayed, p.Keyspaces = until, until, s.from.replayed(until), make(map[string]uint32)
	for _, k := range keyspaces {
		p.Keyspaces[k.Name] = k.ID
	}
	if err := s.save(ctx, p, 0); err != nil {
		return err
	}
	s.Round(s.record.Progress)
	return nil
}

// replay writes the changes of a round. added are the keyspaces that the last round did not have.
func (s *standby) replay(ctx context.Context, r *restoring, added []string) error {
	// The source may have deleted a keyspace, and created one with the same name. A revert could not undo that
	// deletion here, so the round deletes only the keys.
	for _, name := range added {
		if err := s.makeEqual(ctx, name, noRows{}); err != nil {
			return err
		}
	}
	written := make(map[string]bool)
	_, err := r.inRounds(ctx, commitAgain, s.Progress, func(write func(string, Row) error) error {
		return r.Changes.bySpace(ctx, r.Until, func(keyspace string, row Row) error {
			written[keyspace] = true
			return write(keyspace, row)
		})
	})
	if err != nil {
		return err
	}
	return r.deleteOutdatedOfRound(ctx, slices.Sorted(maps.Keys(written)))
}

// catchUp makes the standby equal to a full backup, after no log has led there.
func (s *standby) catchUp(ctx context.Context, r *restoring) error {
	m := r.chain[0]
	s.Step("comparing all keys with " + m.place.String())
	for _, space := range m.transactionSpaces() {
		state, err := OpenState(ctx, r.chain, Selection{Keyspace: space.keyspace}, r.RestoreOptions)
		if err == nil {
			err = s.makeEqual(ctx, space.keyspace, state)
		}
		if err != nil {
			return err
		}
	}
	return r.deleteOutdated(ctx)
}

// revertRound gives all keys the values that they had at the end of the last finished round.
func (s *standby) revertRound(ctx context.Context) error {
	p := s.record.Progress
	s.Step("reverting an unfinished round")
	_, err := s.inRounds(ctx, asOf(p.ReadAt), s.Progress, func(write func(string, Row) error) error {
		return s.eachChanged(ctx, write)
	})
	if err != nil {
		return errors.Annotate(err, "the unfinished round cannot be reverted")
	}
	p.Target = p.Applied
	return s.save(ctx, p, 0)
}

// eachChanged calls visit for the keys that have changed since the last finished round, in the keyspaces of
// that round. The bucket may be gone, and to compare all keys would take as long as two scans. So it asks the
// standby's own feed. Gaps do not matter: a key can differ between two snapshots only if it has a version
// between them, and the feed sends each such version.
func (s *standby) eachChanged(ctx context.Context, visit func(keyspace string, key Row) error) error {
	p := &s.record.Progress
	cluster, err := s.pd.Cluster(ctx)
	if err != nil {
		return err
	}
	var all []api.Keyspace
	if cluster.Data == registration.KeyspaceData {
		if all, err = s.pd.Keyspaces(ctx); err != nil {
			return err
		}
	}
	names := make(map[uint32]string)
	for _, k := range all {
		if _, had := p.Keyspaces[k.Name]; had {
			names[k.ID] = k.Name
		}
	}
	o := watch.Options{AllKeyspaces: true, Reserved: true, From: p.ReadAt}
	if o.Until, err = s.timestamp(ctx); err != nil {
		return err
	}
	var failed error
	err = revert.Follow(ctx, s.conn, o, func(b watch.Batch) bool {
		for i := 0; i < len(b.Changes) && failed == nil; i++ {
			key := b.Changes[i].Key
			if id, prefixed := keyspace.IDOf(key); !prefixed || cluster.Data != registration.KeyspaceData {
				failed = visit("", Row{Key: key})
			} else if names[id] != "" {
				failed = visit(names[id], Row{Key: keyspace.TrimPrefix(key)})
			}
		}
		return failed == nil
	})
	return cmp.Or(failed, err)
}

// makeEqual writes the keys of a keyspace that differ from a source, also the reserved ones.
func (s *standby) makeEqual(ctx context.Context, keyspace string, source revert.Source) error {
	client, err := s.openKeys(ctx, keyspace)
	if err != nil {
		return err
	}
	defer client.Close(ctx)
	now, err := s.timestamp(ctx)
	if err != nil {
		return err
	}
	r := revert.Revert{
		Client: client, Source: source, Began: now, Verbatim: true,
		Progress: func(rows, bytes int) { s.Progress(uint64(rows), uint64(bytes)) },
	}
	_, err = r.Run(ctx)
	return err
}

// noRows is an empty revert.Source.
type noRows struct{}

func (noRows) Timestamp() uint64 { return 0 }

func (noRows) Rows(context.Context, keyrange.Range, func(key, value []byte) error) error { return nil }

func (noRows) Expiries(context.Context, []keyclient.Row) (map[string]lease.Expiry, error) {
	return nil, nil
}
