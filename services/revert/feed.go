package revert

import (
	"context"
	"strings"

	"github.com/shoal-kv/shoal/proto/gap"
	"github.com/shoal-kv/shoal/watch"
)

// A feed answers two questions that a scan cannot, or only slowly. Its cost grows with the changes, because
// stores skip the blocks that have no newer version.

// FindGap returns an operation after the moment of a Past that has removed old versions of the job's keys,
// or nil. The snapshot lacks those keys, and no store refuses to read it, so the job would report success
// without them. A bulk load does no harm, because it only adds versions.
func (j *Job) FindGap(ctx context.Context) (found *watch.Gap, err error) {
	err = j.follow(ctx, j.request.To, j.Began, func(b watch.Batch) bool {
		for _, g := range b.Gaps {
			if strings.Contains(g.Cause, gap.DeleteRange.String()) || strings.Contains(g.Cause, gap.Recovery.String()) {
				found = &g
			}
		}
		return found == nil
	})
	return found, err
}

// changesAre reports whether the job's keys certainly have exactly n changes from Began to a timestamp.
func (j *Job) changesAre(ctx context.Context, n int, until uint64) bool {
	complete := true
	err := j.follow(ctx, j.Began, until, func(b watch.Batch) bool {
		for i := range b.Changes {
			if b.Changes[i].CommitTS <= until {
				n--
			}
		}
		complete = len(b.Gaps) == 0
		return complete && n >= 0
	})
	return err == nil && complete && n == 0
}

// feedMemory limits what the watcher keeps of the changes that are not resolved yet.
const feedMemory = 32 << 20

// follow calls visit with the batches of the job's keys between two timestamps, until it returns false.
func (j *Job) follow(ctx context.Context, from, until uint64, visit func(watch.Batch) bool) error {
	o := watch.Options{
		Keyspace: j.request.Keyspace, Prefix: j.request.Prefix, Txn: true, OwnKeys: true, From: from,
		NoBarrier: true, Memory: feedMemory, ClusterID: j.cluster.ID(),
	}
	files := j.cluster.Options().Files
	o.TLS.CA, o.TLS.Cert, o.TLS.Key = files.CA, files.Cert, files.Key
	var w *watch.Watcher
	err := request(ctx, func(ctx context.Context) (err error) {
		w, err = watch.Open(ctx, j.cluster.Addresses(), o)
		return err
	})
	if err != nil {
		return err
	}
	defer w.Close()
	for more := true; more && err == nil; {
		err = request(ctx, func(ctx context.Context) error {
			b, err := w.Next(ctx)
			more = err == nil && visit(b) && b.Resolved < until
			return err
		})
	}
	return err
}
