package backup

import (
	"cmp"
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/services/backup/storage"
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

// oldestNeeded returns the timestamp of the oldest generation that must remain. The catalog is that of one
// cluster.
//
// The window ends at the newest good generation, and not at the present time: when backups stop, nothing
// expires. Whatever a restore chooses for a moment of the window remains. Only generations that can still be
// opened count, so a damaged generation never replaces an older one.
func (c *Catalog) oldestNeeded(ctx context.Context, retain time.Duration) (uint64, error) {
	all, err := c.open(ctx, Moment{Timestamp: Latest})
	good := where(all, (*Generation).good)
	if len(good) < leastGood {
		return 0, err
	}
	newest, keep := good[len(good)-1].Timestamp, good[len(good)-leastGood].Timestamp
	begin := newest - min(newest, timestamp.Span(retain))
	if all, err = c.open(ctx, Moment{Timestamp: begin}); err != nil {
		return 0, err
	}
	good = where(all, (*Generation).good)
	moments := []uint64{begin}
	for _, g := range good { // the choice returns to an older generation only where a log ends
		moments = append(moments, max(begin, g.wholeUntil(Latest, Selection{})+1))
	}
	for _, ts := range moments {
		chosen := choose(good, Request{Moment: Moment{Timestamp: ts}}, nil)
		if chosen.Log == nil {
			return 0, nil
		}
		keep = min(keep, chosen.Log.Timestamp)
	}
	return keep, nil
}

// expiring returns the generations that expire when a new one has become good.
func (c *Catalog) expiring(ctx context.Context, retain time.Duration) (old []*Generation, err error) {
	keep, err := c.oldestNeeded(ctx, retain)
	if err != nil {
		return nil, err
	}
	complete := 0
	for _, g := range c.Generations {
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
	return old, nil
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
