package backup

import (
	"bytes"
	"context"
	"slices"

	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/watch"
)

// Stores delete a keyspace as a range, which their feeds report as a gap. The headers of chunks record the
// deletion itself, and a restore of a later moment omits the keyspace, so that gap hides nothing.
//
// The gap still counts for earlier moments. Consider a log that was stopped for an hour, in which the
// keyspace was written and then deleted: the log lacks these writes.

// deletion records that some keyspaces were deleted at or before a timestamp.
type deletion struct {
	ids registration.KeyspaceIDs
	by  uint64
}

type deletions []deletion

// at returns the keyspaces that are known to be deleted at a timestamp.
func (all deletions) at(ts uint64) (ids registration.KeyspaceIDs) {
	for _, d := range all {
		if d.by <= ts {
			ids = ids.With(d.ids...)
		}
	}
	return ids
}

// learn adds what the header of a chunk shows.
func (all *deletions) learn(h *chunkHeader) {
	add := func(by uint64, ids ...registration.IDRun) {
		if known := all.at(by); !slices.Equal(known, known.With(ids...)) {
			*all = append(*all, deletion{ids, by})
		}
	}
	for _, k := range h.Keyspaces {
		if k.State == api.KeyspaceArchived {
			add(timestamp.Compose((k.StateChangedAt+1)*1000, 0), registration.IDRun{First: k.ID, Last: k.ID})
		}
	}
	add(h.Listed, h.Deleted...)
}

// lastMomentOf returns the last timestamp up to until at which the selected keyspace exists and has no gap,
// or 0. If several keyspaces have had the name, it is that of the newest one that the log can restore.
func (c *Changes) lastMomentOf(ctx context.Context, of Selection, until uint64) (uint64, error) {
	if err := c.Verify(ctx, until); err != nil {
		return 0, err
	}
	until = min(until, c.End)
	ends := []uint64{until} // a keyspace lasts until then, or until a deletion
	for _, d := range c.deleted {
		ends = append(ends, min(until, d.by-1))
	}
	slices.Sort(ends)
	has := func(ts uint64) bool {
		all, _ := c.keyspacesAt(ts)
		return ts >= c.m.Timestamp && slices.ContainsFunc(all, func(k api.Keyspace) bool {
			return k.Name == of.Keyspace && k.CreatedAt <= timestamp.Time(ts).Unix()
		})
	}
	for _, end := range slices.Backward(slices.Compact(ends)) {
		if !has(end) {
			continue
		}
		// An earlier moment may have further gaps: those of the keyspaces that are not deleted yet.
		for g := c.Gap(end, of); g != nil && end > c.m.Timestamp; g = c.Gap(end, of) {
			end = max(g.After, c.m.Timestamp)
		}
		if has(end) {
			return end, nil
		}
	}
	return 0, nil
}

// within reports whether all keys of a gap belong to some keyspaces.
func within(g *watch.Gap, ids registration.KeyspaceIDs) bool {
	return len(g.End) > 0 && slices.ContainsFunc(ids, func(run registration.IDRun) bool {
		return bytes.Compare(g.Start, keyspace.Prefix(keyspace.Txn, run.First)) >= 0 &&
			bytes.Compare(g.End, keyspace.Prefix(keyspace.Txn, run.Last+1)) <= 0
	})
}
