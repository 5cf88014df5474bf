package arch

import (
	"fmt"
	"go/ast"
	"go/types"
	"slices"
	"strings"
)

// emptyNames do not describe the purpose of a package.
var emptyNames = []string{"util", "utils", "common", "commons", "helper", "helpers", "misc"}

// loggerTypes are forbidden as types of package-level variables: a process creates its logger once and passes
// it to its parts.
var loggerTypes = []string{
	"go.uber.org/zap.Logger",
	"go.uber.org/zap.SugaredLogger",
	"log.Logger",
	"log/slog.Logger",
}

// refusedFunctions are package-level functions that the product must not call, and the reasons.
var refusedFunctions = map[string]struct {
	names  []string
	reason string
}{
	"go.uber.org/zap": {[]string{"L", "S", "ReplaceGlobals", "RedirectStdLog"}, "is a global logger"},
	"log/slog":        {[]string{"Default", "SetDefault", "Debug", "Info", "Warn", "Error"}, "is a global logger"},
	"errors":          {[]string{"New", "Join"}, "makes an error without a stack: use github.com/pingcap/errors"},
}

// CheckConventions reports empty package names, init functions, package-level loggers, calls of
// refusedFunctions, and calls that hide in the head of an if. It skips generated files.
func CheckConventions(p *Package) []Violation {
	var bad []Violation
	refuse := func(n ast.Node, format string, args ...any) {
		bad = append(bad, Violation{p.at(n), fmt.Sprintf(format, args...)})
	}
	for _, f := range p.Files {
		if ast.IsGenerated(f) {
			continue
		}
		if slices.Contains(emptyNames, f.Name.Name) {
			refuse(f.Name, "package %s: name it for what it does", f.Name.Name)
		}
		for _, decl := range f.Decls {
			switch decl := decl.(type) {
			case *ast.FuncDecl:
				if decl.Recv == nil && decl.Name.Name == "init" {
					refuse(decl, "func init: what a package needs is made by whoever uses it")
				}
			case *ast.GenDecl:
				for _, name := range loggersOf(p, decl) {
					refuse(name, "package-level logger %s: loggers are made once and passed in", name.Name)
				}
			}
		}
		ast.Inspect(f, func(n ast.Node) bool {
			if branch, ok := n.(*ast.IfStmt); ok {
				if call, ok := branch.Init.(*ast.ExprStmt); ok {
					refuse(call, "a call hides in the head of an if: give it a line of its own")
				}
			}
			id, ok := n.(*ast.Ident)
			if !ok {
				return true
			}
			f, ok := p.Info.Uses[id].(*types.Func)
			if !ok || f.Pkg() == nil || f.Signature().Recv() != nil {
				return true
			}
			if refused := refusedFunctions[f.Pkg().Path()]; slices.Contains(refused.names, f.Name()) {
				refuse(id, "%s.%s %s", f.Pkg().Name(), f.Name(), refused.reason)
			}
			return true
		})
	}
	return bad
}

// loggersOf returns the loggers in a package-level declaration.
func loggersOf(p *Package, decl *ast.GenDecl) []*ast.Ident {
	var found []*ast.Ident
	for _, spec := range decl.Specs {
		vs, ok := spec.(*ast.ValueSpec)
		if !ok {
			continue
		}
		for _, name := range vs.Names {
			if obj := p.Info.Defs[name]; obj != nil && isLogger(obj.Type()) {
				found = append(found, name)
			}
		}
	}
	return found
}

func isLogger(t types.Type) bool {
	return slices.Contains(loggerTypes, strings.TrimPrefix(types.TypeString(t, nil), "*"))
}
