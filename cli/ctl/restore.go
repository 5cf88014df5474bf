package ctl

import (
	"context"
	stderrors "errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/docker/go-units"
	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/services/backup"
	"github.com/shoal-kv/shoal/services/backup/storage"
)

// restores holds the flags of `ctl restore`.
type restores struct {
	*options
	placeFlags
	until, keyspace              string
	prefix, toPrefix, toKeyspace string
	forms                        forms
	with, without                []string
	fromCluster                  uint64
	check, quiet, allowGaps      bool
	permanent                    bool
	follow, withoutRaw           bool
	// move is nil without --prefix.
	move *backup.Move
	// unfinished is set if the target has rows of an interrupted restore, perhaps of an earlier generation.
	unfinished *backup.UnfinishedError
	// fallback is the advice if the rows of the chosen generation are damaged. It is empty for a single backup.
	fallback string
}

const restoreHelp = `Load a backup of "shoal ctl backup" into an empty cluster, which may have any
number of stores.

URL is a full backup. Backups with the changes since then (--since) follow it, in
their order. The command compares the checksum of all data with the one in the last
backup. Keep clients away until it has ended. If it is interrupted, run it again.
A key with a TTL keeps its deadline, so one that has expired meanwhile does not return.

The command also loads the changes that "shoal ctl backup --log" has written. --until
ends them at a time, at a timestamp, or as long ago as a duration such as 10m;
--until backup leaves them out. They lack bulk loads and deleted ranges, so a moment
after such a gap is refused, unless you give --allow-gaps. If URL is that of a schedule
(--every), the command chooses the generation. It fails if later data was saved and
cannot be read, and names the --until for the older state.

--with applies the saved config, placement rules or grants before the first row, and
--without keeps this cluster's. The restore of a whole cluster is refused while a part
differs that neither names. Revoked certificates always stay revoked.

--keyspace loads only one keyspace, and leaves the others alone. The keyspace must
be empty; if there is none with this name, the command creates it. URL can be a
backup of this keyspace, of one with another name, or of a whole cluster that has
this keyspace. It can also be a backup of a cluster without keyspaces: this is the
way for its data into a keyspace.

--prefix brings back the keys of transactions with this prefix while the cluster runs,
under --to-prefix or in --to-keyspace. The target must be empty, and apart from the source.
Keys that had a lease are left out. --permanent restores them and the expired ones too,
and lets no copy expire. The command fails if it restores no key.

With --check the command reads the backups, compares the checksums of all their
files, also of the changes after them, and ends. It fails at damage, and at a gap in
the newest changes of a cluster. It needs no cluster.`

