package request

import (
	"cmp"
	"context"
	stderrors "errors"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

// A goroutine, a snapshot and a time slice of its own would cost a scan of ten rows as much as its rows. So
// the short scans of a message form groups too. They do not join the groups of gets, which run on the
// goroutine that receives the client's messages: the number of rows does not limit the work of a scan, which
// may cross any number of deleted keys. A group of scans gets time slices like one long read (Turns). A scan
// that reaches a checkpoint leaves the group and starts again alone, so that the others do not wait for it.

const (
	// FewRows is the limit of rows up to which a scan shares a group. It is less than DeadlineStride, so such a
	// scan reaches a checkpoint only among deleted keys.
	FewRows = 64
	// maxGroupRows limits the rows that the scans of a group request, because no checkpoint separates them.
	maxGroupRows = 2 * DeadlineStride
)

// addScan adds a short scan to a group of such scans, or begins one.
func (gs *Groups) addScan(t *Task) {
	for _, g := range gs.All {
		if g.sharesScan(t) {
			g.Tasks, g.rows = append(g.Tasks, t), g.rows+t.needs.Rows
			return
		}
	}
	g := Alone(t)
	g.rows = t.needs.Rows
	gs.All = append(gs.All, g)
}

// ShortScans reports whether the group began as one of short scans.
func (g *Group) ShortScans() bool { return g.rows > 0 }

// sharesScan reports whether a short scan can join the group. Each keyspace has its own time slices.
func (g *Group) sharesScan(t *Task) bool {
	return g.ShortScans() && g.rows+t.needs.Rows <= maxGroupRows && g.MaxDuration == t.MaxDuration &&
		sameTarget(g.Target, t.Target) && g.Tasks[0].space() == t.space()
}

// SharedScans counts groups of short scans, usually of different regions, that run in one time slice. Its
// zero value has none.
type SharedScans struct {
	first *Group
	rows  uint32
}

// Fits reports whether a group that has not begun can join the others. The first one always can.
func (s *SharedScans) Fits(g *Group) bool {
	return s.first == nil || s.rows+g.rows <= maxGroupRows && g.MaxDuration == s.first.MaxDuration &&
		g.Tasks[0].space() == s.first.Tasks[0].space()
}

// Add adds a group that fits.
func (s *SharedScans) Add(g *Group) {
	s.first = cmp.Or(s.first, g)
	s.rows += g.rows
}

// StillShort reports whether the next step Read of a group of short scans is still short. It is not if the
// executor has given the first task other work that takes long, such as the search for all locks of its
// region.
func (g *Group) StillShort() bool { return !g.Tasks[0].takesLong() }

// ExecuteShort is Execute for a group of SharedScans, and returns the size of its answers. Even a single scan
// ends at its first checkpoint, because other groups wait. The snapshot stays open.
func (g *Group) ExecuteShort(ctx context.Context, snap storage.Snapshot, now time.Time) (size int) {
	return g.executeShared(ctx, snap, nil, now)
}

// space returns the keyspace of the task's first key.
func (t *Task) space() keyspace.Space { return readerOf(t, t.needs.First()).space }

// executeShort is Task.Execute for a scan that shares its group.
func (t *Task) executeShort(ctx context.Context, snap storage.Snapshot, err error, now time.Time) {
	t.Execute(withoutCheckpoints{ctx}, snap, err, now)
	if stderrors.Is(t.read.err, errLongScan) {
		t.Result, t.read.err = Result{Next: t.command}, nil
	}
}

var errLongScan = errors.NewNoStackError("the scan is too long for its group")

// withoutCheckpoints is a context that ends a command at its first checkpoint.
type withoutCheckpoints struct{ context.Context }

// Checkpoint implements the function Checkpoint.
func (withoutCheckpoints) Checkpoint() error { return errLongScan }
