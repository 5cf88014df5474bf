package arch

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"strconv"
	"strings"
)

// purePackages are packages that must return the same for the same inputs, because the simulator runs them
// and must replay a seed exactly. This includes the packages below them, except those in impureRooms.
var purePackages = []string{
	"raft",
	"client/lease",
	"client/keyclient",
	"kv/keys",
	"kv/raftstore/machine",
	"kv/closed",
	"kv/commands",
	"kv/datakind",
	"kv/fair",
	"kv/feed",
	"kv/ingest",
	"kv/rawkv",
	"kv/request",
	"kv/txn",
	"proto/gc",
	"replica/internal/machine",
	"scheduler/cluster",
	"scheduler/election",
	"scheduler/machine",
	"scheduler/oracle",
	"scheduler/schedule",
	"scheduler/wire",
	"spool/internal/machine",
	"internal/watchprogress",
}

var impureRooms = []string{"raft/node", "raft/rafttest"}

// IsPure reports whether the package at this import path must be deterministic.
func IsPure(importPath string) bool {
	path, ok := inModule(importPath)
	return ok && underAny(path, purePackages) && !underAny(path, impureRooms)
}

// outside are the imports that give access to time, randomness, other goroutines and the system, including
// everything below them.
var outside = []string{
	"os", "net", "sync", "syscall", "math/rand", "crypto/rand", "runtime", "golang.org/x/sys",
	"golang.org/x/sync",
}

// harmless are exceptions to outside: an atomic counter does not wait.
var harmless = []string{"sync/atomic"}

// pureTime are the functions of package time that only compute; all its other functions and variables are
// forbidden.
var pureTime = map[string]bool{
	"Unix": true, "UnixMilli": true, "UnixMicro": true, "Date": true, "UTC": true, "ParseDuration": true,
}

// orderFree marks a loop over a map whose result does not depend on the order. It is on the same line or the
// line above, with a reason.
const orderFree = "// order-free:"

// CheckPurity reports every place where a deterministic package uses a goroutine, a channel, the clock,
// randomness, the system, or the order of a map.
func CheckPurity(p *Package) []Violation {
	c := purity{p: p}
	for _, f := range p.Files {
		c.excused = excusedLines(p.Fset, f)
		c.sorted = map[ast.Expr]bool{}
		for _, spec := range f.Imports {
			c.importSpec(spec)
		}
		ast.Inspect(f, c.node)
	}
	return c.bad
}

type purity struct {
	p       *Package
	excused map[int]bool
	// sorted holds the arguments of slices.Sorted and similar functions, whose order does not matter.
	sorted map[ast.Expr]bool
	bad    []Violation
}

func (c *purity) refuse(n ast.Node, format string, args ...any) {
	c.bad = append(c.bad, Violation{c.p.at(n), fmt.Sprintf(format, args...)})
}

func (c *purity) importSpec(spec *ast.ImportSpec) {
	path, err := strconv.Unquote(spec.Path.Value)
	if err == nil && underAny(path, outside) && !underAny(path, harmless) {
		c.refuse(spec, "imports %s", path)
	}
}

func (c *purity) node(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.GoStmt:
		c.refuse(n, "starts a goroutine")
	case *ast.SelectStmt:
		c.refuse(n, "selects")
	case *ast.SendStmt:
		c.refuse(n, "sends on a channel")
	case *ast.ChanType:
		c.refuse(n, "names a channel type")
	case *ast.UnaryExpr:
		if n.Op == token.ARROW {
			c.refuse(n, "receives from a channel")
		}
	case *ast.CallExpr:
		c.call(n)
	case *ast.Ident:
		c.ident(n)
	case *ast.RangeStmt:
		c.loop(n)
	}
	return true
}

// ident reports functions and variables of package time, except those that only compute.
func (c *purity) ident(n *ast.Ident) {
	obj := c.p.Info.Uses[n]
	if obj == nil || obj.Pkg() == nil || obj.Pkg().Path() != "time" || obj.Parent() != obj.Pkg().Scope() {
		return
	}
	switch obj.(type) {
	case *types.Func, *types.Var:
		if !pureTime[obj.Name()] {
			c.refuse(n, "uses time.%s", obj.Name())
		}
	}
}

// loop reports a range over a map, and over a channel even if its type is declared elsewhere.
func (c *purity) loop(n *ast.RangeStmt) {
	t := c.p.Info.TypeOf(n.X)
	if t == nil {
		return
	}
	switch t.Underlying().(type) {
	case *types.Map:
		if !c.isExcused(n) {
			c.refuse(n, "ranges over a map; sort the keys, or say why with %q", orderFree)
		}
	case *types.Chan:
		c.refuse(n, "ranges over a channel")
	}
}

// call reports the iterators of package maps, unless their result is sorted immediately.
func (c *purity) call(n *ast.CallExpr) {
	switch pkg, name := c.callee(n); {
	case pkg == "slices" && strings.HasPrefix(name, "Sorted"):
		for _, arg := range n.Args {
			c.sorted[arg] = true
		}
	case pkg == "maps" && (name == "Keys" || name == "Values" || name == "All"):
		if !c.sorted[n] && !c.isExcused(n) {
			c.refuse(n, "uses maps.%s in the map's order; wrap it in slices.Sorted, or say why with %q", name, orderFree)
		}
	}
}

// callee returns the called package-level function, or empty strings for any other call.
func (c *purity) callee(n *ast.CallExpr) (pkg, name string) {
	fun := ast.Unparen(n.Fun)
	if ix, ok := fun.(*ast.IndexExpr); ok {
		fun = ix.X
	}
	sel, ok := fun.(*ast.SelectorExpr)
	if !ok {
		return "", ""
	}
	f, ok := c.p.Info.Uses[sel.Sel].(*types.Func)
	if !ok || f.Pkg() == nil {
		return "", ""
	}
	return f.Pkg().Path(), f.Name()
}

func (c *purity) isExcused(n ast.Node) bool { return c.excused[c.p.Fset.Position(n.Pos()).Line] }

// excusedLines returns the lines that an orderFree comment excuses: its own, and the one after its comment
// group.
func excusedLines(fset *token.FileSet, f *ast.File) map[int]bool {
	lines := map[int]bool{}
	for _, group := range f.Comments {
		for _, comment := range group.List {
			reason, ok := strings.CutPrefix(comment.Text, orderFree)
			if !ok || strings.TrimSpace(reason) == "" {
				continue
			}
			lines[fset.Position(comment.Pos()).Line] = true
			lines[fset.Position(group.End()).Line+1] = true
		}
	}
	return lines
}
