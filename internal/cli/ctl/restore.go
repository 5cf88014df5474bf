package ctl

import (
	"context"
	"fmt"
	"time"

	"github.com/docker/go-units"
	"github.com/pingcap/errors"
	"github.com/spf13/cobra"
	"github.com/tikv/client-go/v2/oracle"

	"github.com/shoal-kv/shoal/internal/backup"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/rawclient"
)

var errEmptyKeyspace = errors.New("--keyspace is empty: it must be the name of a keyspace, such as DEFAULT")

// restores holds the flags of `ctl restore`.
type restores struct {
	*options
	until, keyspace string
	check, quiet    bool
	allowGaps       bool
}

func restoreCommand(opts *options) *cobra.Command {
	r := restores{options: opts}
	cmd := &cobra.Command{
		Use:   "restore DIR [LATER...]",
		Short: "Load a backup into an empty cluster or keyspace",
		Long: `Load a backup of "shoal ctl backup" into an empty cluster, which may have any
number of stores.

DIR is a full backup. Backups with the changes since then (--since) follow it, in
their order. At the end the command compares the checksum of all data with the one
in the last backup. Keep clients away until then.

A raw key with a TTL is restored with the TTL that remained when it was backed up.
An interrupted restore continues when the command runs again.

--keyspace loads only one keyspace, and leaves the others alone. The keyspace must
be empty; if there is none with this name, the command creates it. DIR can be a
backup of this keyspace, of one with another name, or of a whole cluster that has
this keyspace. It can also be a backup of a cluster without keyspaces: this is the
way for its data into a keyspace.

--until also loads the changes that "shoal ctl backup --log" has written after the
last of these backups, up to a time, a timestamp or the latest one. If that is
interrupted, delete the restored rows before you run the command again.
The changes lack bulk loads and deleted ranges, so a moment after such a gap is
refused, unless you give --allow-gaps.

A backup has no grants, placement rules or settings: set them again afterwards.

With --check the command reads the backups, compares the checksums of all their
files, also of the changes after them, and ends. It needs no cluster.`,
		Example: `  shoal ctl restore /backup/monday
  shoal ctl restore /backup/monday /backup/tuesday
  shoal ctl restore /backup/monday --keyspace shop
  shoal ctl restore /backup/monday --until "2026-01-31 14:59:00"
  shoal ctl restore /backup/monday --until latest
  shoal ctl restore /backup/monday --quiet -o json
  shoal ctl restore /backup/monday --check`,
		Args: cobra.MinimumNArgs(1),
		ValidArgsFunction: func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
			return nil, cobra.ShellCompDirectiveFilterDirs
		},
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			for i := range args {
				if args[i], err = backup.Directory(args[i]); err != nil {
					return err
				}
			}
			if r.check {
				return opts.checkBackup(cmd, args, r.quiet)
			}
			return r.run(cmd, args)
		},
	}
	f := cmd.Flags()
	f.StringVar(&r.keyspace, "keyspace", "", "load only this `keyspace`")
	f.StringVar(&r.until, "until", "", "also load the changes after the backup, up to this `time`")
	f.BoolVar(&r.allowGaps, "allow-gaps", false, "with --until: restore a moment although the changes before it have a gap")
	f.BoolVar(&r.check, "check", false, "only read the backups, and tell whether they are whole")
	f.BoolVar(&r.quiet, "quiet", false, "show no progress")
	cmd.MarkFlagsMutuallyExclusive("check", "until")
	cmd.MarkFlagsMutuallyExclusive("check", "keyspace")
	return cmd
}

// shownRestore is what -o json prints about a restore.
type shownRestore struct {
	Directories []string `json:"directories"`
	// Keyspace is the only keyspace that got rows.
	Keyspace string `json:"keyspace,omitempty"`
	// Total describes the data of the backups. Changes is the number of later changes up to the timestamp Until
	// that were loaded, too.
	Total   backup.Total `json:"total"`
	Until   uint64       `json:"until,omitempty"`
	Changes uint64       `json:"changes,omitempty"`
	Seconds float64      `json:"seconds"`
}

// changesUntil returns the changes after the last backup, and the timestamp up to which they will be loaded.
func (r *restores) changesUntil(cmd *cobra.Command, dirs []string) (changes *backup.Changes, until uint64, err error) {
	word := r.until
	if word == "" && r.allowGaps {
		return nil, 0, errors.New("--allow-gaps is for --until: a backup itself has no gaps")
	}
	if word == "" {
		return nil, 0, nil
	}
	if changes, _, err = backup.OpenChanges(dirs[len(dirs)-1]); err != nil {
		return nil, 0, err
	}
	if err := changes.Damage(); err != nil && word == latest {
		return nil, 0, err
	}
	warnOf(cmd, changes.Torn())
	if until, err = parseUntil(word, changes); err != nil {
		return nil, 0, err
	}
	if err := changes.Covers(until); err != nil {
		return nil, 0, err
	}
	if g := changes.Gap(until); g != nil && r.allowGaps {
		warnOf(cmd, backup.DescribeGap(g))
	} else if g != nil {
		return nil, 0, errors.Errorf("%s. Restore a later backup, or the last complete moment with --until %d, "+
			"or accept an incomplete state with --allow-gaps", backup.DescribeGap(g), g.After)
	}
	if warnOf(cmd, changes.Doubted(until)); changes.Keyspace != "" {
		cmd.PrintErrln(rawKeysNote)
	}
	return changes, until, nil
}

