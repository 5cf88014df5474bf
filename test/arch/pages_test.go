package arch

import (
	"go/ast"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var (
	// fileName matches a path from the root, which may be a pattern, or the end of one.
	fileName = regexp.MustCompile(`^[\w*][\w*.-]*(/[\w*.-]*)+$|^[\w*]+\.(go|md|txt)$`)
	// goName matches a name with capitals and small letters. Its package or its type may stand before it.
	goName = regexp.MustCompile(`^(?:[a-z]\w*\.)?(\w*(?:[a-z]\w*[A-Z]|[A-Z]\w*[a-z])\w*(?:\.\w+)?)$`)
)

// TestPagesNameWhatExists checks the files, functions and types in the pages about the code. A name must be
// declared somewhere; with "in `x.go`" behind it, it must be declared there.
func TestPagesNameWhatExists(t *testing.T) {
	files, declared := make(map[string]bool), make(map[string]bool)
	placed := make(map[[2]string]bool)
	eachGoFile(t, func(file string, source *ast.File) {
		files[file], files[filepath.Dir(file)] = true, true
		for _, name := range declaredIn(source) {
			declared[name], placed[[2]string{file, name}] = true, true
		}
	})
	for _, name := range []string{"architecture", "extending", "simulator"} {
		page := "docs/internals/" + name + ".md"
		source, err := os.ReadFile(filepath.Join("../..", page))
		require.NoError(t, err)
		text := fenced.ReplaceAllString(string(source), "")

		for _, f := range functionsIn(text) {
			if !placed[f] {
				t.Errorf("%s names %s, which is not in %s", page, f[1], f[0])
			}
		}
		for _, word := range quoted.FindAllStringSubmatch(strings.Join(strings.Fields(text), " "), -1) {
			if fileName.MatchString(word[1]) && !exists(files, word[1]) {
				t.Errorf("%s names the file %s, which does not exist", page, word[1])
			}
			if name := goName.FindStringSubmatch(word[1]); name != nil && !declared[name[1]] {
				t.Errorf("%s names %s, which no file declares", page, word[1])
			}
		}
	}
}

// exists reports whether there is a file or a directory with this path, or one of Go whose path ends with it.
func exists(files map[string]bool, path string) bool {
	if found, _ := filepath.Glob(filepath.Join("../..", path)); len(found) > 0 {
		return true
	}
	for file := range files {
		if whole, _ := filepath.Match(path, filepath.Base(file)); whole || strings.HasSuffix(file, "/"+path) {
			return true
		}
	}
	return false
}

// declaredIn returns the functions, types, constants and variables of a file. A method is in the list twice:
// as Method, and as Type.Method.
func declaredIn(file *ast.File) (names []string) {
	for _, decl := range file.Decls {
		switch decl := decl.(type) {
		case *ast.FuncDecl:
			names = append(names, decl.Name.Name)
			if decl.Recv != nil {
				names = append(names, receiverOf(decl)+"."+decl.Name.Name)
			}
		case *ast.GenDecl:
			for _, spec := range decl.Specs {
				switch spec := spec.(type) {
				case *ast.TypeSpec:
					names = append(names, spec.Name.Name)
				case *ast.ValueSpec:
					for _, name := range spec.Names {
						names = append(names, name.Name)
					}
				}
			}
		}
	}
	return names
}

// receiverOf returns the name of a method's type.
func receiverOf(method *ast.FuncDecl) (name string) {
	ast.Inspect(method.Recv.List[0].Type, func(n ast.Node) bool {
		if id, ok := n.(*ast.Ident); ok && name == "" {
			name = id.Name
		}
		return name == ""
	})
	return name
}
