//go:build clients

package sdk

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/process"
)

// TestTheFixtures runs the manual's tests with each installed package. Their clusters leave nothing behind.
func TestTheFixtures(t *testing.T) {
	t.Parallel()
	packages, python := inCheckout(t, "bin/sdk/package"), inCheckout(t, "bin/sdk/venv/bin/python")
	for _, recipe := range []struct{ kind, file, install, run, passed string }{
		{
			"python", "test_visits.py", python + " -m pip install -q --no-deps --target site " + packages + "/*.whl",
			"PYTHONPATH=site " + python + " -B -m pytest test_visits.py", "2 passed",
		},
		{"js", "visits.test.mjs", "npm init --yes; npm install " + packages + "/*.tgz", "node --test", "pass 2"},
	} {
		t.Run(recipe.kind, func(t *testing.T) {
			t.Parallel()
			dir, temporary := t.TempDir(), t.TempDir()
			program := blocks(t, "docs/library/shoaltest.md", recipe.kind)[0]
			require.NoError(t, os.WriteFile(filepath.Join(dir, recipe.file), []byte(program), 0o600))
			shell(t, dir, recipe.install)
			require.Contains(t, shell(t, dir, "SHOAL_BIN="+process.Binary(t)+" TMPDIR="+temporary+" "+recipe.run), recipe.passed)
			require.Eventually(t, func() bool {
				left, err := filepath.Glob(filepath.Join(temporary, "shoal-playground-[0-9]*"))
				return err == nil && len(left) == 0
			}, timeout, often)

			missing := exec.CommandContext(t.Context(), "bash", "-c", "SHOAL_BIN=./absent "+recipe.run)
			missing.Dir = dir
			out, err := missing.CombinedOutput()
			require.Error(t, err)
			require.Contains(t, string(out), "cannot run ./absent: put shoal on the PATH")
		})
	}
}
