package process

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// ReleaseBinary returns the binary of a commit.
func ReleaseBinary(t testing.TB, commit string) string {
	return CachedBuild(t, commit, "shoal", func(source, bin string) { BuildAt(t, source, bin) })
}

// CachedBuild returns a file or directory that build makes from the source of a commit. It keeps that in the
// user's cache directory, which all clones share, so name must change whenever the result would.
func CachedBuild(t testing.TB, commit, name string, build func(source, bin string)) string {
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
	if err := os.Rename(filepath.Join(staging, name), bin); !errors.Is(err, fs.ErrExist) { // another run was faster
		require.NoError(t, err)
	}
	return bin
}

// checkOut returns a temporary directory with the files of a commit.
func checkOut(t testing.TB, commit string) string {
	NeedCommit(t, commit)
	top, err := exec.Command("git", "rev-parse", "--show-toplevel").Output()
	require.NoError(t, err)
	source, err := exec.Command("git", "-C", string(bytes.TrimSpace(top)), "archive", commit).Output()
	require.NoError(t, err)
	dir := t.TempDir()
	extract := exec.Command("tar", "-x", "-C", dir)
	extract.Stdin = bytes.NewReader(source)
	out, err := extract.CombinedOutput()
	require.NoError(t, err, string(out))
	return dir
}

// NeedCommit skips the test in a source archive, and in a shallow clone that lacks the commit.
func NeedCommit(t testing.TB, commit string) {
	if err := exec.Command("git", "cat-file", "-e", commit+"^{commit}").Run(); err != nil {
		t.Skipf("needs commit %s of the git history; `git fetch --unshallow` completes a shallow clone (%v)", commit, err)
	}
}
