package ctl

import (
	"context"
	"fmt"
	"time"

	"github.com/docker/go-units"
	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/services/backup"
	"github.com/shoal-kv/shoal/services/backup/storage"
)

// defaultRate is the default of --ratelimit: the bytes that each store sends in a second.
const defaultRate = size(4 << 20)

// leastRate is the lowest limit that --ratelimit accepts. A lower number probably lacks its unit.
const leastRate = size(64 << 10)

// backups holds the flags of `ctl backup`.
type backups struct {
	*options
	placeFlags
	keyspace, since, newKey  string
	rate                     size
	keep                     time.Duration
	every, retain, maxLag    days
	quiet, log, list, forget bool
	plaintext                bool
}

const backupHelp = `Write all data of the cluster to a directory or an object store, for "shoal ctl restore".

Clients go on as usual. Of transactions, the backup has all that was committed at
one moment, and nothing later. Raw keys have no common moment: the backup has what
each region held at some moment while the command ran, with each key's deadline.
It also has the scheduler's settings, the placement rules and the grants. If the stores
encrypt their data, the command needs --crypter.key-file, or --plaintext.

URL is a path, local:///PATH, or s3://BUCKET/PREFIX?endpoint=https://HOST:PORT with the
further parameters region, force-path-style, storage-class, sse, sse-kms-key-id and
ca-path. The default endpoint is AWS_ENDPOINT_URL_S3, AWS_ENDPOINT_URL, or else AWS.
Credentials come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, a web
identity token file, or ~/.aws/credentials; with credentials=instance, from the role
of the machine. An interrupted backup continues when the command runs again.

--every runs until it is stopped, and makes a full backup in a directory of its own,
a generation, whenever the last one is that old. With --log, each has the changes after
it. --retain deletes those that are not needed to go back so far. --list shows what can
be restored, and "shoal ctl health" the age of the last backup.

--log alone follows the changes after the complete backup at URL until Ctrl-C. With
them "shoal ctl restore" rebuilds any moment after the backup. Begin soon
after the backup, or give it --keep. Raw keys stay as they are in the backup.

--since makes the backup of transactions smaller: it has only what has changed
since an earlier one. That needs old versions, which the cluster collects as
garbage after some minutes. So give the earlier backup --keep, with more than the
time until the next one.`

