package ctl

import (
	"context"
	stderrors "errors"
	"fmt"
	"time"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/services/backup"
	"github.com/shoal-kv/shoal/services/backup/storage"
	"github.com/shoal-kv/shoal/watch"
)

// leastHold is the minimum time for which the cluster keeps old versions after the command has ended. Until
// then it can continue.
const leastHold = time.Hour

// follow writes the changes after a backup until the user ends the command.
func (b *backups) follow(ctx context.Context, cmd *cobra.Command, place *storage.Place, destination string) error {
	m, err := backup.Open(ctx, place)
	if err != nil {
		return err
	}
	changes, err := backup.OpenChanges(ctx, m)
	if err != nil {
		return err
	}
	warnOf(cmd, changes.Torn())
	noteRawKeys(cmd, m)
	l := &logProgress{backups: b, cmd: cmd, kept: newProgress(cmd.ErrOrStderr(), "kept", 0, b.quiet)}
	l.kept.quiet = l.kept.bar == nil // off a terminal, show prints the lines
	o := backup.LogOptions{Hold: max(b.keep, leastHold), Plaintext: b.plaintext, Warn: warner(cmd)}
	var end backup.LogState
	err = b.withCluster(ctx, func(c *backup.Cluster) (err error) {
		if err := backup.VerifyLog(ctx, c, changes, o.Hold); err != nil {
			return err
		}
		if damage := changes.Damage(); damage != nil {
			warnOf(cmd, damage.Error())
		}
		reporter := backup.NewReporter(c, destination, m)
		o.State = func(s backup.LogState) {
			l.show(s, time.Now())
			reporter.Log(context.WithoutCancel(ctx), s)
		}
		end, err = backup.Follow(ctx, c, changes, o)
		return err
	})
	l.kept.end()
	if err != nil {
		return b.explain(ctx, missed(err))
	}
	if end.Gap != nil {
		warnOf(cmd, gapAdvice(end.Gap))
	}
	if b.output == asJSON {
		return b.print(cmd.OutOrStdout(), shownChanges{place.String(), m.Timestamp, end.End, end.Rows, end.Bytes}, nil)
	}
	_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s has all changes up to %s (%d); run the command again to continue within %s\n", place,
		form.TimeOf(end.End), end.End, brief(o.Hold))
	return err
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

// rawKeysNote is printed by the commands that write, list or load the changes of keyspaces.
const rawKeysNote = "note: the changes are those of transactions; raw keys are as of the backup"

func noteRawKeys(cmd *cobra.Command, m *backup.Manifest) {
	if m.Data == registration.KeyspaceData {
		cmd.PrintErrln(rawKeysNote)
	}
}

// gapAdvice describes a gap in the changes to the administrator.
func gapAdvice(g *watch.Gap) string {
	return backup.DescribeGap(g) + "; make another backup, because a restore of a later moment needs --allow-gaps"
}

// missed adds to an error what to do when changes are missing.
func missed(err error) error {
	var old *watch.TooOldError
	if stderrors.As(err, &old) {
		return errors.Errorf("the changes after %s are not complete any more, because the cluster has deleted old versions: "+
			"make another backup with --keep, and follow the changes after that one", form.TimeOf(old.From))
	}
	return err
}

// logEvery is how often `backup --log` prints its state. An idle log advances as often, so only one that has
// not advanced for stuckAfter is stuck.
const logEvery, stuckAfter = time.Minute, 2 * time.Minute

// logProgress shows the state of `backup --log`.
type logProgress struct {
	*backups
	cmd  *cobra.Command
	kept *progress
	last backup.LogState
	// due is the time of the next line, and advanced when the end of the changes last moved.
	due, advanced time.Time
}

// show prints how far the changes are, if that is due. Off a terminal these lines are all that an
// administrator sees. It warns if the changes do not advance, also with --quiet.
func (l *logProgress) show(s backup.LogState, now time.Time) {
	if s.Gap != nil && l.last.Gap == nil {
		warnOf(l.cmd, gapAdvice(s.Gap))
	}
	if s.End != l.last.End {
		l.advanced = now
	}
	l.kept.add(int(s.Rows-l.last.Rows), s.Bytes-l.last.Bytes, s.Bytes)
	if l.last = s; now.Before(l.due) {
		return
	}
	switch l.due = now.Add(logEvery); {
	case now.Sub(l.advanced) >= stuckAfter:
		warnOf(l.cmd, fmt.Sprintf("the changes still end at %s: %s shows what is wrong", form.TimeOf(s.End), l.ctl("health")))
	case !l.quiet && l.kept.bar == nil:
		l.cmd.PrintErrf("the backup has all changes up to %s; rows of this run: %d\n", form.TimeOf(s.End), s.Rows)
	}
}
