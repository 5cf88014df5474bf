package arch

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// invariant is a section of docs/internals/invariants.md. functions are those that enforce it, each as file
// and name.
type invariant struct {
	functions [][2]string
	tests     []string
}

var (
	invariantHeading = regexp.MustCompile(`^### ([RSTP]\d+)$`)
	// cited matches a code in a comment. P50 to P99 are percentiles.
	cited  = regexp.MustCompile(`\b([RST]\d{1,2}|P[1-4]?\d)\b`)
	quoted = regexp.MustCompile("`([^`]+)`")
)

func readInvariants(t *testing.T, root string) map[string]invariant {
	page, err := os.ReadFile(filepath.Join(root, "docs/internals/invariants.md"))
	require.NoError(t, err)
	all := make(map[string]invariant)
	for section := range strings.SplitSeq("\n"+string(page), "\n#") {
		heading, text, _ := strings.Cut("#"+section, "\n")
		m := invariantHeading.FindStringSubmatch(heading)
		if m == nil {
			continue
		}
		require.NotContains(t, all, m[1], "defined twice")
		_, lists, _ := strings.Cut(text, "\n- Code:")
		code, tests, _ := strings.Cut(lists, "\n- Tests:")
		inv := invariant{functions: functionsIn(code)}
		for _, q := range quoted.FindAllStringSubmatch(tests, -1) {
			inv.tests = append(inv.tests, q[1])
		}
		all[m[1]] = inv
	}
	return all
}

// placed matches a list such as "`a` and `b` in `x.go`".
var placed = regexp.MustCompile("(`[^`]+`(?:(?:,| and|, and) `[^`]+`)*) in `([^`]+\\.go)`")

// functionsIn returns the names that a text places in files, each as file and name.
func functionsIn(text string) (found [][2]string) {
	for _, list := range placed.FindAllStringSubmatch(strings.Join(strings.Fields(text), " "), -1) {
		for _, name := range quoted.FindAllStringSubmatch(list[1], -1) {
			found = append(found, [2]string{list[2], name[1]})
		}
	}
	return found
}

// TestInvariants compares docs/internals/invariants.md with the tree: the page defines each code that a
// comment cites, a test names each defined code, and the functions and tests in each section exist.
func TestInvariants(t *testing.T) {
	defined := readInvariants(t, "../..")
	require.NotEmpty(t, defined)
	tests, named, functions := make(map[string]bool), make(map[string]bool), make(map[[2]string]bool)
	eachGoFile(t, func(name string, file *ast.File) {
		inTest := isTest(name)
		for _, group := range file.Comments {
			for _, code := range cited.FindAllString(group.Text(), -1) {
				if _, ok := defined[code]; !ok {
					t.Errorf("%s cites %s, which docs/internals/invariants.md does not define", name, code)
				}
				named[code] = named[code] || inTest
			}
		}
		for _, decl := range file.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok {
				functions[[2]string{name, f.Name.Name}] = true
				tests[f.Name.Name] = tests[f.Name.Name] || inTest
			}
		}
	})
	for code, inv := range defined {
		if !named[code] {
			t.Errorf("no test names %s in a comment", code)
		}
		if len(inv.functions) == 0 || len(inv.tests) == 0 {
			t.Errorf("%s names no function that enforces it, or no test that shows it", code)
		}
		for _, f := range inv.functions {
			if !functions[f] {
				t.Errorf("%s names the function %s, which is not in %s", code, f[1], f[0])
			}
		}
		for _, name := range inv.tests {
			if !tests[name] {
				t.Errorf("%s names %s, which is no test", code, name)
			}
		}
	}
}

// syntax holds the files that eachGoFile has parsed, because many tests read all of them.
var syntax = map[string]*ast.File{}

// eachGoFile calls f for every Go file of the project that a person has written.
func eachGoFile(t *testing.T, f func(name string, file *ast.File)) {
	eachFile(t, func(name string, source []byte) {
		if filepath.Ext(name) != ".go" {
			return
		}
		if syntax[name] == nil {
			file, err := parser.ParseFile(token.NewFileSet(), name, source, parser.ParseComments|parser.SkipObjectResolution)
			require.NoError(t, err)
			syntax[name] = file
		}
		f(name, syntax[name])
	})
}
