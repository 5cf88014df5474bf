//go:build sim

package txn

import (
	"testing"

	"github.com/shoal-kv/shoal/test/testkit/bugs"
)

// These bugs need equal timestamps, a gap or a late answer, which random runs of the simulator seldom have.
func TestDeliberateBugsOfValidations(t *testing.T) {
	bugs.Catch(t, "TestTwoCommitsAtOneTimestampDoNotMissEachOther", bugs.Bug{
		Name: "a writer with the same timestamp is not awaited", File: "../request/async_commit.go",
		Old: "t.order.wanted-1, t.order.wanted", Broken: "t.order.wanted-1, t.order.wanted-1",
	})
	bugs.Catch(t, "TestAValidationWaitsForABatchThatOvertakesIt", bugs.Bug{
		Name: "a later batch is not awaited", File: "../request/fetch_timestamp.go", Old: "x.memory.followBatches(t)", Broken: "",
	})
	bugs.Catch(t, "TestChangesWithoutRecordsFailTheValidation", bugs.Bug{
		Name: "gaps are ignored", File: "validation.go", Old: "return v.checkGaps()", Broken: "return nil",
	}, bugs.Bug{
		Name: "only the start is compared with the safe point", File: "kv_atomic.go",
		Old: "request.Result{Version: c.oldest()}", Broken: "request.Result{Version: c.req.Start}",
	})
	bugs.Catch(t, "TestAnEarlierAnswerProvesNoVersion", bugs.Bug{
		Name: "any answer of the scheduler is a proof", File: "../request/fetch_timestamp.go",
		Old: "o.wanted > x.issued+1 && !answer.serves(t) {", Broken: "false {",
	})
	bugs.Catch(t, "TestTheCacheHasTheLastRecordOfABatch", bugs.Bug{
		Name: "an overwritten record of a batch is cached", File: "../request/record_cache.go",
		Old: "key == nil && t.batch != nil", Broken: "false",
	})
	bugs.Catch(t, "TestFailingMembersOfABatch", bugs.Bug{
		Name: "two copies of a commit share a batch", File: "../request/batch.go",
		Old: "== t.needs.Prewrite.StartTS", Broken: "== 0",
	})
	bugs.Catch(t, "TestALongRangeIsValidatedWithoutLatches", bugs.Bug{
		Name: "any range is validated under latches", File: "kv_atomic.go",
		Old: "v.limit = maxVisitedUnderLatches", Broken: "",
	})
}

func TestDeliberateBugsOfBounds(t *testing.T) {
	bugs.Catch(t, "TestARepeatedPrewriteHasABoundAboveEarlierLeaders", bugs.Bug{
		Name: "existing locks need no new bound", File: "kv_prewrite.go",
		Old: "resp.MinCommitTs = c.least", Broken: "if resp.MinCommitTs = p.StartTS + 1; p.fresh { resp.MinCommitTs = c.least }",
	}, bugs.Bug{
		Name: "a bound waits for the scheduler", File: "kv_prewrite.go",
		Old: "needs.OptionalBound = c.returnsBound()", Broken: "needs.OptionalBound = false",
	})
	bugs.Catch(t, "TestWhoGetsNoBound", bugs.Bug{
		Name: "a failed asynchronous commit gets a bound", File: "kv_prewrite.go",
		Old: "&& !c.req.UseAsyncCommit && !c.req.TryOnePc", Broken: "",
	})
}
