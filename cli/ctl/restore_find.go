package ctl

import (
	"context"
	stderrors "errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/services/backup"
	"github.com/shoal-kv/shoal/services/backup/storage"
)

// This file is the part of `ctl restore` that needs no cluster: it finds the backups, and reads them.

// The values of --until that select all changes, and none.
const latest, onlyBackup = "latest", "backup"

// parseUntil reads the moment of a restore. It needs no cluster, so a duration counts back from this
// machine's clock.
func parseUntil(word string) (backup.Moment, error) {
	if word == latest || word == onlyBackup {
		return backup.Moment{Timestamp: backup.Latest}, nil
	}
	m, err := form.ParseMoment(word, time.Now())
	if err != nil {
		return backup.Moment{}, errors.Errorf("--until is %q; it must be %s, %s, or %s", word, latest,
			onlyBackup, form.Moments)
	}
	return backup.Moment{Timestamp: m.Timestamp, Time: !m.Exact}, nil
}

// catalog returns the generations of the schedule that the arguments name, or none.
func (r *restores) catalog(ctx context.Context, places []*storage.Place) (c *backup.Catalog, err error) {
	c = new(backup.Catalog)
	if len(places) == 1 {
		c, err = backup.OpenCatalog(ctx, places[0], r.fromCluster)
	}
	if err == nil && len(c.Generations) == 0 && r.fromCluster != 0 {
		err = errors.Errorf("%s has no generation of cluster %d", places[0], r.fromCluster)
	}
	return c, err
}

func latestRequest() backup.Request {
	return backup.Request{Moment: backup.Moment{Timestamp: backup.Latest}}
}

func (r *restores) selection() backup.Selection {
	if r.move == nil {
		return backup.Selection{Keyspace: r.keyspace}
	}
	return backup.Selection{Keyspace: r.keyspace, Prefix: r.move.Prefix}
}

// find returns the backups to load, and sets the changes and the settings in o.
func (r *restores) find(ctx context.Context, cmd *cobra.Command, places []*storage.Place, o *backup.RestoreOptions,
) ([]*backup.Manifest, error) {
	moment, err := parseUntil(r.until)
	if err != nil {
		return nil, err
	}
	catalog, err := r.catalog(ctx, places)
	switch {
	case err != nil:
		return nil, err
	case len(catalog.Generations) > 0 && r.until == onlyBackup:
		return nil, errors.Errorf("%s has the backups of a schedule: give --until the FROM of one, which "+
			"`shoal ctl backup --list` shows", places[0])
	case len(catalog.Generations) > 0:
		return r.findGeneration(ctx, cmd, catalog, moment, o)
	case r.unfinished != nil:
		return nil, r.unfinished
	}
	chain, err := backup.OpenChain(ctx, places...)
	if err != nil {
		return nil, err
	}
	o.Settings.Saved, err = backup.NewestSettings(ctx, chain...)
	if err := r.withoutSettings(cmd, err); err != nil {
		return nil, err
	}
	last := chain[len(chain)-1]
	warnOf(cmd, last.Partial())
	if r.until == onlyBackup || !cmd.Flags().Changed("until") && !last.HasLog() {
		return chain, nil
	}
	o.Step("reading the changes of " + last.Place().String())
	o.Changes, o.Until, err = r.changesUntil(ctx, cmd, last, moment)
	return chain, err
}

// findGeneration is find for the place of a schedule.
func (r *restores) findGeneration(ctx context.Context, cmd *cobra.Command, catalog *backup.Catalog,
	moment backup.Moment, o *backup.RestoreOptions,
) (_ []*backup.Manifest, err error) {
	request := backup.Request{Moment: moment, Selection: r.selection(), TxnOnly: r.move != nil, AllowGaps: r.allowGaps}
	var chosen backup.Choice
	if r.unfinished == nil {
		chosen, err = catalog.Choose(ctx, request, o.Step)
	} else {
		chosen, err = catalog.Continue(ctx, request, r.unfinished, o.Step)
	}
	if err != nil {
		return nil, err
	}
	o.Settings.Saved, err = catalog.Settings(ctx, chosen.Base.Cluster)
	if err := r.withoutSettings(cmd, err); err != nil {
		return nil, err
	}
	for _, line := range catalog.PassedOver(chosen, request) {
		cmd.PrintErrln("note: " + line)
	}
	warnOf(cmd, chosen.Base.Backup.Partial())
	o.Generations = catalog.Of(chosen.Base.Cluster).Generations
	r.fallback = catalog.Fallback(chosen, request, chosen.Base)
	o.Step("restoring " + describeChoice(chosen))
	if changes := chosen.Changes(); changes != nil {
		o.Changes, o.Until = changes, chosen.Until
		r.warnOfChanges(cmd, chosen.Base.Backup, changes, chosen.Until)
	}
	return backup.OpenChain(ctx, chosen.Base.Backup.Place())
}

func describeChoice(c backup.Choice) string {
	text := fmt.Sprintf("the state of %s from generation %s", form.TimeOf(c.Until), c.Base.Name())
	if c.Log != c.Base {
		text += ", with the log of " + c.Log.Name()
	}
	return text
}

// withoutSettings returns the error of reading the saved settings, unless the user needs none of them.
func (r *restores) withoutSettings(cmd *cobra.Command, err error) error {
	if err == nil || storage.Interrupted(err) {
		return err
	}
	if slices.ContainsFunc(backup.Sections(), func(name string) bool { return !slices.Contains(r.without, name) }) {
		return errors.Annotatef(err, "the saved grants, revoked certificates and settings are unknown; --without %s, "+
			"in place of any --with, restores only the rows", strings.Join(backup.Sections(), ","))
	}
	warnOf(cmd, err.Error())
	return nil
}

