package ctl

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/docker/go-units"
	"github.com/pingcap/errors"
	"github.com/spf13/cobra"
	"github.com/tikv/client-go/v2/oracle"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/internal/backup"
	"github.com/shoal-kv/shoal/internal/daemon"
	"github.com/shoal-kv/shoal/internal/rawclient"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/proto/registration"
)

// defaultRate is the default of --ratelimit: the bytes that each store sends in a second.
// docs/operate/backup.md shows how it affects clients.
const defaultRate = size(4 << 20)

// leastRate is the lowest limit that --ratelimit accepts. A lower number probably lacks its unit.
const leastRate = size(64 << 10)

// backups holds the flags of `ctl backup`.
type backups struct {
	*options
	keyspace string
	since    string
	rate     size
	keep     time.Duration
	quiet    bool
	log      bool
}

func backupCommand(opts *options) *cobra.Command {
	b := backups{options: opts, rate: defaultRate}
	cmd := &cobra.Command{
		Use:   "backup DIR",
		Short: "Write all data of the cluster to a directory on this machine",
		Long: `Write all data of the cluster to a directory on this machine, for "shoal ctl restore".

Clients go on as usual. Of transactions, the backup has all that was committed at
one moment, and nothing later. Raw keys have no common moment: the backup has what
each region held at some moment while the command ran, with each key's remaining TTL.

DIR is a path, or a URL local:///PATH. Other URLs, such as s3://, are refused.
An interrupted backup continues when the command runs again with the same DIR.

Of a cluster with keyspaces, the backup has all of them, with their raw keys and
transactions, or with --keyspace only one.

--since makes the backup of transactions smaller: it has only what has changed
since an earlier one. That needs old versions, which the cluster collects as
garbage after some minutes. So give the earlier backup --keep, with more than the
time until the next one.

--log follows the changes after the complete backup in DIR, and writes them there
until Ctrl-C. With them "shoal ctl restore --until" rebuilds any moment after the
backup. Begin soon after the backup, or give it --keep. With keyspaces, the backup
must be one of a single keyspace, and the changes are those of its transactions.`,
		Example: `  shoal ctl backup /backup/monday --keep 25h
  shoal ctl backup /backup/tuesday --since /backup/monday --keep 25h
  shoal ctl backup --log /backup/tuesday
  shoal ctl backup /backup/shop --keyspace shop
  shoal ctl backup /backup/quick --ratelimit 0
  shoal ctl backup /backup/today --quiet -o json`,
		Args: cobra.ExactArgs(1),
		ValidArgsFunction: func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
			return nil, cobra.ShellCompDirectiveFilterDirs
		},
		RunE: func(cmd *cobra.Command, args []string) error { return b.run(cmd, args[0]) },
	}
	f := cmd.Flags()
	f.StringVar(&b.keyspace, "keyspace", "", "back up only this `keyspace`")
	f.StringVar(&b.since, "since", "", "`directory` of an earlier backup: write only what has changed since then")
	f.Lookup("since").Annotations = map[string][]string{"url": {"local"}}
	f.Var(&b.rate, "ratelimit", "how much each store sends in a second, packed; 0 for as fast as possible")
	f.DurationVar(&b.keep, "keep", 0, "keep old versions for so long after the backup, for the next one with --since")
	f.BoolVar(&b.quiet, "quiet", false, "show no progress")
	f.BoolVar(&b.log, "log", false, "write the changes after the backup in DIR, until Ctrl-C")
	cmd.MarkFlagsMutuallyExclusive("log", "since")
	cmd.MarkFlagsMutuallyExclusive("log", "keyspace")
	cmd.MarkFlagsMutuallyExclusive("keyspace", "since")
	cmd.MarkFlagsMutuallyExclusive("log", "ratelimit")
	return cmd
}

func (b *backups) run(cmd *cobra.Command, place string) error {
	dir, err := backup.Directory(place)
	if err != nil {
		return err
	}
	if b.since, err = backup.Directory(b.since); err != nil {
		return errors.Annotate(err, "--since")
	}
	if b.keep < 0 {
		return errors.Errorf("--keep is %s; it must be at least 0s", b.keep)
	}
	if cmd.Flags().Changed("keyspace") && b.keyspace == "" {
		return errEmptyKeyspace
	}
	if b.rate > 0 && b.rate < leastRate {
		return errors.Errorf("--ratelimit is %s in a second; it must be at least %s, or 0 for no limit", &b.rate,
			config.Size(leastRate))
	}
	ctx, stop := b.interruptible(cmd)
	defer stop()
	if b.log { // otherwise the lock would create the directory
		if _, err := backup.Open(dir); err != nil {
			return err
		}
	}
	hold, err := daemon.Hold(dir, backup.LockName, 0o700)
	if err != nil {
		return err
	}
	defer func() {
		_ = os.Remove(filepath.Join(dir, backup.LockName+".lock"))
		_ = hold.Close() // releases the lock
	}()
	if b.log {
		return b.follow(ctx, cmd, dir)
	}
	p := newProgress(cmd.ErrOrStderr(), "backed up", 0, true)
	var m *backup.Manifest
	err = b.withCluster(ctx, func(c *backup.Cluster) (err error) {
		m, err = backup.Write(ctx, c, dir, backup.Options{
			Keyspace: b.keyspace, Since: b.since, Rate: int(b.rate), Keep: b.keep,
			Begin:    func(bytes uint64) { p = newProgress(cmd.ErrOrStderr(), "backed up", int64(bytes), b.quiet) },
			Progress: func(rows, bytes uint64) { p.add(int(rows), int64(bytes), p.bytes+int64(bytes)) },
		})
		return err
	})
	p.end()
	if err != nil {
		return b.explain(ctx, advise(err))
	}
	if b.keep > 0 && m.Data == registration.RawData {
		cmd.PrintErrln("--keep has no effect: raw data has no old versions")
	}
	return b.showBackup(cmd, dir, m, time.Since(p.began))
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
		what = fmt.Sprintf("rows written since %s and all deletions", clock(oracle.GetTimeFromTS(m.Since)))
	}
	_, err := fmt.Fprintf(cmd.OutOrStdout(), "%s has %d %s (%s, %s on disk) of %s\n", dir, s.Rows, what,
		units.BytesSize(float64(s.Bytes)), units.BytesSize(float64(s.Size)), contentOf(m))
	return err
}

// contentOf describes the data of a backup, and the moment that it shows.
func contentOf(m *backup.Manifest) string {
	raw := fmt.Sprintf("each region as of a moment between %s and %s", clock(m.Began), clock(m.Ended))
	txn := "as of " + clock(oracle.GetTimeFromTS(m.Timestamp))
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

func clock(t time.Time) string { return t.Local().Format("2006-01-02 15:04:05") }

// withCluster connects to the cluster and its scheduler.
func (o *options) withCluster(ctx context.Context, action func(c *backup.Cluster) error) error {
	pd, err := o.api()
	if err != nil {
		return err
	}
	txn, err := rawclient.OpenTxn(ctx, o.pd, o.files, o.verbose)
	if err != nil {
		return err
	}
	defer txn.Close()
	c, err := backup.Connect(ctx, pd, txn)
	if err != nil {
		return err
	}
	defer c.Close()
	return action(c)
}

// advise adds to the error of a store without backups that the store must be upgraded.
func advise(err error) error {
	if status.Code(errors.Cause(err)) == codes.Unimplemented {
		return errors.Annotate(err, "a store of an earlier release knows no backups: upgrade it first")
	}
	return err
}
