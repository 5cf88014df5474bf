package backup

import (
	"context"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/internal/timestamp"
)

// A standby reads a log while it grows, and must not read a whole day of chunks for each round.
//
// The obvious rule, "skip the chunks whose resolved timestamp is replayed", loses commits: a chunk may also
// have any later ones, for example while a long transaction holds the resolved timestamp back. So a chunk is
// skipped only once its rows have shown that all are replayed. api.Progress.Replayed passes that knowledge on
// to the next process.

// liveFor is the distance from the end of a log beyond which a run counts as ended.
const liveFor = 5 * time.Minute

// liveRuns returns the runs that reach a timestamp, or nearly.
func (c *Changes) liveRuns(at uint64) [][]*chunk {
	return slices.DeleteFunc(slices.Clone(c.runs), func(run []*chunk) bool {
		return run[len(run)-1].resolved+timestamp.Span(liveFor) < at
	})
}

// extend adds the chunks that were written since the log was listed. It misses those of a run that counts as
// ended, so the caller opens the log again from time to time.
func (c *Changes) extend(ctx context.Context) error {
	var lasts []string
	for _, run := range c.liveRuns(c.End) {
		lasts = append(lasts, run[len(run)-1].object.Name)
	}
	after := ""
	if len(lasts) > 0 {
		after = slices.Min(lasts)
	}
	listing, err := c.place.WalkAfter(ctx, after)
	if err != nil {
		return err
	}
	withGaps, err := c.addChunks(listing)
	if err != nil {
		return err
	}
	return c.inspect(ctx, withGaps)
}

// skipUpTo leaves out all changes up to a timestamp from now on. replayed is a result of countReplayed for
// that timestamp or an earlier one.
func (c *Changes) skipUpTo(applied uint64, replayed map[string]uint64) {
	c.after = applied
	for _, run := range c.runs {
		for _, k := range run {
			k.replayed = k.replayed || k.number <= replayed[k.run] ||
				k.inspected && k.bad == nil && max(k.newest, k.resolved) <= applied
		}
	}
}

// countReplayed records for each live run how many of its first chunks are skipped.
func (c *Changes) countReplayed(into map[string]uint64) {
	for _, run := range c.liveRuns(c.after) {
		for _, k := range usable(run) {
			if !k.replayed {
				break
			}
			into[k.run] = k.number
		}
	}
}

// unreplayed returns the chunks of a segment that may have changes above c.after, and up to a timestamp.
func (c *Changes) unreplayed(s *segment, until uint64) []*chunk {
	if min(s.until, until) <= c.after {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(s.upTo(until)), func(k *chunk) bool { return k.replayed })
}

// roundBytes is the size of the new changes after which a round ends. So a standby that is far behind has new
// states to read while it catches up, and a promotion reverts a round in a few seconds.
const roundBytes = chunkSize / 2

// nextRound returns the timestamp up to which the next round replays the log, after it has verified these
// chunks. The result is at most c.after if there is nothing to replay. It is below least only if the log is.
func (c *Changes) nextRound(ctx context.Context, least uint64) (uint64, error) {
	for {
		// A chunk that is read may turn out to be bad, or to be much larger than its compressed object.
		until := c.roundEnd(least)
		if err := c.Verify(ctx, until); err != nil || c.roundEnd(least) == until {
			return until, err
		}
	}
}

// roundEnd is nextRound for what is known of the chunks.
func (c *Changes) roundEnd(least uint64) uint64 {
	until, size := c.End, int64(0)
	for g := c.Gap(until, Selection{}); g != nil; g = c.Gap(until, Selection{}) {
		until = g.After // an earlier moment may have further gaps, of keyspaces that are deleted later
	}
	for _, k := range c.needed(until) {
		if k.resolved <= c.after {
			continue
		}
		size += max(k.object.Size, k.size)
		if size > roundBytes && k.resolved >= least && c.Gap(k.resolved, Selection{}) == nil {
			return min(until, k.resolved)
		}
	}
	return until
}