func backupCommand(opts *options) *cobra.Command {
	b := backups{options: opts, rate: defaultRate, maxLag: days(24 * time.Hour)}
	cmd := &cobra.Command{
		Use:   "backup URL",
		Short: "Write all data of the cluster to a directory or an object store, once or on a schedule",
		Long:  backupHelp,
		Example: `  shoal ctl backup s3://backups/shoal --every 24h --retain 7d --log
  shoal ctl backup s3://backups/shoal --list
  shoal ctl backup --new-key /etc/shoal/backup.key
  shoal ctl backup /backup/secret --crypter.key-file /etc/shoal/backup.key
  shoal ctl backup /backup/monday --keep 25h
  shoal ctl backup /backup/tuesday --since /backup/monday --keep 25h
  shoal ctl backup --log /backup/tuesday
  shoal ctl backup /backup/shop --keyspace shop
  shoal ctl backup /backup/today --ratelimit 0 --quiet -o json`,
		Args: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("new-key") {
				return cobra.ExactArgs(0)(cmd, args)
			}
			return cobra.ExactArgs(1)(cmd, args)
		},
		ValidArgsFunction: func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
			return nil, cobra.ShellCompDirectiveFilterDirs
		},
		RunE: b.run,
	}
	f := cmd.Flags()
	f.StringVar(&b.keyspace, "keyspace", "", "back up only this `keyspace`")
	f.StringVar(&b.since, "since", "", "`directory` or URL of an earlier backup: write only what has changed since then")
	f.Lookup("since").Annotations = map[string][]string{"url": {"local", "s3"}}
	f.Var(&b.rate, "ratelimit", "how much each store sends in a second, packed; 0 for as fast as possible")
	f.Var((*days)(&b.keep), "keep", "keep old versions for so long after the backup, for the next one with --since")
	f.BoolVar(&b.quiet, "quiet", false, "show no progress")
	f.BoolVar(&b.log, "log", false, "write the changes after the backup, until Ctrl-C")
	f.Var(&b.every, "every", "run until stopped, and make a backup this often, such as 24h")
	f.Var(&b.retain, "retain", "with --every: delete what is not needed to go back this far, such as 7d; by default nothing")
	f.Var(&b.maxLag, "max-lag", "with --every: give up a log that is this far behind, so that gc continues")
	f.BoolVar(&b.list, "list", false, "show the moments that can be restored; needs no cluster")
	f.BoolVar(&b.forget, "forget", false, "make the cluster forget the backups to URL, and end their alerts and barriers")
	f.StringVar(&b.newKey, "new-key", "", "only write a new key for --crypter.key-file to this `file`")
	f.BoolVar(&b.plaintext, "plaintext", false, "write without a key although the stores encrypt their data")
	b.placeFlags.flags(cmd)
	cmd.MarkFlagsMutuallyExclusive("plaintext", keyFileFlag)
	cmd.MarkFlagsMutuallyExclusive("keyspace", "since")
	cmd.MarkFlagsMutuallyExclusive("every", "keep")
	for _, other := range []string{"log", "every"} {
		cmd.MarkFlagsMutuallyExclusive(other, "since", "list", "forget", "new-key")
	}
	return cmd
}

// checkFlags returns an error for flags that do not fit together.
func (b *backups) checkFlags(given func(flag string) bool) error {
	switch {
	case b.rate > 0 && b.rate < leastRate:
		return errors.Errorf("--ratelimit is %s in a second; it must be at least %s, or 0 for no limit", &b.rate,
			config.Size(leastRate))
	case given("every"):
		return b.checkSchedule(given)
	case given("retain") || given("max-lag"):
		return errors.New("--retain and --max-lag are for a schedule: add --every")
	case b.log && (given("keyspace") || given("ratelimit")):
		return errors.New("--log follows a backup that is complete: give --keyspace and --ratelimit to the command that makes it")
	}
	return nil
}

func (b *backups) run(cmd *cobra.Command, args []string) error {
	if err := b.checkFlags(cmd.Flags().Changed); err != nil {
		return err
	}
	switch {
	case len(args) == 0:
		return b.writeKey(cmd)
	case b.forget:
		return b.forgetBackups(cmd, args[0])
	}
	place, err := b.open(cmd, args[0])
	if err != nil {
		b.reportRefusal(cmd, args[0], err)
		return err
	}
	destination, err := storage.Destination(args[0])
	if err != nil {
		return err
	}
	o := backup.Options{Keyspace: b.keyspace, Rate: int(b.rate), Keep: b.keep, Plaintext: b.plaintext, Warn: warner(cmd)}
	if b.since != "" {
		if o.Since, err = b.open(cmd, b.since); err != nil {
			return errors.Annotate(err, "--since")
		}
	}
	ctx, stop := b.interruptible(cmd)
	defer stop()
	defer saveMemory()()
	switch {
	case b.list:
		return b.showList(ctx, cmd, place)
	case b.every > 0:
		return b.serve(ctx, cmd, place, destination, o)
	case b.log:
		return b.follow(ctx, cmd, place, destination)
	}
	return b.once(ctx, cmd, place, destination, o)
}

