package backup

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/services/backup/storage"
)

// Catalog has the generations in a place. It reads as much of them as a choice needs (choice.go).
type Catalog struct {
	place *storage.Place
	// Generations are in the order of their timestamps.
	Generations []*Generation
}

// Clusters returns the IDs of the clusters that have a finished generation.
func (c *Catalog) Clusters() (ids []uint64) {
	for _, g := range c.Generations {
		if g.Finished() && !slices.Contains(ids, g.Cluster) {
			ids = append(ids, g.Cluster)
		}
	}
	return ids
}

// Of returns the part of the catalog that belongs to a cluster.
func (c *Catalog) Of(cluster uint64) *Catalog {
	return &Catalog{c.place, where(c.Generations, func(g *Generation) bool { return g.Cluster == cluster })}
}

// SinceEncryption splits the catalog of a place with keys. earlier are the plaintext generations from the
// time before the service got its key. The keys cannot authenticate them, so they are not read, but they are
// no damage either. A plaintext generation that is newer than the first encrypted one may be forged. It stays
// in since, where reading it fails.
func (c *Catalog) SinceEncryption() (since *Catalog, earlier []*Generation) {
	first := slices.IndexFunc(c.Generations, func(g *Generation) bool { return g.encrypted && g.Finished() })
	if first < 0 || !c.place.Encrypts() {
		return c, nil
	}
	earlier = where(c.Generations[:first], func(g *Generation) bool { return !g.encrypted && g.Finished() })
	rest := where(c.Generations, func(g *Generation) bool { return !slices.Contains(earlier, g) })
	return &Catalog{c.place, rest}, earlier
}

func where(all []*Generation, selects func(*Generation) bool) []*Generation {
	return slices.DeleteFunc(slices.Clone(all), func(g *Generation) bool { return !selects(g) })
}

// open opens the generations that may have a moment, and returns all that are open. The catalog is that of
// one cluster. A service keeps at most mostLogs logs, so those of older generations end before the moment.
func (c *Catalog) open(ctx context.Context, m Moment) ([]*Generation, error) {
	good := 0
	for _, g := range slices.Backward(c.Generations) {
		if good == mostLogs || m.In(g.Timestamp, Latest) < g.Timestamp {
			continue
		}
		if err := g.Open(ctx); err != nil {
			return nil, err
		}
		if g.good() {
			good++
		}
	}
	return where(c.Generations, (*Generation).opened), nil
}

// candidates returns the opened generations of the only cluster that has written a moment to the place.
func (c *Catalog) candidates(ctx context.Context, m Moment) (found []*Generation, err error) {
	var clusters []uint64
	var states []string
	for _, id := range c.Clusters() {
		all, err := c.Of(id).open(ctx, m)
		if err != nil {
			return nil, err
		}
		ts := m.timestampIn(all)
		if slices.ContainsFunc(all, func(g *Generation) bool { return g.Timestamp <= ts && ts <= g.written() }) {
			found, clusters = all, append(clusters, id)
			states = append(states, fmt.Sprintf("%d gives the state of %s", id, form.TimeOf(ts)))
		}
	}
	switch len(clusters) {
	case 0:
		return nil, errors.Errorf("no generation in %s has that moment: `shoal ctl backup --list` shows those that can be restored", c.place)
	case 1:
		return found, nil
	}
	return nil, errors.Errorf("%s has this moment of the clusters %v: choose one with --from-cluster (%s)",
		c.place, clusters, strings.Join(states, "; "))
}

// Preview is like Choose, but reads no rows, so it misses damage inside of files.
func (c *Catalog) Preview(ctx context.Context, r Request) (Choice, error) {
	all, err := c.candidates(ctx, r.Moment)
	if err != nil {
		return Choice{}, err
	}
	chosen := choose(all, r, nil)
	return chosen, chosen.refusal(all, r)
}

// Choose returns what restores a moment. If only an older state can be restored, the error names it. step is
// called before each long read.
func (c *Catalog) Choose(ctx context.Context, r Request, step func(what string)) (Choice, error) {
	all, err := c.candidates(ctx, r.Moment)
	if err != nil {
		return Choice{}, err
	}
	chosen, err := chooseVerified(ctx, all, r, nil, step)
	if err != nil {
		return chosen, err
	}
	return chosen, chosen.refusal(all, r)
}

