//go:build e2e

package compat

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

const modulePath = "github.com/shoal-kv/shoal"

// This test installs Shoal like a user: with go install from a git URL, and as a dependency of a module with
// a test that uses package shoaltest. Both work without a C compiler.
func TestInstallFromGit(t *testing.T) {
	size.OnlyFull(t) // it compiles Shoal twice; examples is the small test of a module that depends on it
	process.NeedCommit(t, "HEAD")
	g := publish(t)
	bin := t.TempDir()
	g.run(bin, "install", modulePath+"/cmd/shoal@"+g.commit)
	out, err := exec.Command(filepath.Join(bin, "shoal"), "--version").CombinedOutput()
	require.NoError(t, err, string(out))
	require.Contains(t, string(out), g.commit[:12])
	require.Regexp(t, `Build Time: +\d{4}-`, string(out))

	user := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(user, "go.mod"), []byte("module example.com/user\n\ngo 1.27.0\n"),
		0o644))
	require.NoError(t, os.WriteFile(filepath.Join(user, "user_test.go"), []byte(`package user

import (
	"testing"

	"github.com/shoal-kv/shoal/shoaltest"
)

func TestCluster(t *testing.T) {
	if shoaltest.Start(t).PD() == "" {
		t.Fatal("no scheduler")
	}
}
`), 0o644))
	g.run(user, "get", modulePath+"/shoaltest@"+g.commit)
	g.run(user, "test", "-mod=mod", "./...")
}

// published is a copy of the tree in a separate git repository, which the go command finds at the module's
// URL.
type published struct {
	t              *testing.T
	commit, config string
}

func publish(t *testing.T) *published {
	dir := t.TempDir()
	repo := filepath.Join(dir, "repo")
	git := func(args ...string) string {
		cmd := exec.Command("git", append([]string{
			"-C", "../..", "-c", "user.name=test", "-c", "user.email=test@localhost",
		}, args...)...)
		cmd.Env = append(os.Environ(), "GIT_INDEX_FILE="+filepath.Join(dir, "index"))
		out, err := cmd.Output()
		require.NoError(t, err, "git %s", args)
		return strings.TrimSpace(string(out))
	}
	// This commits the present files without parents, whatever is committed. It uses a separate index, so the
	// developer's index does not change.
	git("read-tree", "HEAD")
	git("add", "--all")
	tree := git("write-tree")
	commit := git("commit-tree", tree, "-m", "the present tree")
	git("init", "--quiet", "--bare", "--initial-branch=main", repo)
	git("push", "--quiet", repo, commit+":refs/heads/main")

	config := filepath.Join(dir, "gitconfig")
	require.NoError(t, os.WriteFile(config, fmt.Appendf(nil,
		"[url \"file://%s\"]\n\tinsteadOf = https://%s\n", repo, modulePath), 0o644))
	g := &published{t: t, commit: commit, config: config}
	t.Cleanup(g.forget(g.output("", "env", "GOMODCACHE")))
	return g
}

func (g *published) output(dir string, args ...string) string {
	cmd := exec.CommandContext(context.Background(), "go", args...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOBIN="+dir, "GOFLAGS=-modcacherw", "GOWORK=off",
		"GOPRIVATE="+modulePath,
		"GIT_CONFIG_GLOBAL="+g.config, "GIT_ALLOW_PROTOCOL=file:https")
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	require.NoError(g.t, err, "go %s\n%s%s", args, out, &stderr)
	return strings.TrimSpace(string(out))
}

func (g *published) run(dir string, args ...string) { g.output(dir, args...) }

// forget removes from the module cache what the test has added, unless it was there before.
func (g *published) forget(cache string) func() {
	url := fmt.Sprintf("%x", sha256.Sum256([]byte("git:https://"+modulePath)))
	var mine []string
	for _, path := range []string{
		"cache/download/" + modulePath, "cache/vcs/" + url, "cache/vcs/" + url + ".info",
		"cache/vcs/" + url + ".lock",
	} {
		if _, err := os.Stat(filepath.Join(cache, path)); os.IsNotExist(err) {
			mine = append(mine, filepath.Join(cache, path))
		}
	}
	return func() {
		versions, err := filepath.Glob(filepath.Join(cache, modulePath+"@*"+g.commit[:12]))
		require.NoError(g.t, err)
		for _, path := range append(mine, versions...) {
			require.NoError(g.t, os.RemoveAll(path))
		}
	}
}
