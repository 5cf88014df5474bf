package tester

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/shoal-kv/shoal/sim/isolation"
)

// checkHistory checks the reads, writes, locks and watches of all calls against the commits.
func checkHistory(records []*Record, commits []*commit) (failures []Failure) {
	versions := map[Key][]Change{}
	for _, c := range commits {
		for _, change := range c.Changes {
			versions[change.Key] = append(versions[change.Key], change)
		}
	}
	for _, err := range []error{
		checkLeases(records, commits), checkDeletedRanges(records, commits, versions), checkVersions(records, versions),
		checkIsolation(records, commits, versions), checkWatches(records, commits),
	} {
		if err != nil {
			failures = append(failures, failure("history", "%.3000v", err))
		}
	}
	return failures
}

// translation passes a run to the simulator's checker.
type translation struct {
	*isolation.History
	versions map[Key][]Change
	// keys are all keys that have ever changed, in order.
	keys []Key
}

func checkIsolation(records []*Record, commits []*commit, versions map[Key][]Change) error {
	made, err := match(records, commits)
	if err != nil {
		return err
	}
	h := translation{isolation.New(), versions, slices.Sorted(maps.Keys(versions))}
	for _, c := range commits {
		if c.by == nil { // an expiry or a lock, which checkLeases has explained
			t := h.Begin(-1)
			h.changes(t, c, c.At)
		}
	}
	ending := slices.DeleteFunc(slices.Clone(records), func(r *Record) bool { return r.Ended == 0 || r.isOpen() })
	slices.SortFunc(ending, func(a, b *Record) int { return cmp.Compare(a.Ended, b.Ended) })
	txns := map[*Record]*isolation.Txn{}
	endUntil := func(moment int64) {
		for ; len(ending) > 0 && ending[0].Ended < moment; ending = ending[1:] {
			if r := ending[0]; made[r] != nil {
				txns[r].Committed(made[r].At)
			} else {
				txns[r].Aborted()
			}
		}
	}
	for i, r := range records {
		endUntil(r.Began)
		txns[r] = h.Begin(i)
		h.describe(txns[r], r, made[r])
	}
	endUntil(now())
	for _, c := range commits {
		for _, change := range c.Changes {
			if what := h.Record(nameOf(change.Key), c.Start, c.At); what != "" {
				return fmt.Errorf("%s", what)
			}
		}
	}
	if what := h.Check(); what != "" {
		return fmt.Errorf("%s (client N is line N+1 of the history)", what)
	}
	return nil
}

// nameOf returns a key's name for the checker. Only a long key needs a shorter one.
func nameOf(k Key) string {
	if len(k) < 100 {
		return string(k)
	}
	return string(valueOf([]byte(k)))
}

// changes describes a commit. No other transaction may have changed its keys since a timestamp.
func (translation) changes(t *isolation.Txn, c *commit, since uint64) {
	var writes []isolation.Write
	for _, change := range c.Changes {
		writes = append(writes, isolation.Write{Key: nameOf(change.Key), Value: string(change.Value), Since: since})
	}
	t.Started(c.Start)
	t.Writes(writes)
}

// describe describes a call. c is its commit, or nil.
func (h translation) describe(t *isolation.Txn, r *Record, c *commit) {
	at := cmp.Or(r.Snapshot, isolation.Newest)
	switch {
	case c == nil && r.Snapshot == 0 && len(r.Writes) == 0 && r.Before != 0: // it has read without a timestamp
		t.Started(r.After)
		t.Until(r.Before)
	case c == nil:
		if r.Snapshot != 0 && !r.Past && r.Op != "watch" {
			t.Started(r.Snapshot)
		}
	case r.Promise.Weak && !r.Promise.Locking:
		h.changes(t, c, c.Start)
	default:
		h.changes(t, c, c.At)
	}
	// The commit of a call without an answer may be that of a similar call, which has read something else.
	if c != nil && !r.Promise.Weak && r.Snapshot != 0 && (r.Commit != 0 || r.After == 0) {
		t.Serializable()
		if r.Promise.Checked {
			at = c.At - 1
		}
	}
	h.reads(t, r, at, false)
	if slices.ContainsFunc(r.Reads, func(r Read) bool { return r.Peek }) ||
		slices.ContainsFunc(r.Scanned, func(s Scanned) bool { return s.Peek }) {
		view := h.Begin(-1) // these reads must only fit the snapshot
		h.reads(view, r, r.Snapshot, true)
		view.Aborted()
	}
}

