package ctl

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/services/backup"
	"github.com/shoal-kv/shoal/services/backup/storage"
)

const followHelp = `

--follow makes the empty cluster a standby. The command loads the newest backup, and
then replays its log as it grows, until it is stopped. It keeps no local state, and a
second command waits until the first one ends. Keyspaces and grants follow too. The
standby rejects all other writes until "shoal ctl promote". With -o json, the command
prints a line for each round.`

func (r *restores) followFlags(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&r.follow, "follow", false, "make the cluster a standby, and keep replaying the log")
	cmd.Flags().BoolVar(&r.withoutRaw, "without-raw-keys", false, "with --follow: leave raw keys out, in place of refusing them")
	for _, other := range []string{"until", "keyspace", "prefix", "allow-gaps", "check"} {
		cmd.MarkFlagsMutuallyExclusive("follow", other)
	}
}

// shownRound is what -o json prints after each round of a follower.
type shownRound struct {
	Applied uint64 `json:"applied_timestamp"`
	ReadAt  uint64 `json:"read_timestamp"`
}

// followAsStandby runs the follower of a standby until the user ends the command.
func (r *restores) followAsStandby(ctx context.Context, cmd *cobra.Command, urls []string, place *storage.Place,
) (err error) {
	if len(urls) > 1 {
		return errors.New("--follow needs one URL: that of the backup service, or of a full backup")
	}
	o := backup.StandbyOptions{
		URL: urls[0], FromCluster: r.fromCluster, With: r.with, Without: r.without, WithoutRaw: r.withoutRaw,
	}
	if !place.Remote() { // a promotion may run in another directory
		if o.URL, err = storage.Destination(o.URL); err != nil {
			return err
		}
	}
	var end func()
	o.Reports, end = standbyReports(cmd, r.quiet)
	defer end()
	if r.output == asJSON {
		o.Round = func(p api.Progress) {
			_ = json.NewEncoder(cmd.OutOrStdout()).Encode(shownRound{p.Applied, p.ReadAt}) // the standby needs no reader
		}
	}
	return r.explain(ctx, r.withCluster(ctx, func(c *backup.Cluster) error {
		return backup.FollowAsStandby(ctx, c, place, o)
	}))
}

// standbyReports prints the steps of a follower or a promotion, the rows of a long round, and at most one
// line about rounds in logEvery, or after a warning. end removes the progress bar.
func standbyReports(cmd *cobra.Command, quiet bool) (_ backup.Reports, end func()) {
	var one sync.Mutex
	var rows *progress // of the present round
	var due time.Time
	end = func() {
		one.Lock()
		defer one.Unlock()
		if rows != nil {
			rows.end()
		}
		rows = nil
	}
	say := func(text string) {
		end()
		cmd.PrintErrln(form.Time(time.Now()), form.Printable(text))
	}
	var warned atomic.Bool // the next round shows that the cause has passed
	r := backup.Reports{Step: say, Warn: func(text string) {
		warned.Store(true)
		say("warning: " + text)
	}}
	if quiet {
		r.Step = func(string) {}
	}
	r.Progress = func(n, bytes uint64) {
		one.Lock()
		defer one.Unlock()
		if rows == nil {
			rows = newProgress(cmd.ErrOrStderr(), "processed", 0, quiet)
		}
		rows.add(int(n), int64(bytes), rows.bytes+int64(bytes))
	}
	r.Round = func(p api.Progress) {
		end()
		if warned.Swap(false) || time.Now().After(due) {
			due = time.Now().Add(logEvery)
			r.Step("the standby has the source's state of " + form.TimeOf(p.Applied))
		}
	}
	return r, end
}

// standbyLine describes a standby for `ctl health`.
func standbyLine(f *api.FenceStatus) string {
	if f == nil || !f.State.Standby() {
		return ""
	}
	place, _ := storage.Destination(f.Source.URL) // the follower has opened it
	line := fmt.Sprintf("The cluster is a standby of %s, and ", place)
	if p := &f.Progress; p.Applied == 0 {
		line += "has not loaded its backup yet"
	} else {
		line += fmt.Sprintf("has its state of %s, which is %s old", form.TimeOf(p.Applied), brief(time.Duration(f.LagSeconds)*time.Second))
	}
	if f.Progress.Error != "" {
		line += ". Its follower reports: " + f.Progress.Error
	}
	return form.Printable(line) + ".\n"
}