// once makes a single backup.
func (b *backups) once(ctx context.Context, cmd *cobra.Command, place *storage.Place, destination string,
	o backup.Options,
) error {
	p := newProgress(cmd.ErrOrStderr(), "backed up", 0, true)
	o.Begin = func(bytes uint64) { p = newProgress(cmd.ErrOrStderr(), "backed up", int64(bytes), b.quiet) }
	o.Progress = func(rows, bytes uint64) { p.add(int(rows), int64(bytes), p.bytes+int64(bytes)) }
	var m *backup.Manifest
	err := b.withCluster(ctx, func(c *backup.Cluster) (err error) {
		if m, err = backup.Write(ctx, c, place, o); m != nil {
			backup.NewReporter(c, destination, m).Send(ctx)
		}
		return err
	})
	p.end()
	if err != nil {
		return b.explain(ctx, err)
	}
	if b.keep > 0 && m.Data == registration.RawData {
		cmd.PrintErrln("--keep has no effect: raw data has no old versions")
	}
	return b.showBackup(cmd, place.String(), m, time.Since(p.began))
}

// shownBackup is what -o json prints about a backup.
type shownBackup struct {
	Directory string            `json:"directory"`
	ID        string            `json:"id"`
	Data      registration.Data `json:"data"`
	Timestamp uint64            `json:"timestamp,omitempty"`
	Since     uint64            `json:"since,omitempty"`
	// Keyspaces are the names of the keyspaces in the backup.
	Keyspaces []string `json:"keyspaces,omitempty"`
	// Rows and Bytes are those of the files, Size is their size on disk.
	Rows  uint64 `json:"rows"`
	Bytes uint64 `json:"bytes"`
	Size  int64  `json:"size"`
	// Total describes all data of the cluster.
	Total   backup.Total `json:"total"`
	Seconds float64      `json:"seconds"`
}

func (b *backups) showBackup(cmd *cobra.Command, dir string, m *backup.Manifest, took time.Duration) error {
	s := shownBackup{
		Directory: dir, ID: m.ID, Data: m.Data, Timestamp: m.Timestamp, Since: m.Since, Total: m.Total,
		Seconds: took.Seconds(),
	}
	for _, k := range m.Keyspaces {
		s.Keyspaces = append(s.Keyspaces, k.Name)
	}
	for _, f := range m.Files {
		s.Rows += f.Lasting.Rows + f.Expiring.Rows
		s.Bytes += f.Lasting.Bytes + f.Expiring.Bytes
		s.Size += f.Size
	}
	if b.output == asJSON {
		return b.print(cmd.OutOrStdout(), s, nil)
	}
	what := "rows"
	if m.Since > 0 {
		what = fmt.Sprintf("rows written since %s and all deletions", form.TimeOf(m.Since))
	}
	_, err := fmt.Fprintf(cmd.OutOrStdout(), "%s has %d %s (%s, %s on disk) of %s\n", dir, s.Rows, what,
		units.BytesSize(float64(s.Bytes)), units.BytesSize(float64(s.Size)), contentOf(m))
	return err
}

// contentOf describes the data of a backup, and the moment that it shows.
func contentOf(m *backup.Manifest) string {
	raw := fmt.Sprintf("each region as of a moment between %s and %s", form.Time(m.Began), form.Time(m.Ended))
	txn := "as of " + form.TimeOf(m.Timestamp)
	switch {
	case m.Data == registration.RawData:
		return "raw data, " + raw
	case m.Data == registration.TxnData:
		return "transactional data, " + txn
	case m.Keyspace != "":
		return fmt.Sprintf("keyspace %s: transactions %s, raw keys with %s", m.Keyspace, txn, raw)
	}
	return fmt.Sprintf("%d keyspaces: transactions %s, raw keys with %s", len(m.Keyspaces), txn, raw)
}

// withCluster connects to the cluster and its scheduler.
func (o *options) withCluster(ctx context.Context, action func(c *backup.Cluster) error) error {
	cluster, err := o.reach()
	if err != nil {
		return err
	}
	defer o.leave()
	c, err := backup.Connect(ctx, cluster)
	if err != nil {
		return err
	}
	defer c.Close()
	return action(c)
}
