package tester

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/watch"
)

// scene builds the records and the feed of a run. Its calls follow each other.
type scene struct {
	plan    Plan
	records []*Record
	feed    recorder
}

func (s *scene) call(r Record) *Record {
	n := int64(len(s.records))
	r.ID, r.Client, r.Began, r.Ended = fmt.Sprint(n), goClient, 2*n+1, 2*n+2
	s.records = append(s.records, &r)
	return &r
}

func (s *scene) commit(start, at uint64, key, value string) {
	change := watch.Change{Key: []byte(key), Value: []byte(value), Deleted: value == "", StartTS: start, CommitTS: at}
	s.feed.add(watch.Batch{Changes: []watch.Change{change}}, false)
}

// put is an acknowledged put with its commit.
func (s *scene) put(at uint64, key, value string) *Record {
	s.commit(at-1, at, key, value)
	return s.call(Record{Op: "put", Kind: succeeded, Writes: []Write{{Key: Key(key), Value: Value(value)}}})
}

func (s *scene) lock(lease string, at uint64) {
	s.call(Record{Op: "lease", Kind: succeeded, Lease: lease, TTL: 2 * second, After: 1})
	s.call(Record{Op: "lock", Kind: succeeded, Lease: lease, Key: "l/0", Commit: at})
	s.commit(at-1, at, "l/0", lease)
}

var scenes = []struct {
	name, want string
	play       func(s *scene)
}{
	{"a read of a put", "", func(s *scene) {
		s.put(10, "k", "a;")
		s.call(Record{Kind: succeeded, Snapshot: 11, Reads: []Read{{Key: "k", Value: "a;"}}})
	}},
	{"a lost write", "has no commit", func(s *scene) { s.call(Record{Kind: succeeded, Writes: []Write{{Key: "k"}}}) }},
	{"a denied write", "denied, and applied", func(s *scene) { s.put(10, "k", "a;").Kind = gaveUp }},
	{"an addition that counts twice", "no call explains", func(s *scene) {
		s.call(Record{Kind: succeeded, Writes: []Write{{Key: "n", Adds: true, By: 2}}})
		s.commit(9, 10, "n", "2")
		s.commit(11, 12, "n", "4")
	}},
	{"deletions that only one matching explains", "", func(s *scene) {
		s.call(Record{Kind: succeeded, Writes: []Write{{Key: "k"}}, After: 1, Before: 30}).Ended = 100
		s.call(Record{Kind: succeeded, Writes: []Write{{Key: "k"}}, After: 2, Before: 15})
		s.commit(9, 10, "k", "")
		s.commit(19, 20, "k", "")
	}},
	{"an old snapshot", "older than one that ended before", func(s *scene) {
		s.put(10, "k", "a;")
		s.call(Record{Kind: succeeded, Snapshot: 5})
	}},
	{"a scan that skips a key", `k was "a;"`, func(s *scene) {
		s.put(10, "k", "a;")
		s.call(Record{Kind: succeeded, Snapshot: 11, Scanned: []Scanned{{}}})
	}},
	{"a phantom", "between the read and the commit", func(s *scene) {
		r := s.put(20, "z", "b;")
		r.Snapshot, r.Scanned, r.Ended = 5, []Scanned{{}}, 100
		s.put(10, "k", "a;")
	}},
	{"a read without a conflict", "", func(s *scene) {
		r := s.put(20, "z", "b;")
		r.Snapshot, r.Scanned, r.Ended = 5, []Scanned{{Peek: true}}, 100
		s.put(10, "k", "a;")
	}},
	{"such a read that skips a key", `k was "a;"`, func(s *scene) {
		s.put(10, "k", "a;")
		s.call(Record{Kind: succeeded, Snapshot: 11, Scanned: []Scanned{{Peek: true}}})
	}},
	{"a wrong version", "wrong version", func(s *scene) {
		s.put(10, "k", "a;")
		s.call(Record{Kind: succeeded, Snapshot: 11, Reads: []Read{{Key: "k", Exists: true, Version: 9}}})
	}},
	{"a deleted range with a key", "has left", func(s *scene) {
		s.put(10, "k", "a;")
		s.call(Record{Op: "delete-range", Kind: succeeded, After: 11, Before: 20})
	}},
	{"a watch that misses a change", "lacks the change", func(s *scene) {
		s.put(10, "k", "a;")
		s.call(Record{Op: "watch", Kind: succeeded, Snapshot: 5, Batches: []Batch{{Until: 11}}})
	}},
	{"a watch with a foreign change", "instead of []", func(s *scene) {
		s.call(Record{Op: "watch", Kind: succeeded, Snapshot: 5, Batches: []Batch{{[]Change{{Key: "k"}}, 11}}})
	}},
	{"a key that expires", "", func(s *scene) {
		s.put(10, "k", "e;").Writes[0].TTL = 2 * second
		s.commit(after(9, 2*second), after(9, 2*second)+1, "k", "")
	}},
	{"a key that expires early", "no call explains", func(s *scene) {
		s.put(10, "k", "e;").Writes[0].TTL = 2 * second
		s.commit(after(9, second), after(9, second)+1, "k", "")
	}},
	{"a lock with two holders", "no call explains", func(s *scene) {
		s.lock("ann", 10)
		s.lock("bob", 20)
	}},
	{"an error without a cause", "without such a cause", func(s *scene) { s.put(10, "k", "a;").Kind = undetermined }},
	{"an error with a cause", "", func(s *scene) {
		s.plan.Events = []Event{{What: "quota"}}
		s.call(Record{Kind: full})
	}},
	{"a success beyond a limit", "instead of", func(s *scene) { s.put(10, "k", "a;").must(tooLarge) }},
	{"runs without a rival", "nobody else writes", func(s *scene) {
		for range 3 {
			s.call(Record{Kind: repeated}).Began = 1
		}
	}},
}

func TestTheChecksFindWhatIsWrong(t *testing.T) {
	for _, tc := range scenes {
		t.Run(tc.name, func(t *testing.T) {
			var s scene
			tc.play(&s)
			failures := append(checkResults(&s.plan, s.records), checkHistory(s.records, s.feed.commits())...)
			if tc.want == "" {
				require.Empty(t, failures)
			} else {
				require.Contains(t, fmt.Sprint(failures), tc.want)
			}
		})
	}
}
