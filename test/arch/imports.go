package arch

import (
	"fmt"
	"slices"
	"strings"
)

// layer is a group of packages with its height. A package belongs to the layer with the longest matching
// path.
type layer struct {
	path   string
	height int
}

// sharedHeight is the only height at which layers may import each other; above it, a layer imports only lower
// ones.
const sharedHeight = 1

// tests is the height of packages that exist only for tests: they may import everything.
const tests = 13

// layers lists all layers of the architecture. A package without a layer is a violation: add it here first.
var layers = []layer{
	{"proto", sharedHeight},
	{"audit", sharedHeight},
	{"internal", sharedHeight},
	{"log", sharedHeight},
	{"tuple", sharedHeight},
	{"rpc", sharedHeight},
	{"kv/keys", sharedHeight},
	{"kv/config", sharedHeight},
	{"kv/fair", sharedHeight},
	{"kv/internal/newest", sharedHeight},
	{"client/lease", sharedHeight},
	{"client/keyclient", 2},
	{"raft", 2},
	{"kv/engine", 2},
	{"kv/readers", 2},
	{"scheduler", 2},
	{"kv/raftstore", 3},
	{"kv/storage", 4},
	{"replica", 4},
	{"kv/request", 5},
	{"kv/closed", 5},
	{"kv/datakind", 5},
	{"kv/rawkv", 6},
	{"kv/txn", 6},
	{"kv/commands", 7},
	{"kv/ingest", 7},
	{"kv/feed", 7},
	{"client", 7},
	{"kv/server", 8},
	{"watch", 8},
	{"sim", 9},
	{"kv/node", 9},
	{"services", 9},
	{"local", 10},
	{"spool", 10},
	{"replica/replicatest", 10},
	{"cli", 11},
	{"cmd", 12},
	{"tools", tests},
	{"kv/test_raftstore", tests},
	{"shoaltest", tests},
	{"test", tests},
}

// floors lists the top folders from the cellar to the roof. No package imports from a later folder, so the
// folders alone show a newcomer what depends on what.
var floors = []string{
	"tuple", "internal", "log", "rpc", "proto", "audit", "raft", "scheduler", "kv", "client", "sim",
	"replica", "watch", "spool", "services", "local", "cli", "cmd",
}

func floorOf(path string) int {
	top, _, _ := strings.Cut(path, "/")
	return slices.Index(floors, top)
}

// importRule restricts which layers may import a library or one of this module's packages.
type importRule struct {
	// what are import paths, including everything below them. A path without a dot in its first element is in
	// this module.
	what []string
	// from limits the rule to importers in these layers; empty means all.
	from []string
	// allowed are the layers that may import it nevertheless; layers for tests always may.
	allowed []string
	// indirect applies the rule also to what the imported packages import.
	indirect bool
	why      string
}

var importRules = []importRule{
	{
		what: []string{"scheduler"}, from: []string{"kv"}, indirect: true,
		why: "only sim, local, cmd and tests may use both kv and scheduler",
	},
	{
		what: []string{"scheduler"}, from: []string{"replica"}, indirect: true,
		why: "a program with a replicated state machine has no scheduler",
	},
	{
		what: []string{"kv"}, from: []string{"scheduler"}, indirect: true,
		why: "the scheduler does not depend on the packages of a store",
	},
	{
		what: []string{"scheduler/machine", "scheduler/schedule/operator"}, from: []string{"scheduler/api", "cli/ctl"},
		indirect: true,
		why:      "the public JSON and its clients do not need what decides",
	},
	{
		what: []string{"kv/raftstore/transport", "kv/raftstore/snapfile"}, from: []string{"kv/raftstore/machine"},
		why: "machines decide; files and streams belong to the shells around them",
	},
	{
		what:    []string{"github.com/tikv/client-go", "github.com/tikv/pd/client", "client/rawclient"},
		allowed: []string{"client/rawclient", "spool", "cli/spoolcmd", "cli/bench"},
		why:     "the public client is for benchmarks, tests, and the spool, whose Options.Connect returns one",
	},
	{
		what: []string{"github.com/cockroachdb/pebble"}, allowed: []string{"kv/engine/pebbledb"},
		why: "only the implementation of the engine interface uses pebble",
	},
	{
		what:    []string{"github.com/Connor1996/badger", "github.com/dgraph-io/badger"},
		allowed: []string{"kv/engine/badgerdb"},
		why:     "only the implementation of the engine interface uses badger",
	},
	{
		what: []string{"github.com/minio/minio-go", "filippo.io/age"}, allowed: []string{"services/backup/storage"},
		why: "only the command that makes backups knows object stores and their keys",
	},
	{
		what: []string{"github.com/minio/minio-go", "filippo.io/age"}, from: []string{"replica"}, indirect: true,
		why: "a program with a replicated state machine links nothing for backups",
	},
	{
		what:    []string{"go.etcd.io/etcd", "go.etcd.io/raft"},
		allowed: []string{"scheduler/meta", "scheduler/server", "cli/bench", "client/rawclient"},
		why:     "etcd stays behind scheduler/meta and scheduler/server; bench compares with it, and TiKV's client reads a key",
	},
	{
		what: []string{"go.etcd.io/bbolt"}, allowed: []string{"scheduler/meta", "scheduler/server", "replica/boltstore"},
		why: "bbolt has the file of etcd, and that of a host whose program chooses it",
	},
	{
		what:    []string{"github.com/pingcap/log"},
		allowed: []string{"log", "cmd/shoal", "cli", "client"},
		why:     "it has a global logger; package log makes loggers, which are passed to their users",
	},
}

