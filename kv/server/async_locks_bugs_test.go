//go:build sim

package server

import (
	"testing"

	"github.com/shoal-kv/shoal/test/testkit/bugs"
)

// The simulator has a copy of these steps (sim/front_single.go), so it cannot find a bug in the server's.
func TestDeliberateBugsOfAsynchronousLocks(t *testing.T) {
	bugs.Catch(t, "TestAStoreEndsAnAsynchronousCommitForASingleCall", bugs.Bug{
		Name: "the client sees the lock", File: "received.go",
		Old: "s.endAsyncCommit(ctx, r, s.perform(ctx, r))", Broken: "s.perform(ctx, r)",
	})
	bugs.Catch(t, "TestAnAsynchronousCommitThatCannotEndStaysHidden", bugs.Bug{
		Name: "the client sees the lock after a failed sweep", File: "async_locks.go", Old: "t.Refuse(err)", Broken: "_ = t",
	})
}
