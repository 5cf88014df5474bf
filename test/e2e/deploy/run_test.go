//go:build e2e

package deploy

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// patience is how long a script may take.
const patience = 3 * time.Minute

// machine runs scripts.
type machine interface {
	command(ctx context.Context, script string) *exec.Cmd
}

// try runs a script like an administrator's shell: it keeps exported variables for the next script.
func try(m machine, script string) (string, error) {
	ctx, cancel := context.WithTimeoutCause(context.Background(), patience, fmt.Errorf("it took %v", patience))
	defer cancel()
	cmd := m.command(ctx, "touch ~/.exported; . ~/.exported; set -eo pipefail\n"+script+
		"\nexport -p | grep SHOAL_ >~/.exported || true")
	cmd.WaitDelay = 10 * time.Second // processes that the script has started may keep its output open
	out, err := cmd.CombinedOutput()
	if cause := context.Cause(ctx); err != nil && cause != nil {
		err = cause
	}
	if err != nil {
		err = fmt.Errorf("%w: %s: %s", err, script, out)
	}
	return string(out), err
}

// run fails the test if the script fails.
func run(t testing.TB, m machine, script string) string {
	t.Helper()
	out, err := try(m, script)
	require.NoError(t, err)
	return out
}

// becomes repeats a script until its output has all the words.
func becomes(t testing.TB, m machine, script string, words ...string) {
	t.Helper()
	var out string
	var err error
	if !assert.Eventually(t, func() bool {
		out, err = try(m, script)
		for _, word := range words {
			if !strings.Contains(out, word) {
				return false
			}
		}
		return err == nil
	}, patience, 200*time.Millisecond) {
		require.FailNow(t, "the last answer", "%v: %v: %s", words, err, out)
	}
	t.Logf("%s\n%.2000s", script, out)
}

// runOn runs a block on those of its machines that exist.
func (b block) runOn(t testing.TB, machines []machine) {
	t.Helper()
	b.machines = slices.DeleteFunc(slices.Clone(b.machines), func(n int) bool { return n > len(machines) })
	if b.inTurn {
		for _, n := range b.machines {
			run(t, machines[n-1], b.on(n))
			becomes(t, machines[0], "shoal ctl region check pending-peer", "none")
		}
		return
	}
	require.NoError(t, inParallel(b.machines, func(n int) error {
		_, err := try(machines[n-1], b.on(n))
		return err
	}), b.section)
}
