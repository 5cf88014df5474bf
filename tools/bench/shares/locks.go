package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/exp/trace"
)

// Go records how long goroutines wait for a mutex, but not how long they hold it, and on a few cores they
// seldom wait. So this file finds the locks of a sample in the source code: a function holds a lock at a
// line if a call of Lock precedes the line, in the line's block or an enclosing one, and no Unlock between.

// sources reads the packages of a binary.
type sources struct {
	// dirs has the directory of each import path, and packages those that are read.
	dirs     map[string]string
	packages map[string]*source
}

// source is one package.
type source struct {
	positions *token.FileSet
	files     map[string]*ast.File
	info      types.Info
	wrappers  []wrapper
}

func findSources(checkout string) (*sources, error) {
	list := exec.Command("go", "list", "-deps", "-f", "{{.ImportPath}} {{.Dir}}", "./cmd/shoal")
	list.Dir, list.Stderr = checkout, os.Stderr
	out, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("cannot list the packages of %s: %w", checkout, err)
	}
	s := &sources{dirs: map[string]string{}, packages: map[string]*source{}}
	for line := range strings.Lines(string(out)) {
		name, dir, _ := strings.Cut(strings.TrimSpace(line), " ")
		s.dirs[name] = dir
	}
	return s, nil
}

// heldIn returns the locks that are held at the end of a stack. A function may release its caller's lock.
func (s *sources) heldIn(stack []trace.StackFrame) (held []string) {
	var callers []*source // the innermost one first
	for i, f := range stack {
		name := importPath(f.Func)
		if s.dirs[name] == "" || name == "runtime" {
			continue
		}
		if s.packages[name] == nil {
			s.packages[name] = readPackage(s.dirs[name])
		}
		in := s.packages[name]
		callers = slices.Insert(callers, 0, in)
		// In f(x.Lock()), the lock is held once the line has called f.
		locked := i+1 < len(stack) && !strings.HasSuffix(strings.ToLower(stack[i+1].Func), "lock")
		for _, call := range in.callsBefore(f, locked) {
			lock := in.lockOf(call, callers)
			held = slices.DeleteFunc(held, func(other string) bool { return other == lock })
			if strings.EqualFold(call.Sel.Name, "lock") {
				held = append(held, lock)
			}
		}
	}
	return held
}

func importPath(function string) string {
	function, _, _ = strings.Cut(function, "[")
	dir, rest := path.Split(function)
	name, _, _ := strings.Cut(rest, ".")
	return dir + name
}

// readPackage checks a package without its imports. That fails, but it resolves the package's own fields.
func readPackage(dir string) *source {
	s := &source{positions: token.NewFileSet(), files: map[string]*ast.File{}}
	s.info.Uses = map[*ast.Ident]types.Object{}
	var files []*ast.File
	names, _ := filepath.Glob(filepath.Join(dir, "*.go"))
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		if file, err := parser.ParseFile(s.positions, name, nil, parser.SkipObjectResolution); err == nil {
			s.files[filepath.Base(name)], files = file, append(files, file)
			s.wrappers = append(s.wrappers, wrappersIn(file)...)
		}
	}
	_, _ = (&types.Config{Error: func(error) {}}).Check(dir, s.positions, files, &s.info)
	return s
}

// lockCall returns the method if a node is a call of Lock, Unlock, lock or unlock without arguments.
func lockCall(n ast.Node) *ast.SelectorExpr {
	if call, ok := n.(*ast.CallExpr); ok && len(call.Args) == 0 {
		method, ok := call.Fun.(*ast.SelectorExpr)
		if ok && (strings.EqualFold(method.Sel.Name, "lock") || strings.EqualFold(method.Sel.Name, "unlock")) {
			return method
		}
	}
	return nil
}

// callsBefore returns the calls of locks that precede a frame's line, in its block or an enclosing one. With
// inclusive, it also returns those of the line itself.
func (s *source) callsBefore(f trace.StackFrame, inclusive bool) (calls []*ast.SelectorExpr) {
	file, line := path.Base(f.File), int(f.Line)
	// A literal may share its line with the enclosing function, and only the frame's name distinguishes them.
	seeksLiteral := strings.Contains(f.Func, ".func")
	if s.files[file] == nil {
		return nil
	}
	lineOf := func(at token.Pos) int { return s.positions.Position(at).Line }
	ast.Inspect(s.files[file], func(n ast.Node) bool {
		if n == nil || lineOf(n.Pos()) > line {
			return false
		}
		passed := lineOf(n.End()) < line
		switch n.(type) {
		case *ast.ExprStmt, *ast.AssignStmt:
			return true
		case *ast.DeferStmt:
			if lineOf(n.Pos()) == line {
				return false
			}
		case *ast.FuncLit:
			if passed || !seeksLiteral && (lineOf(n.Pos()) == line || lineOf(n.End()) == line) {
				return false // the enclosing function is at this line
			}
			seeksLiteral = false
			calls = nil // the enclosing function has a frame of its own, unless it has returned
		}
		if call := lockCall(n); call != nil && (passed || inclusive) {
			calls = append(calls, call)
		}
		return !passed
	})
	return calls
}

// lockOf names the mutex of a call. It follows methods that only wrap a mutex. For the method of an
// interface, it takes the nearest method of that name in the callers' packages.
func (s *source) lockOf(call *ast.SelectorExpr, callers []*source) string {
	method, ok := s.info.Uses[call.Sel].(*types.Func) // those of package sync are not resolved
	if !ok {
		return s.nameOf(call.X)
	}
	isAbstract := types.IsInterface(method.Signature().Recv().Type())
	for _, in := range append([]*source{s}, callers...) {
		for _, w := range in.wrappers {
			if in == s && w.name.Pos() == method.Pos() || isAbstract && w.name.Name == method.Name() {
				return in.lockOf(w.call, nil)
			}
		}
	}
	return s.nameOf(call.X)
}

// wrapper is a method that locks or unlocks for its caller.
type wrapper struct {
	name *ast.Ident
	call *ast.SelectorExpr
}

func wrappersIn(file *ast.File) (found []wrapper) {
	for _, declaration := range file.Decls {
		f, ok := declaration.(*ast.FuncDecl)
		if !ok {
			continue
		}
		for n := range ast.Preorder(f) {
			if call := lockCall(n); call != nil && strings.EqualFold(call.Sel.Name, f.Name.Name) {
				found = append(found, wrapper{f.Name, call})
			}
		}
	}
	return found
}

// nameOf names a mutex by the declaration of its field, or by the type that embeds it.
func (s *source) nameOf(mutex ast.Expr) string {
	var declared types.Object
	switch x := mutex.(type) {
	case *ast.SelectorExpr:
		declared = s.info.Uses[x.Sel]
	case *ast.Ident:
		declared = s.info.Uses[x]
		if declared != nil {
			if pointer, ok := declared.Type().(*types.Pointer); ok {
				if named, ok := pointer.Elem().(*types.Named); ok {
					declared = named.Obj()
				}
			}
		}
	}
	if declared == nil {
		return types.ExprString(mutex)
	}
	at := s.positions.Position(declared.Pos())
	return fmt.Sprintf("%s/%s:%d %s", declared.Pkg().Name(), filepath.Base(at.Filename), at.Line, declared.Name())
}
