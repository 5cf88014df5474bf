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

// Superseded reports whether a later generation of the same cluster can be restored. A place may also have
// those of other clusters, which lack this one's rows.
func (g *Generation) Superseded(all []Generation) bool {
	return slices.ContainsFunc(all, func(o Generation) bool {
		return o.Cluster == g.Cluster && o.Timestamp > g.Timestamp && o.Restorable()
	})
}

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

// written returns the timestamp up to which the log was written. It is beyond Until after damage.
func (i *Interval) written() uint64 {
	if i.Changes == nil || i.Changes.damage == nil {
		return i.Until
	}
	return i.Changes.damage.until
}

// Choice is the generation for a restore.
type Choice struct {
	*Interval
	// Newest are the backups of the same cluster that may have the newest settings.
	Newest []*Manifest
	// Warning is set if the latest moment was wanted, and another log has later changes that cannot be restored.
	Warning string
}

// Choose returns the newest generation that has a moment, one without a gap if there is any. A generation
// that cannot be opened is an error: to pass over it could restore an older state than the user expects.
func Choose(ctx context.Context, place *storage.Place, all []Generation, m Moment, of Selection) (Choice, error) {
	var chosen Choice
	clusters := make(map[uint64]bool) // that have the moment
	past := make(map[uint64]int)      // generations that were opened, by cluster
	var furthest *Interval
	for _, g := range slices.Backward(all) {
		// A log ends soon after the next good generation, so older ones do not have the moment.
		if !g.Restorable() || m.In(g.Timestamp, Latest) < g.Timestamp || past[g.Cluster] == 2 {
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
		if furthest == nil || i.written() > furthest.written() {
			furthest = i
		}
	}
	if len(clusters) > 1 {
		return chosen, errors.Errorf("%s has this moment of the clusters %v: choose one with --from-cluster", place,
			slices.Sorted(maps.Keys(clusters)))
	}
	if chosen.Interval == nil {
		return chosen, errors.Errorf("no generation in %s has that moment: `shoal ctl backup --list` shows those that can be restored", place)
	}
	if m.Timestamp == Latest && furthest.written() > chosen.written() {
		chosen.Warning = fmt.Sprintf("the latest whole state is that of %s: %s has changes up to %s, but behind a gap or damage",
			moment(chosen.Until), furthest.Backup.place, moment(furthest.written()))
	}
	var err error
	chosen.Newest, err = openNewest(ctx, place, all, chosen.Backup.Cluster)
	return chosen, err
}

// Unfinished returns the generation whose interrupted restore has caused an error, if it has a moment. It
// returns the error itself if that was the restore of no generation.
func Unfinished(ctx context.Context, place *storage.Place, all []Generation, m Moment, cause *UnfinishedError,
) (*Interval, error) {
	for _, g := range slices.Backward(all) {
		sub := place.Sub(g.Name())
		found, err := Open(ctx, sub)
		if storage.Interrupted(err) {
			return nil, err
		}
		if err != nil || found.ID != cause.Backup {
			continue
		}
		i, err := OpenInterval(ctx, sub, g.Timestamp)
		if err != nil {
			return nil, err
		}
		if at := m.In(i.From, Latest); at < i.From || at > i.Until { // its end is not the latest moment any more
			return nil, errors.Errorf("an interrupted restore has loaded a part of generation %s, which has the moments from %s to %s: "+
				"continue it with --until %d, or delete its rows to restore another generation",
				g.Name(), moment(i.From), moment(i.Until), i.Until)
		}
		return i, nil
	}
	return nil, cause
}

// openNewest opens a cluster's newest generation, and its newest good one. The log of the latter saves the
// settings until another one is good.
func openNewest(ctx context.Context, place *storage.Place, all []Generation, cluster uint64,
) (newest []*Manifest, err error) {
	for _, g := range slices.Backward(all) {
		if g.Cluster != cluster || !g.Restorable() || len(newest) > 0 && !g.Checked {
			continue
		}
		m, err := Open(ctx, place.Sub(g.Name()))
		if err != nil {
			return nil, errors.Annotatef(err, "generation %s may have the newest grants, and cannot be opened; to restore "+
				"without them, add the name of a generation to the path", g.Name())
		}
		if newest = append(newest, m); g.Checked {
			break
		}
	}
	return newest, nil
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
	if m.Timestamp == Latest && i.written() < newer.written() {
		return false // its end is not the latest moment, and would hide a gap or damage in the newer log
	}
	return reach(i) > reach(newer)
}
