package arch

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The tests in this file cover the steps of docs/internals/extending.md that no other test covers: each fails
// if its step is missing.

// TestNoCaseIsMissing checks that each kind of an entry's part, each admin operation and each mail of the
// machines has its case. Without it the store would panic, check no epoch, or fill a full disk.
func TestNoCaseIsMissing(t *testing.T) {
	const machine = "kv/raftstore/machine/"
	kinds := constantsOf(t, "../../kv/raftstore/entry/kind.go", regexp.MustCompile(`^[A-Z]`))
	for i := range kinds {
		kinds[i], _, _ = strings.Cut(kinds[i], " ")
	}
	for _, s := range []struct {
		wanted    []string
		files     string
		functions string
	}{
		{kinds, "kv/raftstore/entry/kind.go", "name"},
		{kinds, machine + "rules/epoch.go", "EpochRuleOf"},
		{kinds, machine + "apply/applier.go", "applyPart"},
		{kinds, machine + "diskbudget/diskbudget.go", "addsData"},
		{typesWith(t, "isAdminOp", machine+"*.go"), machine + "admin.go", "dispatchAdmin"},
		{typesWith(t, "IsMail", machine+"*.go", machine+"apply/*.go"), machine + "*_machine.go", "handle Handle"},
	} {
		require.NotEmpty(t, s.wanted)
		cases := casesOf(t, s.files, strings.Fields(s.functions))
		for _, name := range s.wanted {
			if !slices.Contains(cases, name) {
				t.Errorf("%s has no case in %s of %s", name, s.functions, s.files)
			}
		}
	}
}

// typesWith returns the types that have a method of this name.
func typesWith(t *testing.T, method string, patterns ...string) (types []string) {
	eachFunction(t, patterns, func(f *ast.FuncDecl) {
		if f.Recv != nil && f.Name.Name == method {
			types = append(types, receiverOf(f))
		}
	})
	return types
}

// casesOf returns the names in the cases of functions, without their packages.
func casesOf(t *testing.T, pattern string, functions []string) (cases []string) {
	eachFunction(t, []string{pattern}, func(f *ast.FuncDecl) {
		if !slices.Contains(functions, f.Name.Name) {
			return
		}
		ast.Inspect(f, func(n ast.Node) bool {
			if clause, ok := n.(*ast.CaseClause); ok {
				for _, value := range clause.List {
					switch value := value.(type) {
					case *ast.Ident:
						cases = append(cases, value.Name)
					case *ast.SelectorExpr:
						cases = append(cases, value.Sel.Name)
					}
				}
			}
			return true
		})
	})
	return cases
}

// TestCommandBodiesAreFuzzed checks that a fuzz target reads each form of the body of an entry's part.
func TestCommandBodiesAreFuzzed(t *testing.T) {
	const folder = "kv/raftstore/entry/"
	fuzzed := map[string]bool{"DecodeVerifyHash": true} // the form of DecodeCompactLog
	eachFunction(t, []string{folder + "*_test.go"}, func(f *ast.FuncDecl) {
		ast.Inspect(f, func(n ast.Node) bool {
			if id, ok := n.(*ast.Ident); ok {
				fuzzed[id.Name] = true
			}
			return strings.HasPrefix(f.Name.Name, "Fuzz")
		})
	})
	eachFunction(t, []string{folder + "*.go"}, func(f *ast.FuncDecl) {
		if strings.HasPrefix(f.Name.Name, "Decode") && !fuzzed[f.Name.Name] {
			t.Errorf("no fuzz target of %s calls %s", folder, f.Name.Name)
		}
	})
}

// eachFunction calls f for the functions in the files of eachParsed.
func eachFunction(t *testing.T, patterns []string, f func(*ast.FuncDecl)) {
	for _, pattern := range patterns {
		eachParsed(t, pattern, func(file *ast.File) {
			for _, decl := range file.Decls {
				if decl, ok := decl.(*ast.FuncDecl); ok {
					f(decl)
				}
			}
		})
	}
}

