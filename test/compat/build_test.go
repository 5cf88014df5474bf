//go:build e2e

package compat

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/test/testkit/process"
)

// earlierReleases returns the releases before this tree, the oldest first.
func earlierReleases() []feature.Release {
	all := feature.Releases()
	return all[:len(all)-1]
}

// previousRelease returns the latest release before this tree.
func previousRelease() feature.Release {
	all := earlierReleases()
	return all[len(all)-1]
}

// requireRelease fails unless an earlier release has this name.
func requireRelease(t *testing.T, name string) {
	named := func(r feature.Release) bool { return r.Name == name }
	require.True(t, slices.ContainsFunc(earlierReleases(), named), "feature.Releases has no commit for %q", name)
}

// releaseBinary returns the binary of a commit.
func releaseBinary(t *testing.T, commit string) string {
	return cachedBuild(t, commit, "shoal", func(source, bin string) { process.BuildAt(t, source, bin) })
}

// cachedBuild returns a program that build makes from the source of a commit. It keeps the program in the
// user's cache directory, which all clones share, so name must change whenever the result would.
func cachedBuild(t *testing.T, commit, name string, build func(source, bin string)) string {
	cache, err := os.UserCacheDir()
	require.NoError(t, err)
	dir := filepath.Join(cache, "shoal", "releases", commit)
	bin := filepath.Join(dir, name)
	if _, err := os.Stat(bin); err == nil {
		return bin
	}
	source := checkOut(t, commit)
	require.NoError(t, os.MkdirAll(dir, 0o755))
	staging, err := os.MkdirTemp(dir, "building-") // another run never sees half a program
	require.NoError(t, err)
	defer os.RemoveAll(staging)
	build(source, filepath.Join(staging, name))
	require.NoError(t, os.Rename(filepath.Join(staging, name), bin))
	return bin
}

// checkOut returns a temporary directory with the files of a commit.
func checkOut(t *testing.T, commit string) string {
	needCommit(t, commit)
	source, err := exec.Command("git", "-C", "../..", "archive", commit).Output()
	require.NoError(t, err)
	dir := t.TempDir()
	extract := exec.Command("tar", "-x", "-C", dir)
	extract.Stdin = bytes.NewReader(source)
	out, err := extract.CombinedOutput()
	require.NoError(t, err, string(out))
	return dir
}

// needCommit skips the test in a source archive, and in a shallow clone that lacks the commit.
func needCommit(t *testing.T, commit string) {
	if err := exec.Command("git", "-C", "../..", "cat-file", "-e", commit+"^{commit}").Run(); err != nil {
		t.Skipf("needs commit %s of the git history; `git fetch --unshallow` completes a shallow clone (%v)", commit, err)
	}
}
