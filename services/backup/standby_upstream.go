package backup

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/services/backup/storage"
)

const (
	// reopenEvery is how long the manifests and the lists of chunks are kept.
	reopenEvery = 5 * time.Minute
	// handOverWithin is the time after a full backup in which the previous log passes it, unless that log has
	// ended. An idle log advances only every idleChunkEvery.
	handOverWithin = 3 * idleChunkEvery
)

// upstream is the place from which a standby gets the backups of its source.
type upstream struct {
	place *storage.Place
	// cluster is the ID of the source, or 0 for all clusters.
	cluster uint64
	*Catalog
	// listed is the time of the catalog, and opened that of its oldest opened generation.
	listed, opened time.Time
}

// list reads the catalog again. A single backup counts as one generation.
func (u *upstream) list(ctx context.Context) error {
	fresh, err := OpenCatalog(ctx, u.place, u.cluster)
	if err == nil && len(fresh.Generations) == 0 {
		fresh.Generations, err = u.singleBackup(ctx)
	}
	if err != nil {
		return err
	}
	if u.listed = time.Now(); time.Since(u.opened) > reopenEvery {
		u.Catalog, u.opened = fresh, u.listed
		return nil
	}
	for _, g := range fresh.Generations {
		for _, old := range u.Generations {
			if old.Name() == g.Name() && old.readable() && g.Complete {
				g.Interval = old.Interval
			}
		}
	}
	u.Catalog = fresh
	return nil
}

// forget makes the next call of list open all generations again.
func (u *upstream) forget() { u.listed, u.opened = time.Time{}, time.Time{} }

func (u *upstream) singleBackup(ctx context.Context) ([]*Generation, error) {
	listing, err := u.place.List(ctx)
	if _, found := find(listing, ManifestName); !found {
		return nil, err
	}
	chain, err := OpenChain(ctx, u.place)
	if err != nil || u.cluster != 0 && chain[0].Cluster != u.cluster {
		return nil, err
	}
	m := chain[0]
	return []*Generation{{Cluster: m.Cluster, Timestamp: m.Moment(), Complete: true, Checked: true, place: u.place}}, nil
}

// newestGood returns the newest good generation that a function selects, or nil. unreadable is the error of
// the newest one that it has passed over.
func (u *upstream) newestGood(ctx context.Context, selects func(*Generation) bool,
) (_ *Generation, unreadable, _ error) {
	for _, g := range slices.Backward(u.Generations) {
		if !g.Checked || !selects(g) {
			continue
		}
		if err := g.open(ctx); err != nil {
			return nil, nil, err
		}
		if g.good() {
			return g, unreadable, nil
		}
		if unreadable == nil {
			unreadable = g.Err
		}
	}
	return nil, unreadable, nil
}

// round is a step of a standby, to the source's state at the timestamp until.
type round struct {
	// from is nil if there is no step. If full is set, the round compares all keys with its full backup.
	// Otherwise it replays its log.
	from  *Generation
	full  bool
	until uint64
	// obstacle explains why there is no step. It is empty if the standby has all that the source has written.
	obstacle string
}

// next returns the next round. last is set for a promotion, which takes all that is there now, and waits for
// nothing.
func (u *upstream) next(ctx context.Context, p *api.Progress, last bool) (r round, err error) {
	if r, err = u.nextOfLogs(ctx, p, last); err != nil || r.from != nil {
		return r, err
	}
	g, _, err := u.newestGood(ctx, func(g *Generation) bool { return g.Timestamp > p.Applied })
	if g != nil && (last || r.obstacle != "" || time.Since(g.Backup.Ended) > handOverWithin) {
		return round{from: g, full: true, until: g.Timestamp}, nil
	}
	return r, err
}

// nextOfLogs looks at the logs that begin at or before the standby's state, the newest first. Logs overlap,
// so the standby passes from one to the next without a full backup.
//
// A log that ends before the target of an unfinished round is of no use. A shorter round would leave some of
// that round's keys behind, and would erase the only evidence that the source has had later commits.
func (u *upstream) nextOfLogs(ctx context.Context, p *api.Progress, last bool) (r round, _ error) {
	logs := where(u.Generations, func(g *Generation) bool { return g.Timestamp <= p.Applied && (g.Checked || g.logged) })
	continues := false
	for _, g := range slices.Backward(logs[max(0, len(logs)-mostLogs):]) {
		until, err := nextOfLog(ctx, g, p, last)
		if err != nil {
			return r, err
		}
		if until > max(r.until, p.Applied) && until >= p.Target {
			r.from, r.until = g, until
		}
		why := g.whyLogStops()
		if r.obstacle == "" {
			r.obstacle = why
		}
		if continues = continues || why == "" && g.Until >= p.Target; continues && !last {
			break
		}
	}
	switch {
	case continues || r.from != nil:
		r.obstacle = ""
	case r.obstacle == "" && p.Unfinished():
		r.obstacle = fmt.Sprintf("%s lacks changes up to %s that the standby has already read: it has lost its last files, "+
			"or is an outdated copy", u.place, form.TimeOf(p.Target))
	case r.obstacle == "":
		r.obstacle = fmt.Sprintf("%s has no log with the changes after %s", u.place, form.TimeOf(p.Applied))
	}
	return r, nil
}

// nextOfLog returns the end of a round that replays the log of a generation, or 0.
func nextOfLog(ctx context.Context, g *Generation, p *api.Progress, last bool) (until uint64, err error) {
	if g.readable() && g.Changes != nil && !last {
		err = g.Changes.extend(ctx)
	} else {
		err = g.open(ctx)
	}
	if err != nil || !g.readable() || g.Changes == nil {
		return 0, err
	}
	g.Changes.skipUpTo(p.Applied, p.Replayed)
	until, err = g.Changes.nextRound(ctx, p.Target)
	g.Until = g.Changes.End
	return until, err
}

// whyLogStops returns the reason why the log of an opened generation cannot be replayed to its end, or "".
func (g *Generation) whyLogStops() string {
	switch {
	case !g.readable():
		return fmt.Sprintf("%s cannot be read: %v", g.place, g.Err)
	case g.Changes == nil:
		return fmt.Sprintf("%s has only raw keys", g.place)
	case g.Gap(g.Until, Selection{}) != nil:
		return DescribeGap(g.Gap(g.Until, Selection{}))
	case g.Changes.damage != nil:
		return g.Changes.damage.what
	}
	return ""
}

// replayed returns api.Progress.Replayed for a standby that has reached a timestamp.
func (u *upstream) replayed(applied uint64) map[string]uint64 {
	counts := make(map[string]uint64)
	for _, g := range u.Generations {
		if g.readable() && g.Changes != nil {
			g.Changes.skipUpTo(applied, nil)
			g.Changes.countReplayed(counts)
		}
	}
	return counts
}
