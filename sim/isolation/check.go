package isolation

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// Check returns the first violation, or an empty string. All locks must be resolved before this.
func (h *History) Check() string {
	checks := []func() string{h.checkOutcomes, h.checkReads, h.checkUpdates, h.checkSerializable, h.checkOrder}
	for _, check := range checks {
		if what := check(); what != "" {
			return what
		}
	}
	return ""
}

// checkOutcomes compares the records with what clients were told, and determines the outcome of the
// transactions whose clients do not know it. A transaction is committed on all its keys at one timestamp, or
// on none.
func (h *History) checkOutcomes() string {
	for _, key := range slices.Sorted(maps.Keys(h.records)) {
		for _, v := range h.records[key].versions {
			if t := h.writer(key, v.start); t == nil || t.write(key) == nil {
				return fmt.Sprintf("%s was changed at %s by a transaction that did not want it: %s", key, stamp(v.commit),
					h.describe(key, v.start))
			}
		}
	}
	for _, t := range h.txns {
		if what := h.checkOutcome(t); what != "" {
			return fmt.Sprintf("%s: %s", what, t)
		}
	}
	return ""
}

func (h *History) checkOutcome(t *Txn) string {
	at, on := t.commit, 0
	for _, w := range t.writes {
		commit := h.of(w.Key).ends[t.start]
		switch {
		case commit == 0 && t.outcome == committed:
			return fmt.Sprintf("%s lacks a change that was acknowledged", w.Key)
		case commit == 0:
			continue
		case t.outcome == aborted:
			return fmt.Sprintf("%s has a change that was reported as failed, at %s", w.Key, stamp(commit))
		case at != 0 && at != commit:
			return fmt.Sprintf("%s was changed at %s, and not at %s like the rest", w.Key, stamp(commit), stamp(at))
		}
		at, on = commit, on+1
	}
	if on > 0 && on < len(t.writes) {
		return fmt.Sprintf("only %d of %d changes have appeared", on, len(t.writes))
	}
	t.commit = at
	return ""
}

func (t *Txn) write(key string) *Write { return t.byKey[key] }

// sort returns a key's versions, ordered by time.
func (r *records) sort() []version {
	if !r.sorted {
		slices.SortFunc(r.versions, func(a, b version) int { return cmp.Compare(a.commit, b.commit) })
		r.sorted = true
	}
	return r.versions
}

// before returns the number of versions up to a timestamp.
func (r *records) before(ts uint64) int {
	n, found := slices.BinarySearchFunc(r.sort(), ts, func(v version, ts uint64) int { return cmp.Compare(v.commit, ts) })
	if found {
		n++
	}
	return n
}

// checkReads compares each value that was read with the newest version at that timestamp.
func (h *History) checkReads() string {
	for _, t := range h.txns {
		if t.until > 0 {
			if !h.showsSnapshot(t) {
				return fmt.Sprintf("no snapshot up to %s has what was read without a timestamp by %s", stamp(t.until), t)
			}
			continue
		}
		for _, r := range t.reads {
			if r.at == Newest {
				if what := h.checkNewest(t, r); what != "" {
					return what
				}
				continue
			}
			versions := h.of(r.key)
			if want, by := h.value(r.key, versions.before(r.at)); want != r.value {
				return fmt.Sprintf("%s was %.200q at %s, and %.200q was read by %s; the value is that of %s", r.key, want,
					stamp(r.at),
					r.value, t, by)
			}
		}
	}
	return ""
}

// showsSnapshot reports whether all reads of a transaction match the state at one timestamp between t.start
// and t.until. Transactions can have the same commit timestamp, and the read may lie between two of them.
func (h *History) showsSnapshot(t *Txn) bool {
	moments := []uint64{t.start}
	for _, r := range t.reads {
		records := h.of(r.key)
		for _, v := range records.sort()[records.before(t.start):] {
			if v.commit <= t.until {
				moments = append(moments, v.commit)
			}
		}
	}
	shows := func(r read, at uint64) bool {
		value, _ := h.value(r.key, h.of(r.key).before(at))
		return value == r.value || h.isFromAhead(r, at)
	}
	return slices.ContainsFunc(moments, func(at uint64) bool {
		return !slices.ContainsFunc(t.reads, func(r read) bool { return !shows(r, at) && !shows(r, max(at-1, t.start)) })
	})
}

// isFromAhead reports whether a read has the value of a writer with a fast clock that commits after a
// timestamp. A read without a timestamp sees such a change as soon as it is written.
func (h *History) isFromAhead(r read, at uint64) bool {
	records := h.of(r.key)
	for n := records.before(at) + 1; n <= len(records.versions); n++ {
		if value, by := h.value(r.key, n); by != nil && by.ahead && value == r.value {
			return true
		}
	}
	return false
}

// value returns the value of a key after its first n versions, and the transaction that wrote it.
func (h *History) value(key string, n int) (string, *Txn) {
	for _, v := range slices.Backward(h.of(key).sort()[:n]) {
		t := h.writer(key, v.start)
		if w := t.write(key); !w.Lock {
			return w.Value, t
		}
	}
	return "", nil
}

// checkNewest checks a read of the newest value: the value must have been the newest at some time during the
// read.
func (h *History) checkNewest(t *Txn, r read) string {
	versions := h.of(r.key).sort()
	for n := len(versions); ; n-- {
		if value, _ := h.value(r.key, n); value == r.value {
			return ""
		}
		if n == 0 {
			return fmt.Sprintf("%s never was %.200q, which was read by %s", r.key, r.value, t)
		}
		if last := h.writer(r.key, versions[n-1].start); last.outcome == committed && last.end < t.begin {
			return fmt.Sprintf("%s was %.200q no more, which was read by %s, after the end of %s", r.key, r.value, t, last)
		}
	}
}

// checkUpdates finds lost updates: two transactions changed a key, and the later one did not know the earlier
// one's change. It also finds values that were inserted although the key existed.
func (h *History) checkUpdates() string {
	for _, key := range slices.Sorted(maps.Keys(h.records)) {
		versions := h.records[key].sort()
		for i := 1; i < len(versions); i++ {
			before, t := versions[i-1], h.writer(key, versions[i].start)
			if old, by := h.value(key, i); old != "" && t.write(key).Insert {
				return fmt.Sprintf("%s was inserted at %s by %s, and had a value from %s", key, stamp(versions[i].commit), t, by)
			}
			if since := t.write(key).Since; since < before.commit {
				return fmt.Sprintf("an update of %s is lost: it was changed at %s by %s, and since %s by %s", key,
					stamp(before.commit),
					h.describe(key, before.start), stamp(since), t)
			}
		}
	}
	return ""
}

// checkOrder checks that timestamps have the order of the events: a transaction that begins after the end of
// another one sees its changes, and is committed later.
func (h *History) checkOrder() string {
	unordered := func(t *Txn) bool { return t.outcome != committed || t.commit == 0 || t.ahead }
	ended := slices.DeleteFunc(slices.Clone(h.txns), unordered)
	slices.SortFunc(ended, func(a, b *Txn) int { return cmp.Compare(a.end, b.end) })
	var last *Txn // the one with the greatest timestamp that ended before t began
	for _, t := range h.txns {
		for ; len(ended) > 0 && ended[0].end < t.begin; ended = ended[1:] {
			if last == nil || ended[0].commit > last.commit {
				last = ended[0]
			}
		}
		if last != nil && (t.start > 0 && t.start < last.commit || t.commit > 0 && t.commit <= last.commit) {
			return fmt.Sprintf("a transaction is older than one that ended before it began: %s; and before it %s", t, last)
		}
	}
	return ""
}
