package arch

import (
	"go/ast"
	"go/types"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestPartsOfTheRaftMachineAreSeparate checks what the compiler cannot within one package: a part needs only
// earlier parts, others only call its methods, and nothing but its own methods has the RaftMachine.
func TestPartsOfTheRaftMachineAreSeparate(t *testing.T) {
	structs := map[string][]*ast.Field{}
	var functions []*ast.FuncDecl
	eachParsed(t, "kv/raftstore/machine/*.go", func(file *ast.File) {
		ast.Inspect(file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				functions = append(functions, n)
			case *ast.TypeSpec:
				if s, ok := n.Type.(*ast.StructType); ok {
					structs[n.Name.Name] = s.Fields.List
				}
			}
			return true
		})
	})
	var order []string
	private := map[string]bool{} // such as "peers.awake"
	for _, part := range structs["parts"] {
		order = append(order, typeOf(part))
		for _, field := range structs[typeOf(part)] {
			for _, name := range field.Names {
				private[part.Names[0].Name+"."+name.Name] = true
			}
		}
	}
	require.NotEmpty(t, private)
	for name, fields := range structs {
		for _, field := range fields {
			needed, own := typeOf(field), slices.Index(order, name)
			if needed == "RaftMachine" || needed == "parts" && name != "RaftMachine" ||
				own >= 0 && slices.Index(order, needed) >= own {
				t.Errorf("%s must not know %s", name, needed)
			}
		}
	}
	for _, f := range functions {
		for _, param := range f.Type.Params.List {
			if typeOf(param) == "RaftMachine" || typeOf(param) == "parts" {
				t.Errorf("%s receives all parts: pass what it needs", f.Name.Name)
			}
		}
		if f.Recv == nil || len(f.Recv.List[0].Names) == 0 {
			continue
		}
		receiver := f.Recv.List[0].Names[0].Name + "."
		ast.Inspect(f.Body, func(n ast.Node) bool {
			if s, ok := n.(*ast.SelectorExpr); ok {
				if path, own := strings.CutPrefix(types.ExprString(s), receiver); own && private[path] {
					t.Errorf("%s uses %s, which is private to that part", f.Name.Name, path)
				}
			}
			return true
		})
	}
}

func typeOf(f *ast.Field) string { return strings.TrimPrefix(types.ExprString(f.Type), "*") }