// CheckImports reports every import of a higher layer or of another layer with the same height, and every
// import that violates a rule. It ignores the imports of tests, which may import everything.
func CheckImports(pkgs []Listed) []Violation {
	var bad []Violation
	for _, p := range pkgs {
		own, ok := inModule(p.ImportPath)
		if !ok {
			continue
		}
		at := layerOf(own)
		if at == nil {
			bad = append(bad, Violation{p.ImportPath, "has no layer: add it to layers in test/arch/imports.go"})
			continue
		}
		if at.height == tests {
			continue
		}
		for _, imported := range p.Imports {
			if what := checkStep(at, imported); what != "" {
				bad = append(bad, Violation{p.ImportPath, what})
			}
		}
		for _, f := range importRules {
			imports := p.Imports
			if f.indirect {
				imports = reachable(pkgs, p)
			}
			for _, imported := range imports {
				if f.crossed(own, imported) {
					bad = append(bad, Violation{p.ImportPath, fmt.Sprintf("imports %s: %s", imported, f.why)})
				}
			}
		}
	}
	return bad
}

// reachable returns what a package imports, directly and through other packages of the module.
func reachable(pkgs []Listed, from Listed) (found []string) {
	imports := make(map[string][]string, len(pkgs))
	for _, p := range pkgs {
		imports[p.ImportPath] = p.Imports
	}
	seen := map[string]bool{}
	for next := slices.Clone(from.Imports); len(next) > 0; next = next[1:] {
		if !seen[next[0]] {
			seen[next[0]] = true
			found = append(found, next[0])
			next = append(next, imports[next[0]]...)
		}
	}
	return found
}

// checkStep describes the violation of an import between layers. It returns an empty string if the import is
// allowed.
func checkStep(from *layer, imported string) string {
	path, ok := inModule(imported)
	if !ok {
		return ""
	}
	to := layerOf(path)
	switch {
	case to == nil:
		return fmt.Sprintf("imports %s, which has no layer", imported)
	case to.path == from.path:
		return ""
	case to.height > from.height:
		return fmt.Sprintf("imports %s: upward, from layer %d to layer %d", imported, from.height, to.height)
	case to.height == from.height && to.height != sharedHeight:
		return fmt.Sprintf("imports %s: sideways in layer %d", imported, from.height)
	case floorOf(path) > floorOf(from.path):
		return fmt.Sprintf("imports %s: upward, from a lower top folder", imported)
	}
	return ""
}

func (f *importRule) crossed(own, imported string) bool {
	if len(f.from) > 0 && !underAny(own, f.from) {
		return false
	}
	if underAny(own, f.allowed) {
		return false
	}
	for _, what := range f.what {
		if !strings.Contains(strings.SplitN(what, "/", 2)[0], ".") {
			what = Module + "/" + what
		}
		if under(imported, what) {
			return true
		}
	}
	return false
}

// layerOf returns the layer of a path inside the module, or nil if there is none.
func layerOf(path string) *layer {
	var found *layer
	for i := range layers {
		f := &layers[i]
		if under(path, f.path) && (found == nil || len(f.path) > len(found.path)) {
			found = f
		}
	}
	return found
}

// inModule removes the module's path; it returns false for packages of other modules.
func inModule(path string) (string, bool) { return strings.CutPrefix(path, Module+"/") }

func under(path, root string) bool { return path == root || strings.HasPrefix(path, root+"/") }

func underAny(path string, roots []string) bool {
	for _, r := range roots {
		if under(path, r) {
			return true
		}
	}
	return false
}
