package ctl

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/services/backup"
	"github.com/shoal-kv/shoal/services/backup/storage"
)

// The least values of --every and --max-lag. An idle log advances only once a minute.
const leastEvery, leastMaxLag = time.Second, 5 * time.Minute

func (b *backups) checkSchedule(given func(flag string) bool) error {
	switch {
	case time.Duration(b.every) < leastEvery:
		return errors.Errorf("--every is %s; it must be at least %s", &b.every, leastEvery)
	case given("retain") && b.retain == 0:
		return errors.New("--retain is 0; leave it out to keep all generations")
	case time.Duration(b.maxLag) < leastMaxLag:
		return errors.Errorf("--max-lag is %s; it must be at least %s", &b.maxLag, brief(leastMaxLag))
	}
	return nil
}

// serve runs a schedule until the user ends the command. It waits for a cluster that is not there yet.
func (b *backups) serve(ctx context.Context, cmd *cobra.Command, place *storage.Place, destination string,
	o backup.Options,
) error {
	var one sync.Mutex
	say := func(text string) {
		one.Lock()
		defer one.Unlock()
		cmd.PrintErrln(form.Time(time.Now()), text)
	}
	s := backup.Schedule{
		Options: o, Destination: destination, Every: time.Duration(b.every), Retain: time.Duration(b.retain), Log: b.log,
		MaxLag: time.Duration(b.maxLag), Say: say,
	}
	if s.Warn = func(text string) { say("warning: " + text) }; b.quiet {
		s.Say = func(string) {}
	}
	cluster, err := b.reach()
	if err != nil {
		return err
	}
	defer b.leave()
	s.Say(fmt.Sprintf("backing up to %s every %s", place, &b.every))
	if b.log {
		s.Say(rawKeysNote)
	}
	return b.explain(ctx, backup.Attend(ctx, cluster, place, s))
}

// reportRefusal reports to the scheduler why a schedule cannot start.
func (b *backups) reportRefusal(cmd *cobra.Command, url string, why error) {
	if destination, err := storage.Destination(url); err == nil && b.every > 0 {
		_ = b.asking(cmd, func(ctx context.Context, pd *pdapi.Client) error { // the command fails with why
			return backup.ReportRefusal(ctx, pd, destination, time.Duration(b.every), why)
		})
	}
}

func (b *backups) forgetBackups(cmd *cobra.Command, name string) error {
	destination, err := storage.Destination(name)
	if err != nil {
		return err
	}
	return b.asking(cmd, func(ctx context.Context, pd *pdapi.Client) error {
		if err := pd.ForgetBackup(ctx, destination); err != nil {
			return err
		}
		if b.output == asJSON {
			return b.print(cmd.OutOrStdout(), api.ForgetBackup{Destination: destination}, nil)
		}
		_, err := fmt.Fprintf(cmd.OutOrStdout(), "the cluster has forgotten the backups to %s; they are not deleted\n", destination)
		return err
	})
}

// backupLines describes each schedule, and the newest single backup, for `ctl health`.
func backupLines(all []api.Backup) (text string) {
	if all != nil && len(all) == 0 {
		return "No backup is known.\n"
	}
	age := func(seconds float64) string { return brief(time.Duration(seconds) * time.Second) }
	for i, b := range all {
		if i > 0 && b.IntervalSeconds == 0 && !b.Log {
			continue
		}
		line := fmt.Sprintf("The last backup to %s is %s old", b.Destination, age(b.AgeSeconds))
		if b.Backup == 0 {
			line = fmt.Sprintf("No backup to %s has succeeded in %s", b.Destination, age(b.AgeSeconds))
		} else if b.Log {
			line += fmt.Sprintf(", and its log is %s behind", age(b.LagSeconds))
		}
		if b.Error != "" {
			line += ". It fails: " + b.Error
		}
		text += form.Printable(line) + ".\n"
	}
	return text
}
