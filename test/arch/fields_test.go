package arch

import (
	"go/ast"
	"testing"
)

// maxFields limits a struct of the product. A reader cannot keep more in mind: such a type has several jobs.
const maxFields = 35

func TestStructsAreSmall(t *testing.T) {
	eachGoFile(t, func(name string, file *ast.File) {
		if isTest(name) {
			return
		}
		ast.Inspect(file, func(n ast.Node) bool {
			if spec, ok := n.(*ast.TypeSpec); ok {
				if s, ok := spec.Type.(*ast.StructType); ok && s.Fields.NumFields() > maxFields {
					t.Errorf("%s: %s has %d fields; the limit is %d", name, spec.Name, s.Fields.NumFields(), maxFields)
				}
			}
			return true
		})
	})
}
