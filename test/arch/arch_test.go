package arch

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestArchitecture reads the whole tree once and checks all rules of the architecture.
func TestArchitecture(t *testing.T) {
	root, err := filepath.Abs("../..")
	require.NoError(t, err)
	readDirectories(t, root)
	listed, err := List(root, "./...")
	require.NoError(t, err)

	var own []Listed
	for _, p := range listed {
		if _, ok := inModule(p.ImportPath); ok {
			own = append(own, p)
		}
	}
	require.NotEmpty(t, own)

	bad := CheckImports(own)
	loader, pure := NewLoader(listed), 0
	for _, p := range own {
		if p.Error != nil {
			t.Errorf("%s: %s", p.ImportPath, p.Error.Err)
			continue
		}
		parsed, err := loader.Parse(p.ImportPath, p.Dir, p.GoFiles)
		if err != nil {
			t.Errorf("%s: %v", p.ImportPath, err)
			continue
		}
		bad = append(bad, CheckConventions(parsed)...)
		bad = append(bad, CheckSurface(parsed)...)
		if IsLogged(p.ImportPath) {
			bad = append(bad, CheckUserData(parsed)...)
		}
		if IsPure(p.ImportPath) {
			pure++
			bad = append(bad, CheckPurity(parsed)...)
		}
	}
	require.NotZero(t, pure, "no deterministic package was found: do pureRooms still name the tree's folders?")
	for _, v := range bad {
		t.Errorf("%s", strings.TrimPrefix(v.String(), root+"/"))
	}
}

// readDirectories opens every directory of the tree. The test cache does not track the files that the go
// command reads, but it tracks what this test reads itself. Therefore the test runs again if there is a new
// file anywhere.
func readDirectories(t *testing.T, root string) {
	require.NoError(t, filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && (strings.HasPrefix(d.Name(), ".") || path == filepath.Join(root, "bin")) {
			return filepath.SkipDir
		}
		return err
	}))
}

// TestImportsAreRefused shows that each import rule can fail, and what it allows.
func TestImportsAreRefused(t *testing.T) {
	const m = Module + "/"
	for _, tc := range []struct {
		name, from, to string
		want           string // part of the message; empty means allowed
	}{
		{"down", m + "kv/raftstore", m + "raft", ""},
		{"inside a room", m + "kv/raftstore/machine", m + "kv/raftstore/logstore", ""},
		{"ground rooms share", m + "kv/config", m + "log", ""},
		{"up", m + "raft", m + "kv/raftstore", "upward, from layer 2 to layer 3"},
		{"up by two", m + "kv/storage/raftkv", m + "kv/server", "upward"},
		{"up from the ground", m + "log", m + "raft", "upward"},
		{"up from the cellar", m + "internal/errcode", m + "proto/fields", "from a lower top folder"},
		{"sideways", m + "raft", m + "kv/engine", "sideways"},
		{"tests are nobody's", m + "kv/server", m + "kv/test_raftstore", "upward"},
		{"no layer", m + "attic", "fmt", "has no layer"},
		{"into no layer", m + "kv/server", m + "attic", "has no layer"},
		{"a name that only begins alike", m + "rafty", "fmt", "has no layer"},
		{"kv and scheduler", m + "kv/raftstore", m + "scheduler/client", "may use both kv and scheduler"},
		{"the simulator", m + "sim", m + "scheduler/cluster", ""},
		{"scheduler and kv", m + "scheduler/cluster", m + "kv/keys", "does not depend on the packages of a store"},
		{"a machine and a shell", m + "kv/raftstore/machine/apply", m + "kv/raftstore/transport", "belong to the shells"},
		{"the client in the product", m + "kv/server", "github.com/tikv/client-go/v2/rawkv", "public client"},
		{"the client in a command", m + "cli/bench", "github.com/tikv/client-go/v2/rawkv", ""},
		{"the client in ctl", m + "cli/ctl", "github.com/tikv/client-go/v2/rawkv", "public client"},
		{"the client in a service", m + "services/backup", m + "client/rawclient", "public client"},
		{"the control plane's client", m + "scheduler/client", "github.com/tikv/pd/client", "public client"},
		{"pebble", m + "kv/raftstore/logstore", "github.com/cockroachdb/pebble/v2", "pebble"},
		{"pebble at home", m + "kv/engine/pebbledb", "github.com/cockroachdb/pebble/v2/vfs", ""},
		{"badger", m + "kv/engine", "github.com/Connor1996/badger", "badger"},
		{"etcd", m + "scheduler/cluster", "go.etcd.io/etcd/client/v3", "etcd"},
		{"etcd at home", m + "scheduler/meta", "go.etcd.io/etcd/server/v3/embed", ""},
		{"the other's logger", m + "kv/server", "github.com/pingcap/log", "global logger"},
		{"a test may", m + "test/e2e/robustness", "github.com/tikv/client-go/v2/rawkv", ""},
		{"others' packages", "example.com/x", m + "kv/server", ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			bad := CheckImports([]Listed{{ImportPath: tc.from, Imports: []string{tc.to}}})
			if tc.want == "" {
				require.Empty(t, bad)
				return
			}
			require.NotEmpty(t, bad)
			require.Contains(t, fmt.Sprint(bad), tc.want)
		})
	}
}

