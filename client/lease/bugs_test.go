//go:build sim

package lease

import (
	"testing"

	"github.com/shoal-kv/shoal/test/testkit/bugs"
)

func TestDeliberateLeaseBugs(t *testing.T) {
	bugs.Catch(t, "TestSimulatedLeases", bugs.Bug{
		Name: "renewal-revives", File: "lease.go", Symptom: "has come back",
		Old:    "if err := cmp.Or(err, l.checkUsable()); err != nil {",
		Broken: "if l != nil { l.Ended = false }; if err := cmp.Or(err, l.checkUsable()); err != nil {",
	}, bugs.Bug{
		Name: "expiry-compares-no-versions", File: "keys.go", Symptom: "the permanent key",
		Old:    "return sameWrite &&",
		Broken: "return (sameWrite || true) &&",
	}, bugs.Bug{
		Name: "no-grace", File: "visit.go", Symptom: "no grace after an outage",
		Old:    "maxGraces = 3",
		Broken: "maxGraces = 0",
	}, bugs.Bug{
		Name: "put-with-ended-lease", File: "keys.go", Symptom: "a put with an ended lease",
		Old:    "cmp.Or(err, t.parseLease(row).checkUsable())",
		Broken: "cmp.Or(err); _ = row",
	}, bugs.Bug{
		Name: "expiry-during-restore", File: "restore.go", Symptom: "the checksum of a restore",
		Old:    "if newest == 0 {",
		Broken: "if true {",
	}, bugs.Bug{
		Name: "skipped-timestamps-count", File: "sweeper.go", Symptom: "expired early",
		Old:    "maxAhead = 10 * time.Second",
		Broken: "maxAhead = 0",
	})
}
