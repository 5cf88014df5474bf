//go:build e2e

// Package course tests that files written for TinyKV work here after the renames of docs/internals/course.md.
package course

import (
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
)

// The files in testdata use the renamed names. tools/course.sh reads the renames from the page.
func TestRenames(t *testing.T) {
	run := exec.Command("../../tools/course.sh", "testdata", "-v")
	run.Env = append(os.Environ(), "FLAGS=-run 'ConfState|Storage|TestCluster'|OfTheirOwn")
	out, err := run.CombinedOutput()
	require.NoError(t, err, "%s", out)
	for _, name := range []string{"TestConfState", "TestStorage", "TestCluster", "TestStoresHaveDisksOfTheirOwn"} {
		require.Contains(t, string(out), "--- PASS: "+name)
	}
}

func TestNoTestFiles(t *testing.T) {
	out, err := exec.Command("../../tools/course.sh", t.TempDir()).CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(out), "has no test files in raft, kv/server or kv/test_raftstore")
}
