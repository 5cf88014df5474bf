package request

import (
	"context"
	stderrors "errors"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

// A goroutine, a snapshot and a time slice of its own would cost a scan of ten rows as much as its rows. So
// the short scans of a message form task sets too. They do not join the task sets of gets, which run on the
// goroutine that receives the client's messages: the number of rows does not limit the work of a scan, which
// may cross any number of deleted keys. A task set of scans gets time slices like one long read (TimeSlices).
// A scan that reaches a checkpoint leaves the task set and starts again alone, so that the others do not wait
// for it.

const (
	// FewRows is the limit of rows up to which a scan shares a task set. It is less than DeadlineStride, so such
	// a scan reaches a checkpoint only among deleted keys.
	FewRows = 64
	// maxSetRows limits the rows that the scans of a task set request, because no checkpoint separates them.
	maxSetRows = 2 * DeadlineStride
)

// addScan adds a short scan to a task set of such scans, or begins one.
func (sets *TaskSets) addScan(t *Task) {
	for _, set := range sets.All {
		if set.sharesScan(t) {
			set.Tasks, set.rows = append(set.Tasks, t), set.rows+t.needs.Rows
			return
		}
	}
	set := Alone(t)
	set.rows = t.needs.Rows
	sets.All = append(sets.All, set)
}

// ShortScans reports whether the task set began as one of short scans.
func (set *TaskSet) ShortScans() bool { return set.rows > 0 }

// sharesScan reports whether a short scan can join the task set. Each keyspace has its own time slices.
func (set *TaskSet) sharesScan(t *Task) bool {
	return set.ShortScans() && set.rows+t.needs.Rows <= maxSetRows && set.MaxDuration == t.MaxDuration &&
		sameTarget(set.Target, t.Target) && set.Tasks[0].space() == t.space()
}

// sharedScans returns the number of the first runs of short scans that fit into one time slice together.
func sharedScans(runs []*Run) (n int) {
	first, rows := runs[0], runs[0].rows
	for n = 1; n < len(runs); n++ {
		r := runs[n]
		if rows += r.rows; rows > maxSetRows || r.MaxDuration != first.MaxDuration ||
			r.Tasks[0].space() != first.Tasks[0].space() {
			break
		}
	}
	return n
}

// space returns the keyspace of the task's first key.
func (t *Task) space() keyspace.Space { return keyspace.SpaceOf(t.needs.First(), t.Client.Mode != 0) }

// executeShort is Task.Execute for a scan that shares its task set.
func (t *Task) executeShort(ctx context.Context, snap storage.Snapshot, err error, now time.Time) {
	t.Execute(withoutCheckpoints{ctx}, snap, err, now)
	if stderrors.Is(t.read.err, errLongScan) {
		t.Result, t.read.err = Result{Next: t.command}, nil
	}
}

var errLongScan = errors.NewNoStackError("the scan is too long for its task set")

// withoutCheckpoints is a context that ends a command at its first checkpoint.
type withoutCheckpoints struct{ context.Context }

// Checkpoint implements the function Checkpoint.
func (withoutCheckpoints) Checkpoint() error { return errLongScan }
