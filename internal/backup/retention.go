package backup

import (
	"cmp"
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/shoal-kv/shoal/internal/backup/storage"
)

const (
	// leastGood is the number of good generations that always remain.
	leastGood = 2
	// mostExpiring is the number of complete generations that expire for each new one. If the scheduler's clock
	// jumps ahead by a year, all generations seem old.
	mostExpiring = 2
	// linger is the time between the mark and the deletion, in which a running restore can end.
	linger = 24 * time.Hour
)

// timestamps returns the difference between two timestamps that are issued this far apart.
func timestamps(d time.Duration) uint64 { return uint64(max(d.Milliseconds(), 0)) << 18 }

// expiring returns the generations that expire when a new one has become good. all are those of one cluster,
// the oldest first.
//
// The window ends at the newest good generation, and not at the present time: when backups stop, nothing
// expires. The last good generation at or before its beginning remains, because its log has the first moments
// of the window.
func expiring(all []Generation, retain time.Duration) (old []Generation) {
	good := slices.DeleteFunc(slices.Clone(all), func(g Generation) bool { return !g.good() })
	if len(good) < leastGood {
		return nil
	}
	newest, keep := good[len(good)-1].Timestamp, uint64(0)
	for _, g := range good {
		if newest-g.Timestamp >= timestamps(retain) {
			keep = min(g.Timestamp, good[len(good)-leastGood].Timestamp)
		}
	}
	complete := 0
	for _, g := range all {
		if g.Timestamp >= keep || !g.Expired.IsZero() {
			continue
		}
		if g.Complete {
			complete++
		}
		if !g.Complete || complete <= mostExpiring {
			old = append(old, g)
		}
	}
	return old
}

// deletedAtOnce is the number of objects that are deleted at a time.
const deletedAtOnce = 16

// deleteGeneration deletes the manifest first, so that no restore uses the rest, and the mark last, so that a
// later run continues after a kill.
func deleteGeneration(ctx context.Context, place *storage.Place) error {
	objects, err := place.Walk(ctx)
	if err != nil {
		return err
	}
	var steps [3][]storage.Object
	for _, o := range objects {
		step := 1
		switch o.Name {
		case ManifestName:
			step = 0
		case expiredMark:
			step = 2
		}
		steps[step] = append(steps[step], o)
	}
	for _, step := range steps {
		group, deleting := errgroup.WithContext(ctx)
		group.SetLimit(deletedAtOnce)
		for i := 0; i < len(step) && deleting.Err() == nil; i++ {
			group.Go(func() error { return place.Delete(deleting, step[i]) })
		}
		if err := cmp.Or(group.Wait(), ctx.Err()); err != nil {
			return err
		}
	}
	return place.Prune()
}