// chooseVerified reads the chosen log, and the chosen backup if there is a reason. After damage it chooses
// again, so the cluster gets no row of a generation that has failed its check.
func chooseVerified(ctx context.Context, all []*Generation, r Request, only *Generation, step func(string),
) (Choice, error) {
	for verified := (Choice{}); ; {
		c := choose(all, r, only)
		if c.Base == nil || c == verified {
			return c, nil
		}
		if why := c.whyCheck(all, r, only); why != "" && c.Base != verified.Base {
			step("checking " + c.Base.place.String() + ", " + why)
			err := c.Base.Backup.Check(ctx, func(uint64, uint64) {})
			if storage.Interrupted(err) {
				return c, err
			}
			c.Base.Err = err
		}
		if log := c.Log.Changes; log != nil && c.Log != verified.Log {
			step("reading the changes of " + c.Log.place.String())
			if err := log.Verify(ctx, c.wanted); err != nil {
				return c, err
			}
			c.Log.Until = log.End
		}
		verified = c
	}
}

// whyCheck returns the reason to read the chosen backup before it is loaded, or "". The logs of generations
// overlap, so without the second reason the moment that Fallback names would select the damaged backup again.
func (c *Choice) whyCheck(all []*Generation, r Request, only *Generation) string {
	others := where(all, func(g *Generation) bool { return g != c.Base })
	switch {
	case !c.Base.Checked:
		return "which no service has found good"
	case r.Timestamp != Latest && choose(others, r, only).Until >= c.Until:
		return "because an older generation has this moment too"
	}
	return ""
}

// Fallback returns the advice for a choice whose backup has turned out to be among the damaged ones. It names
// a moment and not a path, because a generation's own settings lack later revocations.
func (c *Catalog) Fallback(chosen Choice, r Request, damaged ...*Generation) string {
	others := where(c.Of(chosen.Base.Cluster).Generations, func(g *Generation) bool {
		return g.Finished() && g.opened() && !slices.Contains(damaged, g)
	})
	r.Moment = Moment{Timestamp: chosen.Until}
	older := choose(others, r, nil)
	if older.Base == nil {
		return "`shoal ctl backup --list` shows whether an older generation is left"
	}
	return fmt.Sprintf("To restore the state of %s from generation %s into an empty target, give --until %d",
		form.TimeOf(older.Until), older.Base.Name(), older.Until)
}

// Continue is like Choose for a target that has rows of an interrupted restore: it keeps the full backup of
// that restore. It returns the cause itself if that backup is no generation.
func (c *Catalog) Continue(ctx context.Context, r Request, cause *UnfinishedError, step func(string)) (Choice, error) {
	for _, g := range slices.Backward(c.Generations) {
		if err := g.open(ctx); err != nil { // also if it has expired meanwhile
			return Choice{}, err
		}
		if !g.readable() || g.Backup.ID != cause.Backup {
			continue
		}
		all, err := c.Of(g.Cluster).open(ctx, Moment{Timestamp: g.Timestamp})
		if err != nil {
			return Choice{}, err
		}
		chosen, err := chooseVerified(ctx, all, r, g, step)
		if err != nil || chosen.Until == chosen.wanted && chosen.refusal(all, r) == nil {
			return chosen, err
		}
		end := max(chosen.Until, g.wholeUntil(Latest, r.Selection))
		return chosen, errors.Errorf("an interrupted restore has loaded a part of generation %s, which has the moments from %s to %s: "+
			"continue it with --until %d, or delete its rows to restore another generation",
			g.Name(), form.TimeOf(g.From), form.TimeOf(end), end)
	}
	return Choice{}, cause
}

// PassedOver describes each generation that is newer than the chosen backup, and not newer than the moment.
func (c *Catalog) PassedOver(chosen Choice, r Request) (lines []string) {
	for _, g := range c.Of(chosen.Base.Cluster).Generations {
		if g.Timestamp > chosen.Base.Timestamp && (r.Timestamp == Latest || g.Timestamp <= chosen.Until) {
			lines = append(lines, fmt.Sprintf("the newer generation %s is passed over: %s", g.Name(),
				g.obstacle(chosen.Until, r.Selection)))
		}
	}
	return lines
}

// Settings returns the newest settings of a cluster. A service saves them in its newest good generation, and
// each later backup has a copy too. They count even if the rows beside them are damaged.
func (c *Catalog) Settings(ctx context.Context, cluster uint64) (*Settings, error) {
	var newest []*Manifest
	for _, g := range slices.Backward(where(c.Of(cluster).Generations, (*Generation).Finished)) {
		listing, err := g.place.List(ctx)
		if err == nil {
			err = g.Open(ctx)
		}
		if err != nil {
			return nil, err
		}
		newest = append(newest, &Manifest{Format: format, Cluster: cluster, place: g.place, listing: listing})
		if g.good() {
			break
		}
	}
	return NewestSettings(ctx, newest...)
}
