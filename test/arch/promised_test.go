package arch

import (
	"go/ast"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestPackagesSayWhetherTheyAreInternal lets a reader of `go doc` tell a library from the product's parts.
func TestPackagesSayWhetherTheyAreInternal(t *testing.T) {
	comments := map[string]string{} // by the folder of each package that another module can import
	eachGoFile(t, func(name string, file *ast.File) {
		dir := path.Dir(name)
		if isTest(name) || file.Name.Name == "main" || slices.Contains(strings.Split(dir, "/"), "internal") {
			return
		}
		comments[dir] += file.Doc.Text()
	})

	var listed []string
	for _, link := range regexp.MustCompile(`\[`+Module+`/(.+)\]`).FindAllStringSubmatch(comments["."], -1) {
		listed = append(listed, link[1])
	}
	all := slices.Concat(Promised, PromisedModules)
	require.ElementsMatch(t, all, listed, "the links in doc.go")
	delete(comments, ".")

	for dir, comment := range comments {
		internal := regexp.MustCompile(`^Package \w+ \(internal\) `).MatchString(comment)
		if promised := slices.Contains(all, dir); internal == promised {
			t.Errorf(`%s: promised is %t; exactly the other packages begin "Package NAME (internal) "`, dir, promised)
		}
	}
}
