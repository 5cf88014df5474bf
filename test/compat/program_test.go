//go:build e2e

package compat

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/process"
)

// program is a command in testdata, which can be built with the packages of a release.
type program struct {
	dir   string
	files []string
}

// ofThisTree builds the program with the present packages.
func (p program) ofThisTree(t *testing.T) string {
	bin := filepath.Join(t.TempDir(), "program")
	p.build(t, p.dir, bin)
	return bin
}

// ofRelease builds the program with the packages of a commit.
func (p program) ofRelease(t *testing.T, commit string) string {
	sum := sha256.New()
	for _, file := range p.files {
		source, err := os.ReadFile(filepath.Join(p.dir, file))
		require.NoError(t, err)
		sum.Write(source)
	}
	return process.CachedBuild(t, commit, fmt.Sprintf("%s-%x", filepath.Base(p.dir), sum.Sum(nil)), func(root, bin string) {
		dir := filepath.Join(root, "client", "program") // where it may import client/internal
		require.NoError(t, os.CopyFS(dir, os.DirFS(p.dir)))
		p.build(t, dir, bin)
	})
}

func (p program) build(t *testing.T, dir, bin string) {
	build := process.GoBuild(dir, "off", append([]string{"-o", bin}, p.files...)...)
	out, err := build.CombinedOutput()
	require.NoError(t, err, string(out))
}