// warnOfChanges prints what the changes up to a timestamp may lack.
func (r *restores) warnOfChanges(cmd *cobra.Command, m *backup.Manifest, changes *backup.Changes, until uint64) {
	if g := changes.Gap(until, r.selection()); g != nil {
		warnOf(cmd, backup.DescribeGap(g))
	}
	warnOf(cmd, changes.Doubted(until))
	noteRawKeys(cmd, m)
}

// changesUntil reads the changes after a backup, and returns the timestamp up to which they will be loaded.
func (r *restores) changesUntil(ctx context.Context, cmd *cobra.Command, m *backup.Manifest, moment backup.Moment,
) (*backup.Changes, uint64, error) {
	changes, err := backup.OpenChanges(ctx, m)
	if err != nil {
		return nil, 0, err
	}
	warnOf(cmd, changes.Torn())
	until, err := changes.Reach(ctx, moment)
	if err != nil {
		return nil, 0, err
	}
	if g := changes.Gap(until, r.selection()); g != nil && !r.allowGaps {
		return nil, 0, errors.Errorf("%s. Restore a later backup, or the last complete moment with --until %d, "+
			"or accept an incomplete state with --allow-gaps", backup.LocateGap(g), g.After)
	}
	r.warnOfChanges(cmd, m, changes, until)
	return changes, until, nil
}

// checkBackups reads a chain of backups, or all generations of a schedule, with their logs.
func (r *restores) checkBackups(ctx context.Context, cmd *cobra.Command, places []*storage.Place) error {
	began := time.Now()
	catalog, err := r.catalog(ctx, places)
	if err != nil {
		return err
	}
	if len(catalog.Generations) > 0 {
		catalog = sinceEncryption(cmd, places[0], catalog)
	}
	var shown shownRestore
	p := newProgress(cmd.ErrOrStderr(), "read", 0, r.quiet)
	o, clusters := restoreSteps(cmd, p, r.quiet), catalog.Clusters()
	if len(catalog.Generations) == 0 {
		err = checkChain(ctx, cmd, places, true, o, &shown)
	} else if len(clusters) == 0 {
		err = errors.Errorf("%s has no complete generation", places[0])
	}
	for i := 0; i < len(clusters) && err == nil; i++ {
		err = checkGenerations(ctx, cmd, places[0], catalog.Of(clusters[i]), o, &shown)
	}
	p.end()
	if err != nil {
		return err
	}
	if shown.Seconds = time.Since(began).Seconds(); r.output == asJSON {
		return r.print(cmd.OutOrStdout(), shown, nil)
	}
	_, err = fmt.Fprintf(cmd.OutOrStdout(), "the backup is whole: a restore loads %s, and gives the state of %s\n",
		rowsOf(shown.Total), form.TimeOf(shown.Moment))
	return err
}

// checkGenerations reads the generations of one cluster. It fails whenever a restore of the latest moment
// would. It continues after damage, because the administrator must learn what can still be restored.
func checkGenerations(ctx context.Context, cmd *cobra.Command, place *storage.Place, catalog *backup.Catalog,
	o backup.RestoreOptions, shown *shownRestore,
) error {
	chosen, err := catalog.Choose(ctx, latestRequest(), o.Step)
	if err != nil {
		return err
	}
	var failures error
	var damaged []*backup.Generation
	latestIsWhole := true
	for _, g := range catalog.Generations {
		if !g.Finished() {
			continue
		}
		err := checkChain(ctx, cmd, []*storage.Place{place.Sub(g.Name())}, g == chosen.Log, o, shown)
		failures = errors.Join(failures, err)
		if storage.Interrupted(err) {
			return failures
		}
		if stderrors.As(err, new(*backup.DamagedError)) {
			damaged = append(damaged, g)
		}
		if err != nil && (g == chosen.Base || g == chosen.Log) {
			latestIsWhole = false
		}
	}
	switch {
	case slices.Contains(damaged, chosen.Base):
		return fmt.Errorf("%w. %s", failures, catalog.Fallback(chosen, latestRequest(), damaged...))
	case failures != nil && latestIsWhole:
		return fmt.Errorf("%w. The latest moment is not affected: a restore loads %s", failures, describeChoice(chosen))
	case failures != nil:
		return failures
	}
	for _, line := range catalog.PassedOver(chosen, latestRequest()) {
		cmd.PrintErrln("note: " + line)
	}
	shown.Total, shown.Moment = chosen.Base.Backup.Total, chosen.Until
	return nil
}

// checkChain reads one chain. newest is set if its log has the latest moment of its cluster.
func checkChain(ctx context.Context, cmd *cobra.Command, places []*storage.Place, newest bool,
	o backup.RestoreOptions, shown *shownRestore,
) error {
	chain, err := backup.OpenChain(ctx, places...)
	if err != nil {
		return err
	}
	for i, m := range chain {
		o.Step("reading " + m.Place().String())
		if err := m.Check(ctx, o.Progress); err != nil {
			return err
		}
		end, warnings, err := m.CheckChanges(ctx, newest && i == len(chain)-1)
		if err != nil {
			return err
		}
		for _, warning := range append(warnings, m.Partial()) {
			warnOf(cmd, warning)
		}
		shown.Directories, shown.Total = append(shown.Directories, m.Place().String()), m.Total
		shown.Moment = end
	}
	return nil
}
