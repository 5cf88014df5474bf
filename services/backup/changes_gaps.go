package backup

import (
	"fmt"
	"slices"

	"github.com/pingcap/kvproto/pkg/cdcpb"

	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/proto/gap"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/watch"
)

// A chunk also has the gaps of its batches, as rows of package gap with the cause as the old value. So a gap
// is durable together with the first resolved timestamp beyond it. A replay skips these rows, because no
// moment reaches their commit timestamp.
//
// A gap without a cause is a doubt, which only old logs have: a store that reported no gaps has taken part.

// gapRow returns the row of a gap.
func gapRow(g *watch.Gap) *cdcpb.Event_Row {
	row := (&gap.Gap{Start: g.Start, End: g.End, Timestamp: g.After}).Row()
	if !isDoubt(g) {
		row.OldValue = []byte(g.Cause)
	}
	return row
}

func isDoubt(g *watch.Gap) bool { return g.Cause == "" || g.Cause == gap.Unrecorded.String() }

// appendGaps appends the gaps among rows.
func appendGaps(gaps []watch.Gap, rows []*cdcpb.Event_Row) []watch.Gap {
	for _, row := range rows {
		if g, ok := gap.OfRow(row); ok {
			gaps = append(gaps, watch.Gap{
				Range: watch.Range{Start: g.Start, End: g.End}, After: g.Timestamp, Cause: string(row.OldValue),
			})
		}
	}
	return gaps
}

// earliest returns the earliest selected gap that the state at a timestamp may lack, or nil.
func (c *Changes) earliest(until uint64, selects func(*watch.Gap) bool) (first *watch.Gap) {
	for i := range c.gaps {
		if g := &c.gaps[i]; g.After < until && selects(g) && (first == nil || g.After < first.After) {
			first = g
		}
	}
	return first
}

// Doubted returns a warning if the changes up to a timestamp may have a gap that no store has reported, and
// otherwise "".
func (c *Changes) Doubted(until uint64) string {
	doubt := c.earliest(until, isDoubt)
	if doubt == nil {
		return ""
	}
	return fmt.Sprintf("a store of an earlier release took part after %s, so gaps may be missed: "+
		"the changes may lack a bulk load or the deletion of a range", form.TimeOf(doubt.After))
}

// Selection is the part of a backup that a restore loads. The zero value is all of it.
type Selection struct {
	// Keyspace selects a keyspace of a backup that has several.
	Keyspace string
	Prefix   []byte
}

// Gap returns the earliest gap that the selected keys may have at a timestamp, or nil.
func (c *Changes) Gap(until uint64, of Selection) *watch.Gap {
	prefix := of.Prefix
	if c.m.prefixed() && of.Keyspace != "" {
		all, _ := c.keyspacesAt(until)
		at := slices.IndexFunc(all, func(k api.Keyspace) bool { return k.Name == of.Keyspace })
		if prefix = nil; at >= 0 { // else it is unknown so far
			prefix = append(keyspace.Prefix(keyspace.Txn, all[at].ID), of.Prefix...)
		}
	}
	deleted := c.deleted.at(until)
	return c.earliest(until, func(g *watch.Gap) bool {
		return !isDoubt(g) && !within(g, deleted) &&
			keyrange.Prefix(prefix).Overlaps(keyrange.Range{Start: g.Start, End: g.End})
	})
}

// DescribeGap returns a sentence about a gap in the changes. It has no keys: warnings end in logs, whose
// readers may have no right to the data.
func DescribeGap(g *watch.Gap) string {
	return fmt.Sprintf("the changes have a gap after %s: they may lack %s", form.TimeOf(g.After), g.Cause)
}

// LocateGap is DescribeGap with the keys, for a user who reads the backup.
func LocateGap(g *watch.Gap) string {
	text := DescribeGap(g)
	switch {
	case len(g.End) > 0:
		return fmt.Sprintf("%s in the keys from %s to %s", text, form.Quote(g.Start), form.Quote(g.End))
	case len(g.Start) > 0:
		return fmt.Sprintf("%s in the keys from %s on", text, form.Quote(g.Start))
	}
	return text
}
