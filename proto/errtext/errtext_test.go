package errtext

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestThePageHasEveryText compares the constants with the table of docs/use/errors.md.
func TestThePageHasEveryText(t *testing.T) {
	file, err := parser.ParseFile(token.NewFileSet(), "errtext.go", nil, 0)
	require.NoError(t, err)
	var texts []string
	ast.Inspect(file, func(n ast.Node) bool {
		if constant, ok := n.(*ast.ValueSpec); ok {
			text, err := strconv.Unquote(constant.Values[0].(*ast.BasicLit).Value)
			require.NoError(t, err)
			texts = append(texts, text)
		}
		return true
	})
	page, err := os.ReadFile("../../docs/use/errors.md")
	require.NoError(t, err)
	_, section, _ := strings.Cut(string(page), "\n## Texts that clients compare\n")
	section, _, _ = strings.Cut(section, "\n## ")
	var listed []string
	for _, row := range regexp.MustCompile("(?m)^\\| `([^`]+)` \\|").FindAllStringSubmatch(section, -1) {
		listed = append(listed, row[1])
	}
	require.Equal(t, texts, listed)
}
