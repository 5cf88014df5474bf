package backup

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pingcap/errors"
	"github.com/tikv/client-go/v2/oracle"

	"github.com/shoal-kv/shoal/internal/backup/storage"
	"github.com/shoal-kv/shoal/watch"
)

// A schedule keeps each full backup with its log in a directory CLUSTER-TIMESTAMP, a generation. No
// generation needs another, so each can be deleted alone. Two marks record its state.
const (
	// checkedMark is written when the whole backup was read back. Then the generation is good.
	checkedMark = "checked"
	// expiredMark is written a day before the generation is deleted.
	expiredMark = "expired"
)

// Generation is the state of a generation, as the names of its objects show it. So it needs no key.
type Generation struct {
	Cluster, Timestamp uint64
	Complete, Checked  bool
	// Expired is the server's time when the generation expired, or zero.
	Expired time.Time
}

// Name returns the name of the generation's directory.
func (g *Generation) Name() string { return fmt.Sprintf("%d-%d", g.Cluster, g.Timestamp) }

// Restorable reports whether the generation is complete, and is not about to be deleted.
func (g *Generation) Restorable() bool { return g.Complete && g.Expired.IsZero() }

func (g *Generation) good() bool { return g.Restorable() && g.Checked }

// Generations returns the generations of a cluster in a place, the oldest first. With cluster 0 it returns
// those of all clusters.
func Generations(ctx context.Context, place *storage.Place, cluster uint64) (all []Generation, err error) {
	listing, err := place.List(ctx)
	if err != nil {
		return nil, err
	}
	for _, o := range listing {
		var g Generation
		_, err := fmt.Sscanf(o.Name, "%d-%d/", &g.Cluster, &g.Timestamp)
		if err != nil || g.Name()+"/" != o.Name || g.Timestamp < leastTimestamp || cluster != 0 && g.Cluster != cluster {
			continue
		}
		objects, err := place.Sub(g.Name()).List(ctx)
		if err != nil {
			return nil, err
		}
		_, g.Complete = find(objects, ManifestName)
		_, g.Checked = find(objects, checkedMark)
		if mark, found := find(objects, expiredMark); found {
			g.Expired = mark.Modified
		}
		all = append(all, g)
	}
	slices.SortFunc(all, func(a, b Generation) int { return cmp.Compare(a.Timestamp, b.Timestamp) })
	return all, nil
}

// leastTimestamp is below every real one. It distinguishes a generation from a directory such as 2026-10.
const leastTimestamp = 1 << 50

// Interval is a backup with the moments that it can restore.
type Interval struct {
	Backup *Manifest
	// Changes is nil for raw keys.
	Changes     *Changes
	From, Until uint64
}

// OpenInterval opens a backup and lists its log. A backup of raw keys counts as one of the timestamp rawAt.
func OpenInterval(ctx context.Context, place *storage.Place, rawAt uint64) (*Interval, error) {
	m, err := Open(ctx, place)
	if err != nil {
		return nil, err
	}
	if !m.Data.HasTransactions() {
		at := cmp.Or(rawAt, oracle.GoTimeToTS(m.Began))
		return &Interval{Backup: m, From: at, Until: at}, nil
	}
	c, err := OpenChanges(ctx, m)
	if err != nil {
		return nil, err
	}
	return &Interval{Backup: m, Changes: c, From: m.Timestamp, Until: c.End}, nil
}

// Gap returns the earliest gap of the selected keys before a timestamp, or nil.
func (i *Interval) Gap(until uint64, of Selection) *watch.Gap {
	if i.Changes == nil {
		return nil
	}
	return i.Changes.Gap(until, of)
}

// Choice is the generation for a restore.
type Choice struct {
	*Interval
	// Newest is the newest backup of the same cluster. It has the newest settings.
	Newest *Manifest
}

// Choose returns the newest generation that has a moment, one without a gap if there is any. A generation
// that cannot be opened is an error: to pass over it could restore an older state than the user expects.
func Choose(ctx context.Context, place *storage.Place, all []Generation, m Moment, of Selection) (Choice, error) {
	var chosen Choice
	clusters := make(map[uint64]bool) // that have the moment
	newest := make(map[uint64]*Generation)
	past := make(map[uint64]int) // generations that were opened, by cluster
	for _, g := range slices.Backward(all) {
		if !g.Restorable() {
			continue
		}
		if newest[g.Cluster] == nil {
			newest[g.Cluster] = &g
		}
		// A log ends soon after the next good generation, so older ones do not have the moment.
		if m.In(g.Timestamp, Latest) < g.Timestamp || past[g.Cluster] == 2 {
			continue
		}
		if g.Checked {
			past[g.Cluster]++
		}
		i, err := OpenInterval(ctx, place.Sub(g.Name()), g.Timestamp)
		if err != nil && (!clusters[g.Cluster] || storage.Interrupted(err)) {
			return chosen, errors.Annotatef(err, "generation %s cannot be opened; to restore another one, add its name to the path", g.Name())
		}
		if err != nil || m.In(i.From, i.Until) > i.Until && (i.Changes == nil || i.Changes.Damage() == nil) {
			continue
		}
		if clusters[g.Cluster] = true; chosen.Interval == nil || i.better(chosen.Interval, m, of) {
			chosen.Interval = i
		}
	}
	if len(clusters) > 1 {
		return chosen, errors.Errorf("%s has this moment of the clusters %v: choose one with --from-cluster", place,
			slices.Sorted(maps.Keys(clusters)))
	}
	if chosen.Interval == nil {
		return chosen, errors.Errorf("no generation in %s has that moment: `shoal ctl backup --list` shows those that can be restored", place)
	}
	last := newest[chosen.Backup.Cluster]
	if chosen.Newest = chosen.Backup; last == nil || last.Timestamp == chosen.From {
		return chosen, nil
	}
	var err error
	chosen.Newest, err = Open(ctx, place.Sub(last.Name()))
	return chosen, errors.Annotatef(err, "generation %s has the newest grants, and cannot be opened; to restore without them, "+
		"add the name of a generation to the path", last.Name())
}

// better reports whether an older generation restores a moment better than a newer one: it reaches further,
// or as far without a gap.
func (i *Interval) better(newer *Interval, m Moment, of Selection) bool {
	reach := func(i *Interval) uint64 {
		until := min(m.In(i.From, i.Until), i.Until)
		if g := i.Gap(until, of); g != nil {
			return g.After
		}
		return until
	}
	if m.Timestamp == Latest && reach(i) < i.Until && reach(newer) == newer.Until {
		return false // it would be refused
	}
	return reach(i) > reach(newer)
}
