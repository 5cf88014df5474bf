package revert

import (
	"context"
	"strings"

	"github.com/shoal-kv/shoal/client"
	"github.com/shoal-kv/shoal/proto/gap"
	"github.com/shoal-kv/shoal/watch"
)

// A feed answers two questions that a scan cannot, or only slowly. Its cost grows with the changes, because
// stores skip the blocks that have no newer version.

// FindGap returns an operation after the moment of a Past that has removed old versions of the job's keys,
// or nil. The snapshot lacks those keys, and no store refuses to read it, so the job would report success
// without them. A bulk load does no harm, because it only adds versions.
func (j *Job) FindGap(ctx context.Context) (found *watch.Gap, err error) {
	err = Follow(ctx, j.cluster, j.changes(j.request.To, j.Began), func(b watch.Batch) bool {
		for _, g := range b.Gaps {
			if strings.Contains(g.Cause, gap.DeleteRange.String()) || strings.Contains(g.Cause, gap.Recovery.String()) {
				found = &g
			}
		}
		return found == nil
	})
	return found, err
}

// changesAre reports whether the job's keys certainly have only its own n changes from Began to a timestamp.
func (j *Job) changesAre(ctx context.Context, n int, until uint64) bool {
	complete := true
	err := Follow(ctx, j.cluster, j.changes(j.Began, until), func(b watch.Batch) bool {
		n, complete = n-len(b.Changes), len(b.Gaps) == 0
		return complete && n >= 0
	})
	return err == nil && complete && n == 0
}

// changes selects the changes of the job's keys between two timestamps.
func (j *Job) changes(from, until uint64) watch.Options {
	return watch.Options{Keyspace: j.request.Keyspace, Prefix: j.request.Prefix, OwnKeys: true, From: from, Until: until}
}

// feedMemory limits what the watcher keeps of the changes that are not resolved yet.
const feedMemory = 32 << 20

// Follow calls visit with the batches of the transactions that some options select, from their From to their
// Until, or until visit returns false. It may pass a change twice. The caller keeps gc from passing From.
func Follow(ctx context.Context, cluster *client.Cluster, o watch.Options, visit func(watch.Batch) bool) error {
	files := cluster.Options().Files
	o.TLS.CA, o.TLS.Cert, o.TLS.Key = files.CA, files.Cert, files.Key
	o.Txn, o.NoBarrier, o.Memory, o.ClusterID = true, true, feedMemory, cluster.ID()
	var w *watch.Watcher
	err := request(ctx, func(ctx context.Context) (err error) {
		w, err = watch.Open(ctx, cluster.Addresses(), o)
		return err
	})
	if err != nil {
		return err
	}
	defer w.Close()
	for {
		var b watch.Batch
		err := request(ctx, func(ctx context.Context) (err error) {
			b, err = w.Next(ctx)
			return err
		})
		if err != nil || !visit(b) || b.Resolved >= o.Until {
			return err
		}
	}
}
