package arch

import (
	"go/ast"
	"go/build/constraint"
	"go/parser"
	"go/token"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// tierTags are the build tags of the tiers above `make test`.
var tierTags = []string{"e2e", "sim", "racetest", "clients"}

// TestQuickTestsStartNoProcess keeps `make test` quick, and independent of git and other programs. The
// modules examples, test/monitoring and replica/hashicorp belong to the tier e2e as a whole.
func TestQuickTestsStartNoProcess(t *testing.T) {
	eachGoFile(t, func(name string, file *ast.File) {
		ownModule := underAny(name, []string{"examples", "test/monitoring", "replica/hashicorp"})
		if strings.HasSuffix(name, "_test.go") && !ownModule && startsProcessesInMakeTest(file) {
			t.Errorf("%s starts processes: begin it with //go:build e2e", name)
		}
	})
}

func TestProcessesInQuickTestsAreFound(t *testing.T) {
	for source, want := range map[string]bool{
		`package p; import "os"`:                                  false,
		`package p; import "os/exec"`:                             true,
		`package p; import "` + Module + `/test/testkit/process"`: true,
		"//go:build badger\n\npackage p; import `os/exec`":        true,
		"//go:build !e2e\n\npackage p; import `os/exec`":          true,
		"//go:build badger && e2e\n\npackage p; import `os/exec`": false,
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "", source, parser.ParseComments)
		require.NoError(t, err)
		require.Equal(t, want, startsProcessesInMakeTest(file), source)
	}
}

func startsProcessesInMakeTest(file *ast.File) bool {
	if len(file.Comments) > 0 {
		tags, err := constraint.Parse(file.Comments[0].List[0].Text)
		if err == nil && !tags.Eval(func(tag string) bool { return tag != "race" && !slices.Contains(tierTags, tag) }) {
			return false
		}
	}
	return slices.ContainsFunc(file.Imports, func(spec *ast.ImportSpec) bool {
		path, _ := strconv.Unquote(spec.Path.Value)
		return path == "os/exec" || path == Module+"/test/testkit/process"
	})
}
