package backup

import (
	stderrors "errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/services/backup/storage"
)

// One function, choose, decides what a moment is restored from. A restore, its check, the list and retention
// all ask it, so none of them can call a state restorable that another one refuses or deletes.
//
// The obvious rule, "the newest generation that can be read", restores old data as the latest state when
// today's generation is damaged. So choose first determines the wanted timestamp from all that was ever
// written, readable or not, and then looks for a generation that has this timestamp.

// Request describes what a user wants to restore.
type Request struct {
	Moment
	Selection
	// TxnOnly is set if the restore loads no raw keys.
	TxnOnly bool
	// AllowGaps accepts a log with a gap if no other log has the moment.
	AllowGaps bool
}

// Choice is what a restore loads.
type Choice struct {
	// Base has the full backup, and Log the changes up to the timestamp Until. Both are nil if nothing can be
	// restored. They differ only if Base has newer raw keys, and its own log ends too early.
	Base, Log *Generation
	Until     uint64
	// wanted is the timestamp of the request. If no generation has it, Until is the last whole moment before it.
	wanted uint64
}

// choose returns the newest full backup and a log with which it reaches the requested moment. all are opened
// generations of one cluster, the oldest first. If only is not nil, no other generation can be the base.
func choose(all []*Generation, r Request, only *Generation) Choice {
	c := Choice{wanted: r.timestampIn(all)}
	var withGap *Generation
	for i, base := range slices.Backward(all) {
		if !base.readable() || base.Timestamp > c.wanted || only != nil && base != only {
			continue
		}
		for _, log := range slices.Backward(all[:i+1]) {
			if until := base.reach(log, c.wanted, r); until > c.Until {
				c.Base, c.Log, c.Until = base, log, until
			}
		}
		if withGap == nil && base.Until >= c.wanted {
			withGap = base
		}
	}
	if c.Until < c.wanted && withGap != nil && r.AllowGaps {
		c.Base, c.Log, c.Until = withGap, withGap, c.wanted
	}
	return c
}

// timestampIn returns the timestamp that a moment means among the generations of a cluster.
func (m Moment) timestampIn(all []*Generation) (ts uint64) {
	for _, g := range all {
		ts = max(ts, m.In(g.Timestamp, g.written()))
	}
	return ts
}

// reach returns the last whole moment up to wanted that the full backup of g reaches with the log of a
// generation. It returns 0 if the two cannot be combined.
//
// A new log may need hours to catch up with the log before it. The older generation then has the latest
// commits, and the newer generation the latest raw keys. To replay the whole older log over the newer backup
// restores both: each key of the log ends with its last value, and no other key has changed unless the log
// has a gap.
func (g *Generation) reach(log *Generation, wanted uint64, r Request) uint64 {
	if log == g {
		return g.wholeUntil(wanted, r.Selection)
	}
	if !log.readable() || !r.mixes(g) || !r.mixes(log) || log.Backup.Keyspace != g.Backup.Keyspace {
		return 0
	}
	return log.wholeUntil(wanted, Selection{})
}

// mixes reports whether the restore of a generation loads raw keys beside transactions.
func (r *Request) mixes(g *Generation) bool {
	return !r.TxnOnly && g.Backup.Data == registration.KeyspaceData
}

// Changes returns the log to replay, or nil for a backup of raw keys.
func (c *Choice) Changes() *Changes {
	if c.Log == c.Base {
		return c.Log.Changes
	}
	changes, m := *c.Log.Changes, *c.Log.Backup
	m.Keyspaces, changes.m = c.Base.Backup.Keyspaces, &m // the log may not have noticed the newest keyspace
	changes.deleted = slices.Clone(changes.deleted)
	for _, k := range c.Log.Backup.Keyspaces { // or the last deletion
		if !slices.ContainsFunc(m.Keyspaces, func(kept api.Keyspace) bool { return kept.ID == k.ID }) {
			ids := registration.KeyspaceIDs{{First: k.ID, Last: k.ID}}
			changes.deleted = append(changes.deleted, deletion{ids, c.Base.Timestamp})
		}
	}
	return &changes
}

// refusal returns an error if the choice is an older state than the requested one.
func (c *Choice) refusal(all []*Generation, r Request) error {
	var reasons []string
	gaps := ""
	for _, g := range slices.Backward(all) {
		laterCommits := c.Until < c.wanted && g.written() > c.Until
		laterRawKeys := r.Timestamp == Latest && c.Base != nil && r.mixes(c.Base) && g.Timestamp > c.Base.Timestamp
		if g.Timestamp > c.wanted || !laterCommits && !laterRawKeys || len(reasons) == mostLogs {
			continue
		}
		if c.Base == nil && len(reasons) == 0 && stderrors.As(g.Err, new(*storage.KeyError)) {
			return g.Err // the other generations would only repeat it
		}
		reasons = append(reasons, fmt.Sprintf("generation %s has data up to %s, but %s", g.Name(), form.TimeOf(g.written()),
			g.obstacle(c.wanted, r.Selection)))
		if g.readable() && g.Until >= c.wanted {
			gaps = "; --allow-gaps accepts an incomplete state"
		}
	}
	switch text := strings.Join(reasons, "; "); {
	case text == "":
		return nil
	case c.Base == nil:
		return errors.New(text)
	default:
		return errors.Errorf("%s. To restore the older state of %s from generation %s, give --until %d%s", text,
			form.TimeOf(c.Until), c.Base.Name(), c.Until, gaps)
	}
}

// obstacle returns the reason why a generation does not restore a timestamp.
func (g *Generation) obstacle(wanted uint64, of Selection) string {
	switch {
	case !g.Expired.IsZero():
		return "it has expired"
	case !g.Finished():
		return "it is unfinished"
	case g.Err != nil:
		return "it cannot be read: " + g.Err.Error()
	case g.Interval == nil || g.wholeUntil(wanted, of) == wanted:
		return "an interrupted restore of an older generation continues"
	case g.Gap(wanted, of) != nil:
		return DescribeGap(g.Gap(wanted, of))
	case g.Changes != nil && g.Changes.damage != nil:
		return g.Changes.damage.what
	}
	return "it ends at " + form.TimeOf(g.Until)
}
