package arch

import (
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
)

// System is an operating system and a processor architecture, by Go's names.
type System struct{ OS, Arch string }

// source is the output of `go list` for one package on one system.
type source struct {
	ImportPath string
	Dir        string
	GoFiles    []string
	ImportMap  map[string]string
	Module     *struct {
		Main    bool
		Replace *struct{ Path string }
	}
	Error *struct{ Err string }
}

// CheckSystem type-checks the packages of the module in dir that match the pattern, and all their imports,
// for another system. It finds what a compiler rejects, such as a constant that only Linux has. The compiler
// itself would take minutes, because its cache has nothing for other systems, not even the standard library.
func CheckSystem(dir, pattern string, s System) ([]Violation, error) {
	return newSyntaxCache().checkSystem(dir, pattern, s)
}

// syntaxCache lets the checks of several systems share their parsed files, because most files belong to all
// systems. It does not notice if a file changes.
type syntaxCache struct {
	fset  *token.FileSet
	files map[string]*ast.File // by path
}

func newSyntaxCache() syntaxCache {
	return syntaxCache{token.NewFileSet(), map[string]*ast.File{}}
}

func (c syntaxCache) parse(path string) (*ast.File, error) {
	if file := c.files[path]; file != nil {
		return file, nil
	}
	file, err := parser.ParseFile(c.fset, path, nil, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	c.files[path] = file
	return file, nil
}

func (c syntaxCache) checkSystem(dir, pattern string, s System) ([]Violation, error) {
	list, err := listSources(dir, pattern, s)
	if err != nil {
		return nil, err
	}
	run := systemCheck{
		syntaxCache: c, sizes: types.SizesFor("gc", s.Arch),
		done: map[string]*types.Package{"unsafe": types.Unsafe},
	}
	for _, p := range list {
		if p.Error != nil {
			run.bad = append(run.bad, Violation{p.ImportPath, p.Error.Err})
		} else if run.done[p.ImportPath] == nil {
			run.check(p)
		}
	}
	return run.bad, nil
}

// listSources returns each package after its imports.
func listSources(dir, pattern string, s System) ([]source, error) {
	cmd := exec.Command("go", "list", "-e", "-deps", "-json=ImportPath,Dir,GoFiles,ImportMap,Module,Error",
		pattern)
	cmd.Dir = dir
	// The workspace and the tags of this tree do not apply to other modules.
	cmd.Env = append(os.Environ(), "GOOS="+s.OS, "GOARCH="+s.Arch, "CGO_ENABLED=0", "GOWORK=off", "GOFLAGS=")
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	var list []source
	for dec := json.NewDecoder(out); ; {
		var p source
		if err := dec.Decode(&p); errors.Is(err, io.EOF) {
			return list, cmd.Wait()
		} else if err != nil {
			_ = cmd.Wait() // go list has failed, and err says at which text
			return nil, err
		}
		list = append(list, p)
	}
}

// systemCheck type-checks packages in the order of their imports.
type systemCheck struct {
	syntaxCache
	sizes types.Sizes
	done  map[string]*types.Package
	bad   []Violation
}

// check type-checks one package. It skips the function bodies of libraries, which takes most of the time.
func (c *systemCheck) check(p source) {
	files := make([]*ast.File, 0, len(p.GoFiles))
	for _, name := range p.GoFiles {
		f, err := c.parse(filepath.Join(p.Dir, name))
		if err != nil {
			c.bad = append(c.bad, Violation{p.ImportPath, err.Error()})
			return
		}
		files = append(files, f)
	}
	library := p.Module == nil || !p.Module.Main && p.Module.Replace == nil
	conf := types.Config{
		IgnoreFuncBodies: library, Sizes: c.sizes, Importer: importMap{c.done, p.ImportMap},
		Error: func(err error) { c.bad = append(c.bad, Violation{p.ImportPath, err.Error()}) },
	}
	c.done[p.ImportPath], _ = conf.Check(p.ImportPath, c.fset, files, nil) // Error has received the errors
}

// importMap resolves the imports of one package. Some import paths in the standard library have other names.
type importMap struct {
	done    map[string]*types.Package
	renamed map[string]string
}

func (m importMap) Import(path string) (*types.Package, error) {
	if name, ok := m.renamed[path]; ok {
		path = name
	}
	if p := m.done[path]; p != nil {
		return p, nil
	}
	return nil, fmt.Errorf("package %s is missing", path)
}
