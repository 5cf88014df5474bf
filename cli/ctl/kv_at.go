package ctl

import (
	"context"
	"fmt"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/timestamp"
)

// onAnySnapshot is onPresentKeys for a command that only reads. It adds --at.
func (k *kv) onAnySnapshot(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().Var(&k.at, "at", "read the keys of transactions as they were at this `time`: "+form.Moments)
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if k.at != "" {
			if err := k.needTxn("--at"); err != nil {
				return err
			}
		}
		return run(cmd, args)
	}
	return k.onPresentKeys(cmd)
}

// pastTimestamp returns the timestamp of a flag, or 0 if the flag was not given. It returns an error unless
// the cluster has the keys of that moment.
func (k *kv) pastTimestamp(ctx context.Context, c *kvclient.Client, flag momentFlag) (uint64, error) {
	if flag == "" {
		return 0, nil
	}
	ctx, cancel := context.WithTimeout(ctx, k.timeout)
	defer cancel()
	now, err := c.Timestamp(ctx)
	if err != nil {
		return 0, err
	}
	m := flag.at(timestamp.Time(now))
	if !m.Exact && timestamp.Physical(m.Timestamp) == timestamp.Physical(now) {
		m.Timestamp = now
	}
	if m.Timestamp > now {
		return 0, errors.Errorf("%s is in the future: the cluster's time is %s, in this machine's time zone",
			form.TimeOf(m.Timestamp), form.TimeOf(now))
	}
	return m.Timestamp, k.checkKept(ctx, m.Timestamp)
}

// oldestTimestamp returns the oldest timestamp at which a keyspace can be read; 0 if all can.
func (o *options) oldestTimestamp(ctx context.Context, keyspace string) (uint64, error) {
	cluster, err := o.reach()
	if err != nil {
		return 0, err
	}
	scheduler, err := cluster.Scheduler(ctx)
	if err != nil {
		return 0, err
	}
	history, err := scheduler.History(ctx, keyspace)
	return max(history.SafePoint, history.Since), err
}

// checkKept returns an error if the past does not reach back to a timestamp.
func (k *kv) checkKept(ctx context.Context, ts uint64) error {
	oldest, err := k.oldestTimestamp(ctx, k.keyspace)
	if err != nil || ts >= oldest {
		return err
	}
	return errcode.Errorf(errcode.TooOld, "%s is too long ago: the past reaches back to %s (timestamp %d). %s. "+
		"%s keeps more of the past from now on", form.TimeOf(ts), form.TimeOf(oldest), oldest, k.backupAdvice(ctx),
		k.ctl("gc keep 24h"))
}

// backupAdvice names the newest backup that the scheduler knows, if the caller may see it.
func (o *options) backupAdvice(ctx context.Context) string {
	const reads = "`shoal ctl kv revert --from %s` and `shoal ctl restore --prefix` read it"
	if pd, err := o.api(); err == nil {
		if health, err := pd.ClusterHealth(ctx); err == nil && len(health.Backups) > 0 {
			return "The newest backup may have that moment: " + fmt.Sprintf(reads, "'"+health.Backups[0].Destination+"'")
		}
	}
	return "Only a backup can have that moment: " + fmt.Sprintf(reads, "URL")
}
