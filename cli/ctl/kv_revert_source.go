package ctl

import (
	"context"
	"strings"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/services/backup"
	"github.com/shoal-kv/shoal/services/backup/storage"
	"github.com/shoal-kv/shoal/services/revert"
)

// source returns the state that --to and --from name, and sets the request's From.
func (r *reverts) source(ctx context.Context, cmd *cobra.Command, c *kvclient.Client, q *api.Revert,
) (revert.Source, error) {
	if len(r.from) == 0 {
		to, err := r.pastTimestamp(ctx, c, r.to)
		return revert.Past(c, to), err
	}
	state, err := r.openBackup(ctx, cmd, c, q)
	if err != nil && ctx.Err() == nil { // the advice is written for `ctl restore`, whose flag has another name
		err = errors.New(strings.ReplaceAll(err.Error(), "--until", "--to"))
	}
	return state, err
}

// openBackup finds the backup and the log as the restore of a prefix does.
func (r *reverts) openBackup(ctx context.Context, cmd *cobra.Command, c *kvclient.Client, q *api.Revert,
) (_ *backup.State, err error) {
	places := make([]*storage.Place, len(r.from))
	for i, name := range r.from {
		if places[i], err = r.open(cmd, name); err != nil {
			return nil, err
		}
	}
	finder := restores{
		options: r.options, until: string(r.to), keyspace: r.keyspace, move: &backup.Move{Prefix: q.Prefix},
		fromCluster: r.fromCluster, allowGaps: r.allowGaps, without: backup.Sections(),
	}
	if catalog, err := backup.OpenCatalog(ctx, places[0], 0); err != nil || len(catalog.Generations) == 0 {
		finder.fromCluster = 0 // it selects generations; find reports the error
	}
	o := backup.RestoreOptions{Step: func(what string) {
		if !r.quiet {
			cmd.PrintErrln(strings.Replace(what, "restoring", "reading", 1) + " …")
		}
	}}
	chain, err := finder.find(ctx, cmd, places, &o)
	if err != nil {
		return nil, err
	}
	last := chain[len(chain)-1]
	if err := r.checkCluster(ctx, c, last); err != nil {
		return nil, err
	}
	q.From = last.Place().String()
	state, err := backup.OpenState(ctx, chain, finder.selection(), o)
	if err != nil || o.Changes != nil {
		return state, err
	}
	moment, err := parseUntil(finder.until)
	if err == nil && moment.In(last.Timestamp, last.Timestamp) != last.Timestamp {
		err = errors.Errorf("the backup in %s has no log, and so only the state of %s: give --to %d", last.Place(),
			form.TimeOf(last.Timestamp), last.Timestamp)
	}
	return state, err
}

// checkCluster refuses the backup of another cluster, unless that one was restored into this one, or
// --from-cluster names it. The URL of a test cluster's backup must not replace the keys of production.
func (r *reverts) checkCluster(ctx context.Context, c *kvclient.Client, m *backup.Manifest) error {
	if r.fromCluster != 0 && r.fromCluster != m.Cluster {
		return errors.Errorf("the backup in %s is of cluster %d, and --from-cluster is %d", m.Place(), m.Cluster, r.fromCluster)
	}
	if r.fromCluster != 0 || m.Cluster == c.Scheduler().ClusterID() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	history, err := c.Scheduler().History(ctx, r.keyspace)
	if err != nil || history.Cluster == m.Cluster {
		return err
	}
	return errors.Errorf("the backup in %s is of another cluster: check the URL, or add --from-cluster %d", m.Place(), m.Cluster)
}