func restoreCommand(opts *options) *cobra.Command {
	r := restores{options: opts}
	cmd := &cobra.Command{
		Use:   "restore URL [LATER...]",
		Short: "Load a backup into an empty cluster, keyspace or prefix",
		Long:  restoreHelp + followHelp,
		Example: `  shoal ctl restore s3://backups/shoal --with config,placement,grants
  shoal ctl restore s3://backups/shoal --until "2026-01-31 14:59:00"
  shoal ctl restore s3://backups/shoal --until "2026-01-31 14:59:00" --prefix orders/ --to-prefix old/orders/
  shoal ctl restore s3://backups/shoal --follow --with config,placement
  shoal ctl restore /backup/monday /backup/tuesday
  shoal ctl restore /backup/monday --keyspace shop
  shoal ctl restore /backup/monday --until backup --quiet -o json
  shoal ctl restore /backup/monday --check`,
		Args: cobra.MinimumNArgs(1),
		ValidArgsFunction: func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
			return nil, cobra.ShellCompDirectiveFilterDirs
		},
		RunE: r.run,
	}
	f, sections := cmd.Flags(), strings.Join(backup.Sections(), ", ")
	f.StringVar(&r.keyspace, "keyspace", "", "load only this `keyspace`")
	f.StringVar(&r.until, "until", latest, "load the changes after the backup up to this `time`; none with "+onlyBackup)
	f.BoolVar(&r.allowGaps, "allow-gaps", false, "restore a moment although the changes before it have a gap")
	f.Uint64Var(&r.fromCluster, "from-cluster", 0, "`ID` of the cluster to restore, if URL has the generations of several")
	f.StringSliceVar(&r.with, "with", nil, "also restore these `parts`: "+sections)
	f.StringSliceVar(&r.without, "without", nil, "accept that these `parts` are not restored")
	f.StringVar(&r.prefix, "prefix", "", "load only the keys of transactions with this `prefix`, into a running cluster")
	f.StringVar(&r.toPrefix, "to-prefix", "", "with --prefix: the `prefix` that replaces it")
	f.StringVar(&r.toKeyspace, "to-keyspace", "", "with --prefix: the `keyspace` that gets the keys")
	f.BoolVar(&r.permanent, "permanent", false, "with --prefix: also restore keys of leases and expired keys, and let none expire")
	r.forms = forms{in: form.Auto, owner: cmd}
	f.Var(&r.forms.in, "read-as", "how prefixes are written: "+formNames)
	f.BoolVar(&r.check, "check", false, "only read the backups, and report whether they are whole")
	f.BoolVar(&r.quiet, "quiet", false, "show no progress")
	r.placeFlags.flags(cmd)
	for _, other := range []string{"until", "keyspace"} {
		cmd.MarkFlagsMutuallyExclusive("check", other)
	}
	cmd.MarkFlagsMutuallyExclusive("check", "prefix", "with")
	r.followFlags(cmd)
	return cmd
}

// checkFlags returns an error for flags that do not fit together, and sets move.
func (r *restores) checkFlags(given func(flag string) bool) (err error) {
	for _, name := range slices.Concat(r.with, r.without) {
		if !slices.Contains(backup.Sections(), name) {
			return errors.Errorf("a backup has no part %q; it has %s", name, strings.Join(backup.Sections(), ", "))
		}
		if slices.Contains(r.with, name) && slices.Contains(r.without, name) {
			return errors.Errorf("both --with and --without name %s", name)
		}
	}
	switch {
	case r.withoutRaw && !r.follow:
		return errors.New("--without-raw-keys is for --follow")
	case !given("prefix") && (given("to-prefix") || given("to-keyspace") || r.permanent):
		return errors.New(`--to-prefix, --to-keyspace and --permanent are for --prefix; --prefix "" selects all keys`)
	case !given("prefix"):
		return nil
	case !given("to-prefix"):
		r.toPrefix = r.prefix
	}
	prefixes, err := r.forms.parse([]string{r.prefix, r.toPrefix})
	if err == nil {
		r.move = &backup.Move{Prefix: prefixes[0], ToPrefix: prefixes[1], ToKeyspace: r.toKeyspace, Permanent: r.permanent}
	}
	return err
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
	// Moment is the timestamp of the restored state, with or without changes.
	Moment uint64 `json:"moment,omitempty"`
	// Expired and Leased count the keys that were left out.
	Expired uint64 `json:"expired,omitempty"`
	Leased  uint64 `json:"leased,omitempty"`
}

func (r *restores) run(cmd *cobra.Command, args []string) (err error) {
	if err := r.checkFlags(cmd.Flags().Changed); err != nil {
		return err
	}
	places := make([]*storage.Place, len(args))
	for i, name := range args {
		if places[i], err = r.open(cmd, name); err != nil {
			return err
		}
	}
	ctx, stop := r.interruptible(cmd)
	defer stop()
	defer saveMemory()()
	if r.follow {
		return r.followAsStandby(ctx, cmd, args, places[0])
	}
	if r.check {
		return r.checkBackups(ctx, cmd, places)
	}
	if err = r.restore(ctx, cmd, places); r.unfinished != nil { // nothing was written
		err = r.restore(ctx, cmd, places)
	}
	return err
}

