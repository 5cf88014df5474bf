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
	bugs.Catch(t, "TestAnAsynchronousCommitIsRecovered", bugs.Bug{
		Name: "only the primary lock counts", File: "resolve.go", Old: "commitTS = max(commitTS, l.MinCommitTs)", Broken: "",
	})
}
