//go:build sim

package keyclient

import (
	"testing"

	"github.com/shoal-kv/shoal/test/testkit/bugs"
)

// The simulator has the client's other deliberate bugs (sim/bugs_own_test.go).
func TestDeliberateBugsOfTheClient(t *testing.T) {
	bugs.Catch(t, "TestAPushedCommitIsValidatedAgain", bugs.Bug{
		Name: "a pushed commit is not validated", File: "two_phases.go",
		Old: "x.validate(slices.Clone(reads), commitTS); err != nil", Broken: "x.validate(reads[:len(reads)>>pushes], commitTS); err != nil",
	})
	bugs.Catch(t, "TestAWrittenKeyIsValidatedFromItsRead", bugs.Bug{
		Name: "the prewrite replaces the validation", File: "two_phases.go",
		Old: "w.Read && x.ReadAt < x.Start", Broken: "w.Read && x.ReadAt > x.Start",
	})
	bugs.Catch(t, "TestARollbackBelowTheSafePointIsUndetermined", bugs.Bug{
		Name: "gc is ignored", File: "commit.go", Old: "err = x.checkKept(ctx)", Broken: "",
	}, bugs.Bug{
		Name: "an undetermined commit is rolled back", File: "two_phases.go",
		Old: " && errcode.Of(err) != errcode.Undetermined {", Broken: " {",
	})
	bugs.Catch(t, "TestACommitIsAboveAllBounds", bugs.Bug{
		Name: "only the last bound counts", File: "two_phases.go", Old: "max(x.bound, resp.MinCommitTs)", Broken: "resp.MinCommitTs",
	}, bugs.Bug{
		Name: "one bound is enough", File: "two_phases.go", Old: "x.unbounded || resp.MinCommitTs == 0", Broken: "x.bound == 0 && resp.MinCommitTs == 0",
	}, bugs.Bug{
		Name: "a bound counts as issued", File: "two_phases.go", Old: "x.bound - 1", Broken: "x.bound",
	})
	bugs.Catch(t, "TestTheOutcomeOfAParallelCommit", bugs.Bug{
		Name: "an unclear refusal is a rollback", File: "two_phases.go", Old: "x.mayStillLock = isUnclear(call, e)", Broken: "",
	}, bugs.Bug{
		Name: "an ordinary lock decides", File: "parallel.go", Old: "case x.unbounded:", Broken: "case false:",
	}, bugs.Bug{
		Name: "an ordinary lock decides after a lost answer", File: "parallel.go", Old: "if ordinary {", Broken: "if ordinary && false {",
	})
	bugs.Catch(t, "TestWhatCommitsInParallel", bugs.Bug{
		Name: "a parallel commit skips a validation", File: "parallel.go", Old: " || len(x.Keys)+len(x.Ranges) > 0", Broken: "",
	})
	bugs.Catch(t, "TestAnAsynchronousCommitIsRecovered", bugs.Bug{
		Name: "only the primary lock counts", File: "resolve.go", Old: "commitTS = max(commitTS, l.MinCommitTs)", Broken: "",
	})
}
