package ctl

import (
	"context"
	stderrors "errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"
	"github.com/tikv/client-go/v2/oracle"

	"github.com/shoal-kv/shoal/internal/backup"
	"github.com/shoal-kv/shoal/scheduler/api"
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
	if changes.Keyspace != "" {
		cmd.PrintErrln(rawKeysNote)
	}
	pd, err := b.api()
	if err != nil {
		return err
	}
	o := watch.Options{
		Keyspace: changes.Keyspace, Txn: true, From: changes.End, Hold: max(b.keep, leastHold),
		ID:   strings.TrimPrefix(api.BackupLogBarrier, "watch-") + m.ID,
		Warn: func(text string) { cmd.PrintErrln("warning: " + text) }, Memory: logMemory,
	}
	o.TLS.CA, o.TLS.Cert, o.TLS.Key = b.files.CA, b.files.Cert, b.files.Key
	opening, cancel := context.WithTimeout(ctx, b.timeout)
	defer cancel()
	source, err := watch.Open(opening, strings.Split(b.pd, ","), o)
	if err != nil {
		return b.explain(opening, missed(err))
	}
	p := newProgress(cmd.ErrOrStderr(), "kept", 0, b.quiet)
	p.quiet = p.bar == nil // off a terminal, logState prints the lines
	err = keepChanges(ctx, source, &logState{backups: b, cmd: cmd, pd: pd, changes: changes, kept: p})
	p.end()
	for _, end := range []func() error{source.Close, changes.Close} {
		if e := end(); err == nil {
			err = e
		}
	}
	if err != nil {
		return missed(err)
	}
	if g := changes.Gap(changes.End); g != nil {
		warnOf(cmd, gapAdvice(g))
	}
	if b.output == asJSON {
		return b.print(cmd.OutOrStdout(), shownChanges{dir, m.Timestamp, changes.End, p.rows, p.bytes}, nil)
	}
	_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s has all changes up to %s (%d); run the command again to continue within %s\n", dir,
		clock(oracle.GetTimeFromTS(changes.End)), changes.End, brief(o.Hold))
	return err
}

// logMemory limits what `backup --log` remembers of unresolved changes. With a watcher's default, a long
// transaction beside a few million changed keys would end the command.
const logMemory = 4 << 30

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

// rawKeysNote is printed by the commands that write or load the changes of a keyspace.
const rawKeysNote = "note: the changes are those of transactions; raw keys are as of the backup"

// gapAdvice describes a gap in the changes to whoever keeps them.
func gapAdvice(g *watch.Gap) string {
	return backup.DescribeGap(g) + "; make another backup, because a restore of a later moment needs --allow-gaps"
}

// keepChanges writes the changes of a watcher until ctx ends.
func keepChanges(ctx context.Context, source *watch.Watcher, l *logState) error {
	changes, p := l.changes, l.kept
	for {
		if err := l.report(ctx, time.Now()); err != nil {
			return err
		}
		waiting, cancel := context.WithDeadline(ctx, l.due)
		b, err := source.Next(waiting)
		cancel()
		switch {
		case ctx.Err() != nil && err != nil:
			return nil //nolint:nilerr // the user ends the command
		case stderrors.Is(err, context.DeadlineExceeded) && !time.Now().Before(l.due):
			continue
		case err != nil:
			return err
		}
		whole := changes.Gap(math.MaxUint64) == nil
		if err := changes.Append(b); err != nil {
			return err
		}
		if whole && len(b.Gaps) > 0 {
			warnOf(l.cmd, gapAdvice(&b.Gaps[0]))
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
func parseUntil(word string, changes *backup.Changes) (uint64, error) {
	if word == latest {
		return changes.End, nil
	}
	if ts, err := strconv.ParseUint(word, 10, 64); err == nil {
		return ts, nil
	}
	for _, layout := range []string{time.DateTime, time.RFC3339} {
		if t, err := time.ParseInLocation(layout, word, time.Local); err == nil {
			return changes.Moment(t), nil
		}
	}
	return 0, errors.Errorf("--until is %q; it must be a time, such as %q, a timestamp, or %s", word, time.DateTime, latest)
}
