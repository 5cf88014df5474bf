package backup

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/services/backup/storage"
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

// Generation is a directory of a schedule.
type Generation struct {
	// The names of the objects show these fields, so they need no key. logged is set if there is a log.
	Cluster, Timestamp        uint64
	Complete, Checked, logged bool
	// encrypted is set if any object is.
	encrypted bool
	// Expired is the server's time when the generation expired, or zero.
	Expired time.Time
	place   *storage.Place

	// Open sets Interval, or Err if the generation cannot be restored. lastChunk is then the end of its log.
	*Interval
	Err       error
	lastChunk uint64
}

// Name returns the name of the generation's directory.
func (g *Generation) Name() string { return fmt.Sprintf("%d-%d", g.Cluster, g.Timestamp) }

// Finished reports whether the generation was once complete, and has not expired. Its mark or its log proves
// that after the manifest is lost.
func (g *Generation) Finished() bool {
	return (g.Complete || g.Checked || g.logged) && g.Expired.IsZero()
}

func (g *Generation) opened() bool   { return g.Interval != nil || g.Err != nil }
func (g *Generation) readable() bool { return g.Interval != nil && g.Err == nil }
func (g *Generation) good() bool     { return g.readable() && g.Checked }

// written returns the timestamp up to which an opened generation had the data, even if it is damaged now.
func (g *Generation) written() uint64 {
	if g.Interval == nil || g.Changes == nil {
		return max(g.Timestamp, g.lastChunk)
	}
	return g.Changes.written()
}

// Open reads the manifest of a finished generation, and lists its log. Its error is only that of a request.
func (g *Generation) Open(ctx context.Context) error {
	if !g.Finished() {
		return nil
	}
	return g.open(ctx)
}

func (g *Generation) open(ctx context.Context) error {
	if g.opened() || !g.Complete && !g.Finished() {
		return nil
	}
	damage := errors.Errorf("the file %s is missing", g.place.Path(ManifestName))
	if g.Complete {
		g.Interval, damage = OpenInterval(ctx, g.place, g.Timestamp)
	}
	if damage == nil || storage.Interrupted(damage) {
		return damage
	}
	chunks, err := g.place.Sub(changesDir).Walk(ctx)
	for _, o := range chunks {
		if name, ok := parseChunkName(o.Name); ok {
			g.lastChunk = max(g.lastChunk, name.resolved)
		}
	}
	g.Err = damage
	return err
}

// OpenCatalog lists the generations of a cluster in a place. With cluster 0 it lists those of all clusters.
func OpenCatalog(ctx context.Context, place *storage.Place, cluster uint64) (*Catalog, error) {
	var all []*Generation
	listing, err := place.List(ctx)
	if err != nil {
		return nil, err
	}
	for _, o := range listing {
		g := new(Generation)
		_, err := fmt.Sscanf(o.Name, "%d-%d/", &g.Cluster, &g.Timestamp)
		if err != nil || g.Name()+"/" != o.Name || g.Timestamp < leastTimestamp || cluster != 0 && g.Cluster != cluster {
			continue
		}
		g.place = place.Sub(g.Name())
		objects, err := g.place.List(ctx)
		if err != nil {
			return nil, err
		}
		_, g.Complete = find(objects, ManifestName)
		_, g.Checked = find(objects, checkedMark)
		_, g.logged = find(objects, changesDir+"/")
		g.encrypted = slices.ContainsFunc(objects, func(o storage.Object) bool { return o.Encrypted })
		if mark, found := find(objects, expiredMark); found {
			g.Expired = mark.Modified
		}
		all = append(all, g)
	}
	slices.SortFunc(all, func(a, b *Generation) int { return cmp.Compare(a.Timestamp, b.Timestamp) })
	return &Catalog{place, all}, nil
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
		at := cmp.Or(rawAt, m.Moment())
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

// wholeUntil returns the last moment up to a timestamp before which the selected keys have no gap.
func (i *Interval) wholeUntil(ts uint64, of Selection) uint64 {
	ts = min(ts, i.Until)
	if g := i.Gap(ts, of); g != nil {
		return max(g.After, i.From)
	}
	return ts
}
