package tester

import (
	"cmp"
	"fmt"
	"hash/maphash"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/shoal-kv/shoal/watch"
)

// The simulator reads the commit records in its stores. Here a change feed supplies them, because gc deletes
// the records. The feed is not trusted: it must explain each read, and contain each acknowledged write.

// commit is a transaction in the change feed.
type commit struct {
	Start uint64 `json:"start,string"`
	At    uint64 `json:"at,string"`
	// Changes are in the order of their keys, and before has the values that they replace.
	Changes []Change `json:"changes"`
	before  []Change
	// by is the call that has made the commit, and optional is set if the cluster itself may have made it.
	by       *Record
	optional bool
}

func (c *commit) String() string {
	return fmt.Sprintf("the commit from %d to %d with %d changes, %.300s", c.Start, c.At, len(c.Changes),
		fmt.Sprint(c.Changes[:min(8, len(c.Changes))]))
}

// recorder receives all changes of the programs' keys.
type recorder struct {
	resolved atomic.Uint64
	// complete is set when it has the changes of all calls.
	complete atomic.Bool
	mu       sync.Mutex
	changes  map[[2]uint64][]Change
}

func (f *recorder) isComplete() bool { return f.complete.Load() }

func (r *run) startFeed() error {
	from := issue(r.ctx, r.admin)
	w, err := watch.Open(r.ctx, []string{r.access.PD}, watch.Options{
		Keyspace: r.access.Keyspace, Txn: true, From: from, Sorted: true, NoBarrier: true, TLS: r.access.TLS, Memory: 2 << 30,
	})
	if err != nil {
		return err
	}
	r.feed.resolved.Store(from)
	r.helpers.Go(func() {
		defer w.Close()
		for {
			batch, err := w.Next(r.ctx)
			if err != nil {
				if r.ctx.Err() == nil {
					r.fail(failure("history", "the change feed has ended: %v", err))
				}
				return
			}
			r.feed.add(batch, r.plan.Cluster.isOutside())
		}
	})
	return nil
}

// add records the changes of a batch. With skipKeyspaces it skips the keys of keyspaces, because a feed
// without a keyspace has all of them.
func (f *recorder) add(batch watch.Batch, skipKeyspaces bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.changes == nil {
		f.changes = map[[2]uint64][]Change{}
	}
	for _, c := range batch.Changes {
		if id := [2]uint64{c.StartTS, c.CommitTS}; !skipKeyspaces || !Key(c.Key).isOfKeyspaces() {
			value := either(c.Deleted, nil, append([]byte{}, c.Value...))
			f.changes[id] = append(f.changes[id], Change{Key(c.Key), valueOf(value), c.CommitTS})
		}
	}
	f.resolved.Store(max(batch.Resolved, f.resolved.Load()))
}

func (r *run) awaitFeed() bool {
	end := issue(r.ctx, r.admin)
	ok := r.await("hang", "the change feed has not reached the end of the run", func() error {
		if at := r.feed.resolved.Load(); at < end {
			return fmt.Errorf("it is at %d, and the end at %d", at, end)
		}
		return nil
	})
	r.feed.complete.Store(ok)
	return ok
}

// commits returns the commits in the order of their timestamps.
func (f *recorder) commits() (all []*commit) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for id, changes := range f.changes {
		all = append(all, &commit{Start: id[0], At: id[1], Changes: slices.SortedFunc(slices.Values(changes), byKey)})
	}
	slices.SortFunc(all, func(a, b *commit) int { return cmp.Or(cmp.Compare(a.At, b.At), cmp.Compare(a.Start, b.Start)) })
	state := map[Key]Change{}
	for _, c := range all {
		for _, change := range c.Changes {
			c.before, state[change.Key] = append(c.before, state[change.Key]), change
		}
	}
	return all
}

func byKey(a, b Change) int { return strings.Compare(string(a.Key), string(b.Key)) }

// Most clients do not return the timestamps of a commit, and two deletions or additions may look the same. So
// commits and calls form a bipartite graph, with an edge where a call may have made a commit. A correct
// history has a matching that covers all acknowledged writes, and all commits that the cluster has not made
// itself. Calls that may have made the same commits are interchangeable, so any of these matchings serves the
// further checks.

