package backup

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// mark is what a cluster remembers of a restore that has not ended. It is the name of a barrier:
//
//	shoal-restore-BACKUP[-from-HASH-to-HEX][-until-TIMESTAMP][.KEYSPACE]
type mark struct {
	backup string
	// keyspace gets the rows. If it is empty, all keys may get some.
	keyspace string
	// from is set for the restore of a prefix, and identifies it. to is the hexadecimal beginning of its target.
	from, to string
	// until is set once the log is being replayed up to this timestamp. Unless from is set, the backup is
	// loaded.
	until uint64
	// at is the barrier's timestamp, if the mark was read from a cluster. For a replay, the cluster had exactly
	// the rows of the backups at that time.
	at uint64
}

func (m mark) String() string {
	name := api.RestoreBarrier + m.backup
	if m.from != "" {
		name += "-from-" + m.from + "-to-" + m.to
	}
	if m.replays() {
		name += fmt.Sprint("-until-", m.until)
	}
	if m.keyspace != "" {
		name += "." + m.keyspace
	}
	return name
}

var markName = regexp.MustCompile(`^` + api.RestoreBarrier + `([^.]*?)(?:-from-(\w+)-to-(\w*))?(?:-until-([1-9]\d{0,18}))?(?:\.(.+))?$`)

func parseMark(barrier string) (mark, bool) {
	parts := markName.FindStringSubmatch(barrier)
	if parts == nil {
		return mark{}, false
	}
	until, _ := strconv.ParseUint(parts[4], 10, 64) // 0 if there is none
	return mark{backup: parts[1], from: parts[2], to: parts[3], until: until, keyspace: parts[5]}, true
}

func (m mark) replays() bool { return m.until > 0 }

// same reports whether two marks are those of one restore, perhaps at different steps.
func (m mark) same(o mark) bool {
	m.until, m.at = o.until, o.at
	return m == o
}

// overlaps reports whether two restores may write the same keys.
func (m mark) overlaps(o mark) bool {
	whole := func(m mark) bool { return m.keyspace == "" && m.from == "" }
	return whole(m) || whole(o) ||
		m.keyspace == o.keyspace && (strings.HasPrefix(m.to, o.to) || strings.HasPrefix(o.to, m.to))
}

// marks returns the marks of a cluster that a function selects.
func (c *Cluster) marks(ctx context.Context, selects func(mark) bool) (found []mark, err error) {
	points, err := c.pd.SafePoints(ctx)
	for _, b := range points.Barriers {
		if m, ok := parseMark(b.ServiceID); ok && b.ExpiredAt > c.pd.Now().Unix() && selects(m) {
			m.at = b.SafePoint
			found = append(found, m)
		}
	}
	return found, err
}

// continued returns the marks of the earlier runs of a restore. A replay from the beginning overwrites all
// that they have replayed, but only if it goes at least as far.
func (c *Cluster) continued(ctx context.Context, own mark, until uint64) ([]mark, error) {
	found, err := c.marks(ctx, own.same)
	for _, m := range found {
		if m.until > until {
			return nil, errors.Errorf("an interrupted restore of this backup has replayed changes up to %s: continue it with --until %d, "+
				"or delete its rows and run `shoal ctl gc drop-barrier %s`", form.TimeOf(m.until), m.until, m)
		}
	}
	return found, err
}

// UnfinishedError means that the target is not empty, and that the restore of another backup into it was
// interrupted. That happens if a schedule has made a newer generation since the first run.
type UnfinishedError struct {
	error
	// Backup is the ID of the other backup.
	Backup string
}

// blame returns the error for a target that is not empty, as an *UnfinishedError if possible.
func (c *Cluster) blame(ctx context.Context, own mark, notEmpty error) error {
	others, _ := c.marks(ctx, func(m mark) bool { // notEmpty is true without them
		return m.backup != own.backup && m.keyspace == own.keyspace && m.to == own.to && (m.from == "") == (own.from == "")
	})
	if len(others) == 0 {
		return notEmpty
	}
	return &UnfinishedError{errors.Annotate(notEmpty, "the restore of another backup was interrupted"), others[0].backup}
}

// endOverlapping removes the marks of other restores into the same keys. They ended before their first row,
// or their rows were deleted. They must not continue and overwrite this one.
func (c *Cluster) endOverlapping(ctx context.Context, own mark) error {
	return c.endMarks(ctx, func(m mark) bool { return !own.same(m) && own.overlaps(m) })
}

// finish removes the marks of a restore, so that no further run overwrites what clients write from now on.
func (c *Cluster) finish(ctx context.Context, own mark) error {
	defer c.resumeLeases(ctx)
	return errors.Annotate(c.endMarks(ctx, own.same),
		"all is loaded, but the cluster still remembers the restore: run the command again")
}

// endMarks removes marks, last the one that has replayed most: after a kill it must still be there.
func (c *Cluster) endMarks(ctx context.Context, selects func(mark) bool) error {
	found, err := c.marks(ctx, selects)
	if err != nil {
		return err
	}
	slices.SortFunc(found, func(a, b mark) int { return cmp.Compare(a.until, b.until) })
	for _, m := range found {
		if err := c.endHold(ctx, m.String()); err != nil {
			return err
		}
	}
	return nil
}

// record lets the services of the backup's cluster follow this cluster. It comes after finish, because they
// write at once, and a second run of the restore would overwrite their rows. The default keyspace has no
// record of its own. since is a timestamp from after the last restored row.
func (r *restoring) record(ctx context.Context, since uint64) error {
	last := r.chain[len(r.chain)-1]
	if last.Cluster == r.id || r.Keyspace == keyspace.DefaultName {
		return nil
	}
	origin := api.Origin{Cluster: last.Cluster, AsOf: last.Moment(), Since: since}
	done := api.Restored{Keyspace: r.Keyspace, Origin: origin}
	if r.Changes != nil {
		done.AsOf = r.Until
	}
	err := insist(ctx, func() error { return r.pd.RecordRestore(ctx, done) })
	return errors.Annotate(err, "all is restored, but the cluster has not recorded it: restart the services of the former cluster")
}