func (r *restores) restore(ctx context.Context, cmd *cobra.Command, places []*storage.Place) error {
	began := time.Now()
	p := newProgress(cmd.ErrOrStderr(), "loaded", 0, r.quiet)
	o := restoreSteps(cmd, p, r.quiet)
	chain, err := r.find(ctx, cmd, places, &o)
	if err != nil {
		p.end()
		return err
	}
	o.Keyspace = r.keyspace
	o.Settings.With, o.Settings.Without = r.with, r.without
	o.Settings.Note = func(text string) { cmd.PrintErrln("note: " + text) }
	var done backup.Restored
	err = r.withCluster(ctx, func(c *backup.Cluster) (err error) {
		o.Load, o.Puts = c.ByIngest(), c.ByPuts()
		if r.move != nil {
			done, err = backup.RestorePrefix(ctx, c, chain, *r.move, o)
		} else {
			done, err = backup.Restore(ctx, c, chain, o)
		}
		return err
	})
	p.end()
	if err != nil {
		_ = stderrors.As(err, &r.unfinished) // else it stays as it is
		if r.fallback != "" && stderrors.As(err, new(*backup.DamagedError)) {
			err = fmt.Errorf("%w. %s", err, r.fallback)
		}
		return r.explain(ctx, err)
	}
	if o.Settings.Saved == nil && r.move == nil {
		o.Settings.Note("a backup of an earlier release has no grants, placement rules or settings; " + r.ctl("access") +
			" shows this cluster's grants")
	}
	if slices.Contains(r.with, "grants") {
		o.Settings.Note("the grants were saved at " + form.TimeOf(o.Settings.Saved.Timestamp) + ": repeat later revocations")
	}
	noteLeftOut(&done, o.Settings.Note)
	took := time.Since(began)
	shown := shownRestore{
		Keyspace: done.Keyspace, Total: done.Total, Until: o.Until, Changes: done.Changes,
		Seconds: took.Seconds(), Moment: max(o.Until, chain[len(chain)-1].Moment()),
		Expired: done.Expired, Leased: done.Leased,
	}
	for _, m := range chain {
		shown.Directories = append(shown.Directories, m.Place().String())
	}
	if r.output == asJSON {
		return r.print(cmd.OutOrStdout(), shown, nil)
	}
	_, err = fmt.Fprintln(cmd.OutOrStdout(), r.text(&shown, took.Round(10*time.Millisecond)))
	return err
}

// noteLeftOut describes what the backup has, and the restore has not loaded.
func noteLeftOut(done *backup.Restored, note func(string)) {
	for _, name := range done.Deleted {
		note(fmt.Sprintf("the backup's keyspace %s is left out, because it was deleted before the restored moment", name))
	}
	if done.Expired > 0 {
		note("left out " + form.Count(done.Expired, "key") + " whose TTL has ended")
	}
	if done.Leased > 0 {
		note("left out " + form.Count(done.Leased, "key") + " with a lease; --permanent restores such keys")
	}
}

func (r *restores) text(s *shownRestore, took time.Duration) string {
	rows, sum := rowsOf(s.Total), "the cluster's checksum is that of the backup"
	if r.move != nil {
		rows += " under the prefix " + form.Quote(r.move.ToPrefix)
	}
	if s.Keyspace != "" { // its ID is part of the checksum, and may be another one
		rows, sum = "keyspace "+s.Keyspace+" with "+rows, "the checksum of its rows is right"
	}
	switch {
	case s.Until > 0:
		return fmt.Sprintf("restored the state of %s in %s: %s, and %s", form.TimeOf(s.Until), took, rows,
			form.Count(s.Changes, "later change"))
	case r.move != nil:
		return fmt.Sprintf("restored %s as of %s in %s", rows, form.TimeOf(s.Moment), took)
	}
	return fmt.Sprintf("restored %s as of %s in %s; %s: %s", rows, form.TimeOf(s.Moment), took, sum, s.Total.Checksum)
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