// A rule also covers what a package imports through another one.
func TestIndirectImportsAreRefused(t *testing.T) {
	const m = Module + "/"
	bad := CheckImports([]Listed{
		{ImportPath: m + "scheduler/server", Imports: []string{m + "proto/gc"}},
		{ImportPath: m + "proto/gc", Imports: []string{m + "kv/keys"}},
	})
	require.Contains(t, fmt.Sprint(bad), "scheduler/server: imports "+m+"kv/keys: the scheduler does not depend")
}

// TestPurityIsRefused and the next test check the syntax rules with fixtures: every marked line gets its
// message, and no other line gets one.
func TestPurityIsRefused(t *testing.T) { requireWanted(t, "impure.go", CheckPurity) }

func TestConventionsAreRefused(t *testing.T) {
	requireWanted(t, "rude.go", CheckConventions)
	requireWanted(t, "generated.go", CheckConventions)
}

func TestPurePackages(t *testing.T) {
	for path, want := range map[string]bool{
		Module + "/raft":                       true,
		Module + "/raft/quorum":                true,
		Module + "/raft/rafttest":              false,
		Module + "/kv/raftstore":               false,
		Module + "/kv/raftstore/machine":       true,
		Module + "/kv/raftstore/machine/inner": true,
		"example.com/raft":                     false,
	} {
		require.Equal(t, want, IsPure(path), path)
	}
}

func TestBrokenPackagesAreReported(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "x.go"), []byte("package x\nvar y int = z\n"), 0o600))
	_, err := NewLoader(nil).Parse("x", dir, []string{"x.go"})
	require.ErrorContains(t, err, "undefined: z")
}

var wantComment = regexp.MustCompile(`// want(-above)? "([^"]+)"`)

func requireWanted(t *testing.T, name string, check func(*Package) []Violation) {
	t.Helper()
	listed, err := List(".", "std", Module+"/internal/userdata")
	require.NoError(t, err)
	p, err := NewLoader(listed).Parse("fixture", "testdata", []string{name})
	require.NoError(t, err)

	got := map[string]string{}
	for _, v := range check(p) {
		line := v.Where[:strings.LastIndex(v.Where, ":")]
		got[line] += v.What + "\n"
	}
	source, err := os.ReadFile(filepath.Join("testdata", name))
	require.NoError(t, err)
	for i, text := range strings.Split(string(source), "\n") {
		m := wantComment.FindStringSubmatch(text)
		if m == nil {
			continue
		}
		line := i + 1
		if m[1] != "" {
			line--
		}
		where := fmt.Sprintf("%s:%d", filepath.Join("testdata", name), line)
		require.Contains(t, got[where], m[2], where)
		delete(got, where)
	}
	require.Empty(t, got, "complaints that nobody asked for")
}

func TestBytesInMessagesAreFound(t *testing.T) { requireWanted(t, "user_data.go", CheckUserData) }
