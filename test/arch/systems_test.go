//go:build e2e

package arch

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestReplicaCompilesEverywhere checks the module examples for all systems that package replica supports. It
// imports the package as a user's program does, from outside.
func TestReplicaCompilesEverywhere(t *testing.T) {
	readDirectories(t, "../..")
	cache := newSyntaxCache()
	for _, s := range []System{ // Linux on amd64 or arm64 is where all other tests run
		{"linux", "arm64"},
		{"darwin", "amd64"},
		{"darwin", "arm64"},
		{"windows", "amd64"},
		{"windows", "arm64"},
	} {
		t.Run(s.OS+"-"+s.Arch, func(t *testing.T) {
			bad, err := cache.checkSystem("../../examples", "./...", s)
			require.NoError(t, err)
			require.Empty(t, bad)
		})
	}
}

func TestOtherSystemsAreChecked(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string) {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	write("go.mod", "module example.com/outside\n")
	write("main.go", "package main\n\nimport \"syscall\"\n\nfunc main() { _ = syscall.Gettid() }\n")
	check := func(os, arch string) string {
		bad, err := CheckSystem(dir, ".", System{os, arch})
		require.NoError(t, err)
		return fmt.Sprint(bad)
	}
	require.Equal(t, "[]", check("linux", "arm64"))
	require.Contains(t, check("windows", "amd64"), "undefined: syscall.Gettid")
	write("other.go", "package main\n\nimport _ \"example.com/missing\"\n")
	require.Contains(t, check("linux", "arm64"), "example.com/missing")
}
