package ctl

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"github.com/tikv/client-go/v2/oracle"

	"github.com/shoal-kv/shoal/internal/backup"
	"github.com/shoal-kv/shoal/internal/pdapi"
)

// logEvery is how often `backup --log` reports its state.
const logEvery = time.Minute

// logState reports the state of `backup --log`, also while no change arrives.
type logState struct {
	*backups
	cmd     *cobra.Command
	pd      *pdapi.Client
	changes *backup.Changes
	kept    *progress
	// due is the time of the next report, and reached the end of the changes at the last one.
	due     time.Time
	reached uint64
	// doubted is set once this run has recorded that gaps may be missed.
	doubted bool
}

// report prints how far the changes are, if that is due. Off a terminal these lines are all that an
// administrator sees. It warns if the changes have not advanced, also with --quiet.
func (l *logState) report(ctx context.Context, now time.Time) error {
	if now.Before(l.due) {
		return nil
	}
	end := clock(oracle.GetTimeFromTS(l.changes.End))
	switch {
	case l.changes.End == l.reached:
		warnOf(l.cmd, fmt.Sprintf("the changes still end at %s: %s shows what is wrong", end, l.ctl("health")))
	case !l.quiet && l.kept.bar == nil:
		l.cmd.PrintErrf("the backup has all changes up to %s; rows of this run: %d\n", end, l.kept.rows)
	}
	l.due, l.reached = now.Add(logEvery), l.changes.End
	return l.checkStores(ctx)
}

// checkStores records a doubt if a store does not report gaps.
func (l *logState) checkStores(ctx context.Context) error {
	if l.doubted {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, l.timeout)
	defer cancel()
	if misses, _ := backup.MissesGaps(ctx, l.pd); misses { // after an error the next report asks again
		l.doubted = true
		warnOf(l.cmd, "a store of an earlier release runs, so gaps may be missed: make another backup after a bulk load "+
			"or the deletion of a range")
		return l.changes.Doubt()
	}
	return nil
}