// eachParsed calls f for the Go files that match a pattern. Only a pattern for tests matches tests.
func eachParsed(t *testing.T, pattern string, f func(*ast.File)) {
	files, err := filepath.Glob(filepath.Join("../..", pattern))
	require.NoError(t, err)
	require.NotEmpty(t, files, pattern)
	for _, name := range files {
		if isTest(name) != isTest(pattern) {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		require.NoError(t, err)
		f(file)
	}
}

func isTest(file string) bool { return strings.HasSuffix(file, "_test.go") }

// TestEveryKeyIsRead checks that some code reads each key of a store's configuration file, apart from its
// default and its limits. Otherwise an administrator sets it and nothing changes.
func TestEveryKeyIsRead(t *testing.T) {
	unread := make(map[string]bool)
	ofKeys := regexp.MustCompile("toml:\"[^\"]")
	var product []*ast.File
	eachGoFile(t, func(name string, file *ast.File) {
		if isTest(name) || !underAny(name, []string{"kv", "cmd", "cli"}) {
			return
		}
		product = append(product, file)
		if filepath.Dir(name) == "kv/config" {
			ast.Inspect(file, func(n ast.Node) bool {
				if field, ok := n.(*ast.Field); ok && field.Tag != nil && ofKeys.MatchString(field.Tag.Value) {
					for _, name := range field.Names {
						unread[name.Name] = true
					}
				}
				return true
			})
		}
	})
	require.NotEmpty(t, unread)
	for _, file := range product {
		for _, decl := range file.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok && file.Name.Name == "config" &&
				slices.Contains([]string{"validate", "Validate", "quicken"}, f.Name.Name) {
				continue
			}
			ast.Inspect(decl, func(n ast.Node) bool {
				if read, ok := n.(*ast.SelectorExpr); ok {
					delete(unread, read.Sel.Name)
				}
				return true
			})
		}
	}
	require.Empty(t, unread, "fields of kv/config that no code reads")
}

// TestMetricsAreRegistered checks that docs/reference/metrics.md, which lists all registered metrics, has
// each metric that the code of stores names.
func TestMetricsAreRegistered(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/metrics.md")
	require.NoError(t, err)
	metric := regexp.MustCompile(`^(tikv|shoal)_[a-z0-9_]+$`)
	seen := 0
	eachGoFile(t, func(name string, file *ast.File) {
		if isTest(name) || !underAny(name, []string{"kv"}) {
			return
		}
		ast.Inspect(file, func(n ast.Node) bool {
			if text, ok := n.(*ast.BasicLit); ok && text.Kind == token.STRING {
				if value, _ := strconv.Unquote(text.Value); metric.MatchString(value) {
					seen++
					if !strings.Contains(string(page), "`"+value+"`") {
						t.Errorf("%s names the metric %s, which is not in docs/reference/metrics.md: is it registered?", name, value)
					}
				}
			}
			return true
		})
	})
	require.NotZero(t, seen)
}

// TestSchedulersRegisterTheirMetrics checks that a method named collectors returns each metric of schedulers.
func TestSchedulersRegisterTheirMetrics(t *testing.T) {
	defined, returned := make(map[string]bool), make(map[string]bool)
	eachParsed(t, "scheduler/metrics/*.go", func(file *ast.File) {
		ast.Inspect(file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				return n.Name.Name == "collectors"
			case *ast.SelectorExpr:
				returned[n.Sel.Name] = true
			case *ast.Field:
				if strings.HasPrefix(types.ExprString(n.Type), "*prometheus.") {
					for _, name := range n.Names {
						defined[name.Name] = true
					}
				}
			}
			return true
		})
	})
	require.NotEmpty(t, defined)
	for name := range defined {
		require.True(t, returned[name], "scheduler/metrics defines the metric %s, and does not register it", name)
	}
}