// stored returns the stored value that a read has found. If the read fits several stored values, and the
// actual one is among them, stored returns the actual one.
func (r Read) stored(actual Value) Value {
	switch {
	case r.OrAbsent && actual == "", r.Exists && actual != "":
		return actual
	case r.Exists:
		return "(any value)"
	case r.Through != nil:
		result, _ := r.Through.over(actual)
		return either(result == r.Value, actual, "(what becomes "+r.Value+")")
	}
	return r.Value
}

// reads describes the reads of a call with Peek, or those without.
func (h translation) reads(t *isolation.Txn, r *Record, at uint64, peek bool) {
	for _, read := range r.Reads {
		if read.Peek == peek {
			t.Saw(nameOf(read.Key), string(read.stored(newest(h.versions[read.Key], at).Value)), at)
		}
	}
	for _, s := range r.Scanned {
		first, _ := slices.BinarySearch(h.keys, s.Start)
		for _, key := range h.keys[first:] {
			if !s.contains(key) || s.Peek != peek {
				break
			}
			_, returned := slices.BinarySearch(s.Rows, key)
			if _, hidden := slices.BinarySearch(s.Hidden, key); !returned && !hidden {
				t.Saw(nameOf(key), "", at)
			}
		}
	}
}

// newest returns the last change of a key up to a timestamp, or the zero value.
func newest(versions []Change, at uint64) Change {
	n, _ := slices.BinarySearchFunc(versions, at+1, func(c Change, ts uint64) int { return cmp.Compare(c.Commit, ts) })
	if n == 0 {
		return Change{}
	}
	return versions[n-1]
}

// checkVersions requires that the version of a row is the timestamp of its commit.
func checkVersions(records []*Record, versions map[Key][]Change) error {
	for _, r := range records {
		for _, read := range r.Reads {
			if read.Version != 0 && read.Version != newest(versions[read.Key], r.Snapshot).Commit {
				return fmt.Errorf("%s has read %q with the wrong version %d", r, read.Key, read.Version)
			}
		}
	}
	return nil
}

// checkDeletedRanges marks the commits that a delete-range may have made as optional. After its success, each
// key that the range had at its beginning must have been deleted, or with KeepsLater at least changed.
func checkDeletedRanges(records []*Record, commits []*commit, versions map[Key][]Change) error {
	for _, r := range records {
		if r.Op != "delete-range" {
			continue
		}
		during := func(c Change) bool { return c.Commit > r.After && (r.Before == 0 || c.Commit <= r.Before) }
		explains := func(c Change) bool { return c.Value == "" && r.Span.contains(c.Key) && during(c) }
		for _, c := range commits {
			c.optional = c.optional || !slices.ContainsFunc(c.Changes, func(c Change) bool { return !explains(c) })
		}
		for key, changes := range versions {
			due := r.Kind == succeeded && r.Span.contains(key) && newest(changes, r.After).Value != ""
			if due && !slices.ContainsFunc(changes, either(r.KeepsLater, during, explains)) {
				return fmt.Errorf("%s has left %q", r, key)
			}
		}
	}
	return nil
}

// checkWatches requires that each batch has exactly the commits since the previous one, in their order.
func checkWatches(records []*Record, commits []*commit) error {
	for _, r := range records {
		after := r.Snapshot
		for i, b := range r.Batches {
			if b.Until < after {
				return fmt.Errorf("batch %d of %s ends at %d, before its beginning at %d", i, r, b.Until, after)
			}
			if after != 0 {
				if err := checkBatch(b, r.Span, after, commits); err != nil {
					return fmt.Errorf("batch %d of %s, of %q from %d to %d, %w", i, r, r.Span, after, b.Until, err)
				}
			}
			after = b.Until
		}
	}
	return nil
}

func checkBatch(b Batch, span Span, after uint64, commits []*commit) error {
	first, _ := slices.BinarySearchFunc(commits, after+1, func(c *commit, ts uint64) int { return cmp.Compare(c.At, ts) })
	due := map[Key][]Change{}
	for _, c := range commits[first:] {
		if c.At > b.Until {
			break
		}
		for _, change := range c.Changes {
			if span.contains(change.Key) {
				due[change.Key] = append(due[change.Key], change)
			}
		}
	}
	var previous uint64
	for _, got := range b.Changes {
		want := due[got.Key]
		if len(want) == 0 || want[0].Value != got.Value || got.Commit != 0 && got.Commit != want[0].Commit {
			return fmt.Errorf("has the change %v instead of %v", got, want[:min(1, len(want))])
		}
		if want[0].Commit < previous {
			return fmt.Errorf("has the change %v after one at %d", want[0], previous)
		}
		previous, due[got.Key] = want[0].Commit, want[1:]
	}
	for _, rest := range due {
		if len(rest) > 0 {
			return fmt.Errorf("lacks the change %v", rest[0])
		}
	}
	return nil
}