type matching struct {
	// commits and records have the edges.
	commits map[*Record][]*commit
	records map[*commit][]*Record
	made    map[*Record]*commit
}

var outlineSeed = maphash.MakeSeed()

// outlineOf hashes the keys and the unique values of a transaction.
func outlineOf[T any](items []T, part func(T) (Key, Value)) uint64 {
	var h maphash.Hash
	h.SetSeed(outlineSeed)
	for _, item := range items {
		key, value := part(item)
		_, _ = h.WriteString(string(key))
		if value.isUnique() {
			_, _ = h.WriteString(string(value))
		}
	}
	return h.Sum64()
}

// fits reports whether a call may have made a commit.
func (r *Record) fits(c *commit) bool {
	if c.Start <= r.After && r.After != r.Snapshot || c.Start < r.Snapshot || r.Before != 0 && c.At > r.Before ||
		r.Commit != 0 && c.At != r.Commit || r.Promise.Exact && r.Snapshot != 0 && c.Start != r.Snapshot ||
		len(r.Writes) != len(c.Changes) {
		return false
	}
	for i, w := range r.Writes {
		value, ok := w.Value, true
		if w.Adds {
			value, ok = w.over(c.before[i].Value)
		}
		if !ok || w.Key != c.Changes[i].Key || value != c.Changes[i].Value {
			return false
		}
	}
	return true
}

// match sets commit.by, and returns the commit of each call that has one.
func match(records []*Record, commits []*commit) (map[*Record]*commit, error) {
	m := matching{map[*Record][]*commit{}, map[*commit][]*Record{}, map[*Record]*commit{}}
	similar, denied := map[uint64][]*commit{}, map[*commit]*Record{}
	for _, c := range commits {
		id := outlineOf(c.Changes, func(c Change) (Key, Value) { return c.Key, c.Value })
		similar[id] = append(similar[id], c)
	}
	for _, r := range records {
		for _, c := range similar[outlineOf(r.Writes, func(w Write) (Key, Value) { return w.Key, w.Value })] {
			switch {
			case !r.fits(c):
			case r.Kind == succeeded || r.isOpen():
				m.commits[r], m.records[c] = append(m.commits[r], c), append(m.records[c], r)
			default:
				denied[c] = r
			}
		}
	}
	for _, r := range records {
		if r.Kind == succeeded && len(r.Writes) > 0 && !m.findCommit(r, map[*commit]bool{}) {
			return nil, fmt.Errorf("an acknowledged write has no commit of its own: %s, %.300v", r, r.Writes[0])
		}
	}
	for _, c := range commits {
		switch {
		case c.by != nil || c.optional || m.findRecord(c, map[*Record]bool{}):
		case denied[c] != nil:
			return nil, fmt.Errorf("a write was denied, and applied: %s; %s", denied[c], c)
		default:
			return nil, fmt.Errorf("no call explains %s, which replaces %.300s", c, fmt.Sprint(c.before[0]))
		}
	}
	return m.made, nil
}

// findCommit searches an augmenting path from a call.
func (m *matching) findCommit(r *Record, seen map[*commit]bool) bool {
	for _, onlyFree := range []bool{true, false} {
		for _, c := range m.commits[r] {
			if seen[c] || onlyFree && c.by != nil {
				continue
			}
			seen[c] = true
			if c.by == nil || m.findCommit(c.by, seen) {
				c.by, m.made[r] = r, c
				return true
			}
		}
	}
	return false
}

// findRecord searches an augmenting path from a commit. It may take a call from an optional commit.
func (m *matching) findRecord(c *commit, seen map[*Record]bool) bool {
	for _, r := range m.records[c] {
		if seen[r] {
			continue
		}
		seen[r] = true
		other := m.made[r]
		if other != nil && other.optional {
			other.by = nil
		} else if other != nil && !m.findRecord(other, seen) {
			continue
		}
		c.by, m.made[r] = r, c
		return true
	}
	return false
}
