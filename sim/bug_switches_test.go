//go:build sim

package sim

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A build for each deliberate bug would take hours, so they share one (mutant schemata). In that build, a
// function that a bug changes begins with a branch to its broken body, and the environment selects the bug.
const bugVariable = "SHOAL_DELIBERATE_BUG"

// branch is the text to insert at an offset of a file, which belongs to the package pkg.
type branch struct {
	path, pkg string
	offset    int
	text      string
}

// withSwitches returns the changed files of the shared build, and the names of the bugs that it contains.
func withSwitches(t *testing.T, bugs []bug) (files sources, contains map[string]bool) {
	files, contains = sources{}, map[string]bool{}
	var all []branch
	for _, b := range bugs {
		branches := b.branches(t)
		all, contains[b.name] = append(all, branches...), branches != nil
	}
	// An insertion must not move the offsets of those that follow.
	slices.SortStableFunc(all, func(a, b branch) int { return b.offset - a.offset })
	for _, b := range all {
		source := files.read(t, b.path)
		files[b.path] = source[:b.offset] + b.text + source[b.offset:]
		files[filepath.Join(filepath.Dir(b.path), "deliberate_bug.go")] = fmt.Sprintf(
			`package %s; import "os"; var deliberateBug = os.Getenv(%q)`, b.pkg, bugVariable)
	}
	return files, contains
}

// branches returns nil if the bug changes more than bodies of functions, and so needs a build of its own.
func (b *bug) branches(t *testing.T) (branches []branch) {
	changed := b.apply(t)
	for _, path := range slices.Sorted(maps.Keys(changed)) {
		source, err := os.ReadFile(path)
		require.NoError(t, err)
		pkg, intact := declarations(t, string(source))
		_, broken := declarations(t, changed[path])
		if !slices.EqualFunc(intact, broken, func(a, b declaration) bool { return a.head == b.head }) {
			return nil
		}
		for i, d := range broken {
			if d.body == intact[i].body {
				continue
			}
			if strings.Contains(d.body, "recover()") { // it may have no effect in a nested function
				return nil
			}
			call := "func() " + d.body + "(); return"
			if d.results != "" {
				call = "return func() " + d.results + d.body + "()"
			}
			text := fmt.Sprintf("if deliberateBug == %q { %s };", b.name, call)
			branches = append(branches, branch{path, pkg, intact[i].brace + 1, text})
		}
	}
	return branches
}

// declaration is the text of a declaration. Only a function has more than a head.
type declaration struct {
	head, results, body string
	// brace is the offset of the body.
	brace int
}

func declarations(t *testing.T, source string) (pkg string, list []declaration) {
	file, err := parser.ParseFile(token.NewFileSet(), "", source, parser.SkipObjectResolution)
	require.NoError(t, err)
	text := func(from, to token.Pos) string { return source[from-file.FileStart : to-file.FileStart] }
	for _, decl := range file.Decls {
		d := declaration{head: text(decl.Pos(), decl.End())}
		if f, ok := decl.(*ast.FuncDecl); ok && f.Body != nil {
			body := f.Body.Pos()
			d = declaration{
				head: text(f.Pos(), body), results: strings.TrimSpace(text(f.Type.Params.End(), body)),
				body: text(body, f.End()), brace: int(body - file.FileStart),
			}
		}
		list = append(list, d)
	}
	return file.Name.Name, list
}
