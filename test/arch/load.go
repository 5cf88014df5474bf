// Package arch (internal) checks the rules of the architecture: which package may import which, what
// deterministic packages may not use, and a few names that are forbidden. It is not part of the product; its
// tests read the tree and fail with a list of places.
//
// There are three kinds of rules. Import rules (imports.go) use the import graph from `go list`. Purity
// (purity.go) and conventions (conventions.go) use the type-checked syntax tree, so that neither an import
// alias nor a map behind a named type escapes them. Each check is a function that returns a list of
// violations. A fixture shows that each check can fail.
//
// The package uses only the standard library and the go command.
package arch

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
)

// Module is the import path of the checked tree.
const Module = "github.com/shoal-kv/shoal"

// Violation is one place that breaks a rule.
type Violation struct {
	// Where is a file position, or an import path for a whole package.
	Where string
	// What describes the broken rule and the cause.
	What string
}

func (v Violation) String() string { return v.Where + ": " + v.What }

// Listed is the output of `go list` for one package.
type Listed struct {
	ImportPath string
	Name       string
	Dir        string
	Export     string
	Standard   bool
	GoFiles    []string
	Imports    []string
	Error      *struct{ Err string }
}

// List runs the go command in dir. It returns the packages that match a pattern and all their imports, with
// compiled export data. With these data Parse checks types without loading any other source.
func List(dir string, patterns ...string) ([]Listed, error) {
	args := []string{"list", "-e", "-export", "-deps", "-json=ImportPath,Name,Dir,Export,Standard,GoFiles,Imports,Error"}
	cmd := exec.Command("go", append(args, patterns...)...)
	cmd.Dir = dir
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w: %s", err, stderr.String())
	}
	var all []Listed
	dec := json.NewDecoder(bytes.NewReader(out))
	for {
		var p Listed
		switch err := dec.Decode(&p); {
		case errors.Is(err, io.EOF):
			return all, nil
		case err != nil:
			return nil, fmt.Errorf("go list: %w", err)
		}
		all = append(all, p)
	}
}

// Package is the type-checked syntax of one package, without its tests.
type Package struct {
	Path  string
	Name  string
	Fset  *token.FileSet
	Files []*ast.File
	Info  *types.Info
}

// Loader type-checks packages. It decodes the export data of each import once for all of them, which is
// most of the work.
type Loader struct {
	fset     *token.FileSet
	importer types.Importer
}

// NewLoader returns a Loader that resolves imports with the export data of the listed packages.
func NewLoader(listed []Listed) *Loader {
	exports := map[string]string{}
	for _, p := range listed {
		exports[p.ImportPath] = p.Export
	}
	fset := token.NewFileSet()
	return &Loader{fset, importer.ForCompiler(fset, "gc", func(path string) (io.ReadCloser, error) {
		if exports[path] == "" {
			return nil, fmt.Errorf("no export data for %s: does it compile?", path)
		}
		return os.Open(exports[path])
	})}
}

// Parse reads and type-checks the files of one package.
func (l *Loader) Parse(path, dir string, files []string) (*Package, error) {
	p := &Package{
		Path: path,
		Fset: l.fset,
		Info: &types.Info{
			Types:      map[ast.Expr]types.TypeAndValue{},
			Uses:       map[*ast.Ident]types.Object{},
			Defs:       map[*ast.Ident]types.Object{},
			Selections: map[*ast.SelectorExpr]*types.Selection{},
		},
	}
	for _, name := range files {
		f, err := parser.ParseFile(p.Fset, filepath.Join(dir, name), nil, parser.ParseComments)
		if err != nil {
			return nil, err
		}
		p.Files = append(p.Files, f)
		p.Name = f.Name.Name
	}
	conf := types.Config{Importer: l.importer}
	if _, err := conf.Check(path, p.Fset, p.Files, p.Info); err != nil {
		return nil, err
	}
	return p, nil
}

// at formats the position of a node for a violation.
func (p *Package) at(n ast.Node) string { return p.Fset.Position(n.Pos()).String() }
