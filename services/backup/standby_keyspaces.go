package backup

import (
	"context"
	"slices"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// The keyspaces of a standby have the names of the source's, and their own IDs. A round creates keyspaces
// before its rows, and deletes keyspaces after its end, because no revert could bring one back.

// keyspaceNamed returns the zero value if there is no such keyspace.
func keyspaceNamed(all []api.Keyspace, name string) api.Keyspace {
	if i := slices.IndexFunc(all, func(k api.Keyspace) bool { return k.Name == name }); i >= 0 {
		return all[i]
	}
	return api.Keyspace{}
}

// ownKeyspaces returns the standby's keyspaces, for a caller that may change them.
func (s *standby) ownKeyspaces(ctx context.Context) ([]api.Keyspace, error) {
	all, err := s.pd.Keyspaces(ctx)
	if err != nil {
		return nil, err
	}
	return all, s.checkHolder(ctx)
}

// planKeyspaces sets the keyspaces and the changes of a round's restore.
func (s *standby) planKeyspaces(ctx context.Context, r *restoring, next round) error {
	cluster, err := s.pd.Cluster(ctx)
	if err != nil {
		return err
	}
	if m := next.from.Backup; m.Data != cluster.Data {
		return errors.Errorf("the source holds %s data now, and the standby %s data: if the source has got keyspaces, "+
			"run `shoal ctl data keyspaces` here too; otherwise create a new standby", m.Data, cluster.Data)
	}
	var present []api.Keyspace
	if next.from.Backup.prefixed() {
		if present, err = s.pd.Keyspaces(ctx); err != nil {
			return err
		}
	}
	if !next.full {
		r.Changes, r.Until = s.withKnownKeyspaces(next.from.Changes, present), next.until
		r.keyspaces, r.deleted = r.Changes.keyspacesAt(r.Until)
		r.keyspaces = slices.DeleteFunc(r.keyspaces, func(k api.Keyspace) bool { return k.Creating })
	}
	for _, k := range r.keyspaces {
		if keyspaceNamed(present, k.Name).State == api.KeyspaceArchived {
			return errors.Errorf("the source has a new keyspace %q, and the standby is still deleting the former one", k.Name)
		}
	}
	return nil
}

// withKnownKeyspaces returns a log that also knows the keyspaces of the skipped chunks. So a keyspace is
// deleted only if a chunk records that, and not because a chunk lacks the list.
func (s *standby) withKnownKeyspaces(log *Changes, present []api.Keyspace) *Changes {
	changes, m := *log, *log.m
	m.Keyspaces, changes.m = slices.Clone(m.Keyspaces), &m
	for _, k := range present {
		if id, known := s.record.Progress.Keyspaces[k.Name]; known {
			m.Keyspaces = append(m.Keyspaces, api.Keyspace{ID: id, Name: k.Name, State: k.State, Limits: k.Limits})
		}
	}
	return &changes
}

// addKeyspaces creates the keyspaces of a round, and returns those that the last round did not have.
func (s *standby) addKeyspaces(ctx context.Context, r *restoring) (added []string, _ error) {
	for _, k := range r.keyspaces {
		if id, known := s.record.Progress.Keyspaces[k.Name]; !known || id != k.ID {
			added = append(added, k.Name)
		}
	}
	if len(added) == 0 {
		return nil, nil
	}
	return added, inOrder(ctx, r.findKeyspaces, r.createKeyspaces, r.suspendLeases)
}

// restrictLike gives the keyspaces the limits, the state and the configuration of the source's. These
// restrictions do not apply to the holder of the fence.
func (s *standby) restrictLike(ctx context.Context, wanted []api.Keyspace) error {
	if len(wanted) == 0 {
		return nil
	}
	present, err := s.ownKeyspaces(ctx)
	if err != nil {
		return err
	}
	for _, k := range wanted {
		own := keyspaceNamed(present, k.Name)
		if own.Limits != k.Limits {
			_, err = s.pd.LimitKeyspace(ctx, k.Name, api.SetLimits(k.Limits))
		}
		if k.State != api.KeyspaceEnabled {
			k.State = api.KeyspaceDisabled
		}
		if err == nil && own.State != k.State {
			_, err = s.pd.SetKeyspaceState(ctx, k.Name, k.State)
		}
		for item, value := range k.Config {
			if err == nil && own.Config[item] != value {
				_, err = s.pd.ConfigureKeyspace(ctx, k.Name, item, value)
			}
		}
		if err != nil {
			return errors.Annotatef(err, "keyspace %q cannot be changed like that of the source", k.Name)
		}
	}
	return nil
}

// deleteKeyspaces deletes the keyspaces that the source did not have at the end of the last round.
func (s *standby) deleteKeyspaces(ctx context.Context) error {
	p := &s.record.Progress
	if len(p.Keyspaces) == 0 || p.Unfinished() {
		return nil
	}
	present, err := s.ownKeyspaces(ctx)
	if err != nil {
		return err
	}
	for _, k := range present {
		if _, kept := p.Keyspaces[k.Name]; kept || k.Name == keyspace.DefaultName || k.State == api.KeyspaceArchived {
			continue
		}
		if k.State == api.KeyspaceEnabled {
			_, err = s.pd.SetKeyspaceState(ctx, k.Name, api.KeyspaceDisabled)
		}
		if err == nil {
			s.Step("deleting keyspace " + k.Name)
			_, err = s.pd.SetKeyspaceState(ctx, k.Name, api.KeyspaceArchived)
		}
		if err != nil {
			return errors.Annotatef(err, "keyspace %q cannot be deleted", k.Name)
		}
	}
	return nil
}

// followsGrants reports whether the standby takes the grants of some settings. A source without grants leaves
// those of the standby alone.
func (s *standby) followsGrants(saved *Settings) bool {
	return saved != nil && len(saved.Access.Grants) > 0 && !s.record.Source.WithoutGrants
}

// followSettings applies the newest saved revocations and grants.
func (s *standby) followSettings(ctx context.Context) error {
	saved, err := s.from.Settings(ctx, s.from.cluster)
	if err != nil || saved == nil {
		return err
	}
	cluster, err := s.pd.Cluster(ctx)
	if err != nil {
		return err
	}
	r := s.newRestoring(&Manifest{Data: cluster.Data})
	r.Settings = SettingsOptions{Saved: saved, With: []string{grantsSection}}
	if err := inOrder(ctx, r.findKeyspaces, r.revokeKeys); err != nil || !s.followsGrants(saved) {
		return err
	}
	t, err := r.newTransfer(ctx)
	if err != nil {
		return err
	}
	c := t.grants()
	if len(c.what) == 0 {
		return nil
	}
	if c.refusal != nil {
		return c.refusal
	}
	if err := s.checkHolder(ctx); err != nil {
		return err
	}
	s.Step("changing the grants: " + some(c.what))
	return c.apply(ctx)
}