func (r *restores) run(cmd *cobra.Command, dirs []string) error {
	if cmd.Flags().Changed("keyspace") && r.keyspace == "" {
		return errEmptyKeyspace
	}
	ctx, stop := r.interruptible(cmd)
	defer stop()
	began := time.Now()
	changes, until, err := r.changesUntil(cmd, dirs)
	if err != nil {
		return err
	}
	p := newProgress(cmd.ErrOrStderr(), "loaded", 0, r.quiet)
	steps := restoreSteps(cmd, p, r.quiet)
	shown := shownRestore{Directories: dirs, Until: until}
	err = r.withCluster(ctx, func(c *backup.Cluster) (err error) {
		puts := backup.Puts(r.pd, r.files, r.verbose)
		steps.Load, steps.Puts, steps.Keyspace = backup.Ingest(r.pd, r.files, puts), puts, r.keyspace
		shown.Total, shown.Keyspace, err = backup.Restore(ctx, c, dirs, steps)
		return err
	})
	if err == nil && changes != nil {
		steps.Step("loading the changes up to " + clock(oracle.GetTimeFromTS(until)))
		shown.Changes, err = r.apply(ctx, changes, until, shown.Keyspace, steps.Progress)
	}
	p.end()
	if err != nil {
		return r.explain(ctx, advise(err))
	}
	cmd.PrintErrln("note: a restore brings no grants, placement rules or settings; " + r.ctl("access") + " shows this cluster's grants")
	took := time.Since(began)
	if shown.Seconds = took.Seconds(); r.output == asJSON {
		return r.print(cmd.OutOrStdout(), shown, nil)
	}
	_, err = fmt.Fprintln(cmd.OutOrStdout(), shown.text(took.Round(10*time.Millisecond)))
	return err
}

// apply loads changes into a keyspace, or as keys of API version 1.
func (r *restores) apply(ctx context.Context, changes *backup.Changes, until uint64, keyspace string,
	progress func(rows, bytes uint64),
) (uint64, error) {
	client, err := rawclient.OpenTxnIn(ctx, keyspace, r.pd, r.files, r.verbose)
	if err != nil {
		return 0, err
	}
	defer client.Close()
	return changes.Apply(ctx, client, until, progress)
}

func (s *shownRestore) text(took time.Duration) string {
	rows, sum := rowsOf(s.Total), "the cluster's checksum is that of the backup"
	if s.Keyspace != "" { // its ID is part of the checksum, and may be another one
		rows, sum = "keyspace "+s.Keyspace+" with "+rows, "the checksum of its rows is right"
	}
	if s.Until > 0 {
		return fmt.Sprintf("restored the state of %s in %s: %s, and %d later changes",
			clock(oracle.GetTimeFromTS(s.Until)), took, rows, s.Changes)
	}
	return fmt.Sprintf("restored %s in %s; %s: %s", rows, took, sum, s.Total.Checksum)
}

// restoreSteps prints the steps of a restore and its progress.
func restoreSteps(cmd *cobra.Command, p *progress, quiet bool) backup.RestoreOptions {
	return backup.RestoreOptions{
		Step: func(what string) {
			if !quiet {
				cmd.PrintErrln(what + " …")
			}
		},
		Progress: func(rows, bytes uint64) { p.add(int(rows), int64(bytes), p.bytes+int64(bytes)) },
	}
}

func rowsOf(total backup.Total) string {
	text := fmt.Sprintf("%s (%s)", form.Count(total.Rows, "row"), units.BytesSize(float64(total.Bytes)))
	if total.Expiring.Rows > 0 {
		text += fmt.Sprintf(", and %d that expire", total.Expiring.Rows)
	}
	return text
}

func (o *options) checkBackup(cmd *cobra.Command, dirs []string, quiet bool) error {
	ctx, stop := o.interruptible(cmd)
	defer stop()
	began := time.Now()
	p := newProgress(cmd.ErrOrStderr(), "read", 0, quiet)
	total, err := backup.Check(ctx, dirs, restoreSteps(cmd, p, quiet))
	p.end()
	if err != nil {
		return err
	}
	for _, dir := range dirs {
		warnings, err := backup.CheckChanges(dir)
		if err != nil {
			return err
		}
		for _, warning := range warnings {
			warnOf(cmd, warning)
		}
	}
	if o.output == asJSON {
		shown := shownRestore{Directories: dirs, Total: total, Seconds: time.Since(began).Seconds()}
		return o.print(cmd.OutOrStdout(), shown, nil)
	}
	_, err = fmt.Fprintf(cmd.OutOrStdout(), "the backup is whole: a restore loads %s\n", rowsOf(total))
	return err
}
