package backup

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// findKeyspaces reads the keyspaces of the cluster.
func (r *restoring) findKeyspaces(ctx context.Context) error {
	if r.held() != registration.KeyspaceData {
		return nil
	}
	all, err := r.pd.Keyspaces(ctx)
	r.ids, r.disabled = make(map[string]uint32), make(map[string]bool)
	for _, k := range all {
		if !k.Creating { // else it has no rows, and creating it again completes it
			r.ids[k.Name], r.disabled[k.Name] = k.ID, k.State != api.KeyspaceEnabled
		}
	}
	return err
}

// checkEnabled returns an error if the stores would reject the rows of a keyspace.
func (r *restoring) checkEnabled() error {
	for _, k := range r.wanted() {
		if r.disabled[k.Name] && !r.forStandby {
			return errors.Errorf("keyspace %q is disabled in the cluster, and gets no rows: `shoal ctl keyspace enable %s` changes that",
				k.Name, k.Name)
		}
	}
	return nil
}

// wanted returns the keyspaces that get rows, as they shall be after the restore.
func (r *restoring) wanted() []api.Keyspace {
	all := r.keyspaces
	if r.Keyspace == "" {
		return all
	}
	one := api.Keyspace{}
	for _, k := range all {
		if r.selects(space{keyspace: k.Name}) {
			one = k
		}
	}
	one.Name, one.State = r.Keyspace, api.KeyspaceEnabled // the user wants to use it
	return []api.Keyspace{one}
}

// createKeyspaces creates the keyspaces that the cluster does not have.
func (r *restoring) createKeyspaces(ctx context.Context) error {
	if r.held() != registration.KeyspaceData {
		return nil
	}
	for _, k := range r.wanted() {
		if _, exists := r.ids[k.Name]; exists || k.Name == keyspace.DefaultName {
			continue
		}
		r.Step("creating keyspace " + k.Name)
		made, err := r.pd.CreateConfiguredKeyspace(ctx, api.NewKeyspace{Name: k.Name, Config: k.Config})
		if err != nil {
			return errors.Annotatef(err, "keyspace %q cannot be created", k.Name)
		}
		r.ids[k.Name] = made.ID
	}
	return nil
}

// restoreLimits gives a keyspace the limits that it had, unless it has some in this cluster.
func (r *restoring) restoreLimits(ctx context.Context, k api.Keyspace) error {
	var none registration.KeyspaceLimits
	if k.Limits == none {
		return nil
	}
	present, err := r.pd.Keyspace(ctx, k.Name)
	if err == nil && present.Limits == none {
		_, err = r.pd.LimitKeyspace(ctx, k.Name, api.SetLimits(k.Limits))
	}
	return errors.Annotatef(err, "all is loaded, but keyspace %q lacks its limits (%+v): `shoal ctl keyspace limit` sets them",
		k.Name, k.Limits)
}

// restrictKeyspaces limits and disables the keyspaces as they were when they were backed up. It follows the
// load, which these restrictions would slow down or reject.
func (r *restoring) restrictKeyspaces(ctx context.Context) error {
	if r.held() != registration.KeyspaceData {
		return nil
	}
	for _, k := range r.wanted() {
		if err := r.restoreLimits(ctx, k); err != nil {
			return err
		}
		if k.State == api.KeyspaceEnabled {
			continue
		}
		if _, err := r.pd.SetKeyspaceState(ctx, k.Name, api.KeyspaceDisabled); err != nil {
			return errors.Annotatef(err, "all is loaded, but keyspace %q is not disabled as it was: `shoal ctl keyspace disable %s` does it",
				k.Name, k.Name)
		}
	}
	return nil
}

// chooseKeyspace checks --keyspace against the backups. A backup of one keyspace is restored into one with
// the same name, unless the user has chosen another.
func (r *restoring) chooseKeyspace(ctx context.Context) error {
	m := r.chain[0]
	r.keyspaces = m.Keyspaces
	if r.Changes != nil {
		r.keyspaces, r.deleted = r.Changes.keyspacesAt(r.Until)
	}
	if r.Keyspace == "" {
		r.Keyspace = m.Keyspace
		return nil
	}
	if len(r.chain) > 1 {
		return errors.New("--keyspace needs one full backup: backups with --since can only be restored into an empty cluster")
	}
	if m.Data != registration.KeyspaceData {
		return r.checkFamilies(ctx)
	}
	if m.Keyspace != "" {
		return nil
	}
	if !slices.ContainsFunc(r.keyspaces, func(k api.Keyspace) bool { return k.Name == r.Keyspace }) {
		return r.errNoKeyspace(ctx, Selection{Keyspace: r.Keyspace})
	}
	return nil
}

// errNoKeyspace returns the error for a keyspace that the restored moment lacks.
func (r *restoring) errNoKeyspace(ctx context.Context, of Selection) error {
	last, err := r.lastMomentOf(ctx, of)
	if err != nil {
		return err
	}
	if last != 0 {
		return errors.Errorf("keyspace %q was deleted before %s. The last moment that the backup has of it is %s: "+
			"--until %d restores that", of.Keyspace, form.TimeOf(r.Until), form.TimeOf(last), last)
	}
	var names []string
	for _, k := range r.keyspaces {
		names = append(names, k.Name)
	}
	slices.Sort(names)
	return errors.Errorf("the backup has no keyspace %q; it has %s", of.Keyspace, cmp.Or(strings.Join(names, ", "), "none"))
}

// lastMomentOf returns the last timestamp before Until at which the selected keyspace can be restored, or 0.
// Only the older generations of a schedule know a keyspace that was deleted before the newest one began.
func (r *restoring) lastMomentOf(ctx context.Context, of Selection) (last uint64, err error) {
	if len(r.Generations) == 0 && r.Changes != nil {
		return r.Changes.lastMomentOf(ctx, of, r.Until)
	}
	until := r.Until
	for _, g := range slices.Backward(r.Generations) {
		if g.Timestamp > until {
			continue
		}
		if err := g.Open(ctx); err != nil {
			return 0, err
		}
		if !g.readable() || g.Changes == nil {
			continue
		}
		if g.Until < last { // logs overlap, but this one and the older ones end too early
			break
		}
		r.Step("looking for keyspace " + of.Keyspace + " in generation " + g.Name())
		found, err := g.Changes.lastMomentOf(ctx, of, until)
		if err != nil {
			return 0, err
		}
		if last = max(last, found); last == 0 {
			until = g.Timestamp - 1 // a later moment would be restored from g
		}
	}
	return last, nil
}

// deletedNames returns the selected keyspaces of the backup that were deleted before the restored moment.
func (r *restoring) deletedNames() (names []string) {
	for _, k := range r.chain[0].Keyspaces {
		if r.deleted.Has(k.ID) && r.selects(space{keyspace: k.Name}) {
			names = append(names, k.Name)
		}
	}
	return names
}

// checkFamilies returns an error if the backup has raw keys that a keyspace cannot have.
func (r *restoring) checkFamilies(ctx context.Context) error {
	for _, cf := range engine.DataCFs {
		if cf == engine.Default {
			continue
		}
		rows := newSource(ctx, r.chain[0], r.chain[0].Files, cf)
		some := rows.any()
		if err := rows.close(); err != nil {
			return err
		}
		if some {
			return errors.Errorf("the backup has raw keys in the column family %s, and a keyspace has only the family default: "+
				"`shoal ctl kv export --cf %s` writes them to a file; delete them, and make another backup", cf, cf)
		}
	}
	return nil
}
