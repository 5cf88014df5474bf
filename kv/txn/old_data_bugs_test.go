//go:build sim

package txn

import (
	"testing"

	"github.com/shoal-kv/shoal/test/testkit/bugs"
)

func TestDeliberateBugsInOldData(t *testing.T) {
	bugs.Catch(t, "TestReadsOfOldDataAgainstModel", bugs.Bug{
		Name: "search-ends-before-its-key", File: "mvcc/reader.go",
		Old:    "r.records.SetLimit(r.after(key))",
		Broken: "r.records.SetLimit(key)",
	}, bugs.Bug{
		Name: "reverse-scan-forgets-new-versions", File: "mvcc/backward.go",
		Old:    "b.seeks = jumpAfter",
		Broken: "b.lend(key); return &b.copied",
	}, bugs.Bug{
		Name: "search-for-locks-stops-before-a-key", File: "mvcc/scanner.go",
		Old:    "s.locks.reach(s.after(recorded))",
		Broken: "s.locks.reach(recorded)",
	}, bugs.Bug{
		Name: "scan-takes-a-limit-for-the-end", File: "mvcc/walk.go",
		Old:    "case w.AtLimit():",
		Broken: "case w.AtLimit() && !w.reverse:",
	}, bugs.Bug{
		Name: "rows-share-a-key", File: "scan_answer.go",
		Old:    "a.pairs.add(a.pairs.Clone(key),",
		Broken: "a.pairs.add(key,",
	})
	bugs.Catch(t, "TestGCSkipsUnchangedKeys", bugs.Bug{
		Name: "gc-sees-only-new-versions", File: "kv_gc.go",
		Old:    "versions = mvcc.NewReader(snap)",
		Broken: "_ = versions",
	})
}
