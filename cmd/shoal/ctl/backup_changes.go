package ctl

import (
	"context"
	stderrors "errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"
	"github.com/tikv/client-go/v2/oracle"

	"github.com/shoal-kv/shoal/cmd/shoal/ctl/backup"
	"github.com/shoal-kv/shoal/watch"
)

// leastHold is the minimum time for which the cluster keeps old versions after the command has ended. Until
// then it can continue.
const leastHold = time.Hour

// follow writes the changes after the backup in a directory until the user ends the command.
func (b *backups) follow(ctx context.Context, cmd *cobra.Command, dir string) error {
	changes, m, err := backup.OpenChanges(dir)
	if err != nil {
		return err
	}
	if err := b.withCluster(ctx, func(c *backup.Cluster) error { return c.Check(ctx, dir, m) }); err != nil {
		return b.explain(ctx, err)
	}
	if warnOf(cmd, changes.Torn()); changes.Damage() != nil {
		warnOf(cmd, changes.Damage().Error())
	}
	o := watch.Options{
		Keyspace: changes.Keyspace, Txn: true, From: changes.End, ID: "backup-" + m.ID, Hold: max(b.keep, leastHold),
		Warn: func(text string) { cmd.PrintErrln("warning: " + text) },
	}
	o.TLS.CA, o.TLS.Cert, o.TLS.Key = b.files.CA, b.files.Cert, b.files.Key
	opening, cancel := context.WithTimeout(ctx, b.timeout)
	defer cancel()
	source, err := watch.Open(opening, strings.Split(b.pd, ","), o)
	if err != nil {
		return b.explain(opening, missed(err))
	}
	p := newProgress(cmd.ErrOrStderr(), "kept", 0, b.quiet)
	err = keepChanges(ctx, source, changes, p)
	p.end()
	for _, end := range []func() error{source.Close, changes.Close} {
		if e := end(); err == nil {
			err = e
		}
	}
	if err != nil {
		return missed(err)
	}
	if b.output == asJSON {
		return b.print(cmd.OutOrStdout(), shownChanges{dir, m.Timestamp, changes.End, p.rows, p.bytes}, nil)
	}
	_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s has all changes up to %s (%d); run the command again to continue within %s\n", dir,
		clock(oracle.GetTimeFromTS(changes.End)), changes.End, brief(o.Hold))
	return err
}

// warnOf prints a warning, unless it is empty.
func warnOf(cmd *cobra.Command, warning string) {
	if warning != "" {
		cmd.PrintErrln("warning: " + warning)
	}
}

// shownChanges is what -o json prints at the end of `backup --log`. All changes between From and Until are
// there; Rows and Bytes are those of this run.
type shownChanges struct {
	Directory string `json:"directory"`
	From      uint64 `json:"from"`
	Until     uint64 `json:"until"`
	Rows      int64  `json:"rows"`
	Bytes     int64  `json:"bytes"`
}

func keepChanges(ctx context.Context, source *watch.Watcher, changes *backup.Changes, p *progress) error {
	for {
		b, err := source.Next(ctx)
		if stderrors.Is(err, context.Canceled) {
			return nil // the user ends the command
		}
		if err == nil {
			err = changes.Append(b)
		}
		if err != nil {
			return err
		}
		bytes := int64(0)
		for _, c := range b.Changes {
			bytes += int64(len(c.Key) + len(c.Value))
		}
		p.add(len(b.Changes), bytes, p.bytes+bytes)
	}
}

// missed adds to an error what to do when changes are missing.
func missed(err error) error {
	var old *watch.TooOldError
	if stderrors.As(err, &old) {
		return errors.Errorf("the changes after %s are not complete any more, because the cluster has deleted old versions: "+
			"make another backup with --keep, and follow the changes after that one", clock(oracle.GetTimeFromTS(old.From)))
	}
	return err
}

// latest is the value of --until that selects all changes.
const latest = "latest"

// parseUntil reads the moment of a restore: a timestamp, a time, or latest.
func parseUntil(word string, end uint64) (uint64, error) {
	if word == latest {
		return end, nil
	}
	if ts, err := strconv.ParseUint(word, 10, 64); err == nil {
		return ts, nil
	}
	for _, layout := range []string{time.DateTime, time.RFC3339} {
		if t, err := time.ParseInLocation(layout, word, time.Local); err == nil {
			return oracle.GoTimeToTS(t), nil
		}
	}
	return 0, errors.Errorf("--until is %q; it must be a time, such as %q, a timestamp, or %s", word, time.DateTime, latest)
}
