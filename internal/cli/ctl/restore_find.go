package ctl

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"
	"github.com/tikv/client-go/v2/oracle"

	"github.com/shoal-kv/shoal/internal/backup"
	"github.com/shoal-kv/shoal/internal/backup/storage"
)

// This file is the part of `ctl restore` that needs no cluster: it finds the backups, and reads them.

// latest is the value of --until that selects all changes.
const latest = "latest"

// parseUntil reads the moment of a restore: a timestamp, a time, or latest.
func parseUntil(word string) (backup.Moment, error) {
	if word == latest {
		return backup.Moment{Timestamp: backup.Latest}, nil
	}
	if ts, err := strconv.ParseUint(word, 10, 63); err == nil {
		return backup.Moment{Timestamp: ts}, nil
	}
	for _, layout := range []string{time.DateTime, time.RFC3339} {
		if t, err := time.ParseInLocation(layout, word, time.Local); err == nil {
			return backup.Moment{Timestamp: oracle.GoTimeToTS(t), Second: true}, nil
		}
	}
	return backup.Moment{}, errors.Errorf("--until is %q; it must be a time, such as %q, a timestamp, or %s", word, time.DateTime, latest)
}

// generations returns those of the schedule that the arguments name, or none.
func (r *restores) generations(ctx context.Context, places []*storage.Place) (all []backup.Generation, err error) {
	if len(places) == 1 {
		all, err = backup.Generations(ctx, places[0], r.fromCluster)
	}
	if err == nil && len(all) == 0 && r.fromCluster != 0 {
		err = errors.Errorf("%s has no generation of cluster %d", places[0], r.fromCluster)
	}
	return all, err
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
	moment, err := parseUntil(cmp.Or(r.until, latest))
	if err != nil {
		return nil, err
	}
	generations, err := r.generations(ctx, places)
	if err != nil {
		return nil, err
	}
	var others []*backup.Manifest
	replays := r.until != ""
	if len(generations) > 0 {
		chosen, err := backup.Choose(ctx, places[0], generations, moment, r.selection())
		if err != nil {
			return nil, err
		}
		if r.unfinished != nil {
			if chosen.Interval, err = backup.Unfinished(ctx, places[0], generations, moment, r.unfinished); err != nil {
				return nil, err
			}
		}
		places, others = []*storage.Place{chosen.Backup.Place()}, chosen.Newest
		warnOf(cmd, chosen.Warning)
		replays = chosen.Changes != nil
	} else if r.unfinished != nil {
		return nil, r.unfinished
	}
	if r.allowGaps && !replays {
		return nil, errors.New("--allow-gaps is for --until: a backup itself has no gaps")
	}
	chain, err := backup.OpenChain(ctx, places...)
	if err != nil {
		return nil, err
	}
	if o.Settings.Saved, err = backup.NewestSettings(ctx, append(others, chain...)...); err != nil {
		if !slices.Contains(r.without, "grants") || len(r.with) > 0 || storage.Interrupted(err) {
			return nil, errors.Annotate(err, "the saved grants are unknown; --without grants restores only the rows")
		}
		warnOf(cmd, err.Error())
	}
	if replays {
		o.Step("reading the changes of " + places[len(places)-1].String())
		o.Changes, o.Until, err = r.changesUntil(ctx, cmd, chain[len(chain)-1], moment)
	}
	return chain, err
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
	if g := changes.Gap(until, r.selection()); g != nil && r.allowGaps {
		warnOf(cmd, backup.DescribeGap(g))
	} else if g != nil {
		return nil, 0, errors.Errorf("%s. Restore a later backup, or the last complete moment with --until %d, "+
			"or accept an incomplete state with --allow-gaps", backup.DescribeGap(g), g.After)
	}
	warnOf(cmd, changes.Doubted(until))
	noteRawKeys(cmd, m)
	return changes, until, nil
}

// checkBackups reads a chain of backups, or all generations of a schedule, with their logs.
func (r *restores) checkBackups(ctx context.Context, cmd *cobra.Command, places []*storage.Place) error {
	began := time.Now()
	generations, err := r.generations(ctx, places)
	if err != nil {
		return err
	}
	var chains [][]*storage.Place
	superseded := make(map[int]bool)
	for _, g := range generations {
		if g.Restorable() {
			superseded[len(chains)] = g.Superseded(generations)
			chains = append(chains, []*storage.Place{places[0].Sub(g.Name())})
		}
	}
	if len(generations) == 0 {
		chains = append(chains, places)
	} else if len(chains) == 0 {
		return errors.Errorf("%s has no complete generation", places[0])
	}
	var shown shownRestore
	p := newProgress(cmd.ErrOrStderr(), "read", 0, r.quiet)
	for i := 0; i < len(chains) && err == nil; i++ {
		err = checkChain(ctx, cmd, chains[i], !superseded[i], restoreSteps(cmd, p, r.quiet), &shown)
	}
	if p.end(); err != nil {
		return err
	}
	if shown.Seconds = time.Since(began).Seconds(); r.output == asJSON {
		return r.print(cmd.OutOrStdout(), shown, nil)
	}
	_, err = fmt.Fprintf(cmd.OutOrStdout(), "the backup is whole: a restore loads %s\n", rowsOf(shown.Total))
	return err
}

// checkChain reads one chain. newest is set unless its cluster has a later generation.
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
		warnings, err := m.CheckChanges(ctx, newest && i == len(chain)-1)
		if err != nil {
			return err
		}
		for _, warning := range warnings {
			warnOf(cmd, warning)
		}
		shown.Directories, shown.Total = append(shown.Directories, m.Place().String()), m.Total
	}
	return nil
}
