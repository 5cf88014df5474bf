package arch

import (
	"go/scanner"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
)

// These are the maximum widths of a comment and of a line of code, in characters.
const (
	commentWidth = 110
	codeWidth    = 120
)

// foreign are directories whose files have other rules.
var foreign = []string{"node_modules", "testdata", "shims", "bin"}

// TestLinesFit checks the widths of all lines in Go files. A line with a string may be longer, because a
// search finds a string only if it is in one piece.
func TestLinesFit(t *testing.T) {
	eachFile(t, func(name string, source []byte) {
		if filepath.Ext(name) == ".go" {
			for _, line := range wideLines(source) {
				t.Errorf("%s:%d is too wide", name, line)
			}
		}
	})
}

// eachFile calls f for every file of the project that is not generated, with its path from the root.
func eachFile(t *testing.T, f func(name string, source []byte)) {
	root, err := filepath.Abs("../..")
	require.NoError(t, err)
	require.NoError(t, filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && (strings.HasPrefix(d.Name(), ".") || slices.Contains(foreign, d.Name())):
			return filepath.SkipDir
		case d.IsDir() || filepath.Ext(path) != ".go" && filepath.Ext(path) != ".md":
			return nil
		}
		source, err := os.ReadFile(path)
		if err == nil && !strings.Contains(string(source[:min(len(source), 400)]), "DO NOT EDIT") {
			f(strings.TrimPrefix(path, root+"/"), source)
		}
		return err
	}))
}

func TestWideLinesAreFound(t *testing.T) {
	long := strings.Repeat("x", 111)
	source := "package x\n\n// " + long + "\nvar a = `" + long + "\n" + long + "`\n" +
		"var b = " + long[:60] + " + " + long[:60] + "\n// short\nvar c = \"" + long + "\"\n"
	require.Equal(t, []int{3, 6}, wideLines([]byte(source)))
}

// wideLines returns the numbers of the lines that are too wide.
func wideLines(source []byte) (wide []int) {
	file := token.NewFileSet().AddFile("", -1, len(source))
	var s scanner.Scanner
	s.Init(file, source, nil, scanner.ScanComments)
	lines := strings.Split(string(source), "\n")
	excused, comment := map[int]bool{}, map[int]bool{}
	for {
		pos, tok, literal := s.Scan()
		if tok == token.EOF {
			break
		}
		line := file.Line(pos)
		switch tok {
		case token.STRING:
			for i := range strings.Count(literal, "\n") + 1 {
				excused[line+i] = true
			}
		case token.COMMENT:
			comment[line] = strings.HasPrefix(strings.TrimSpace(lines[line-1]), "//")
		}
	}
	for i, text := range lines {
		limit := codeWidth
		if comment[i+1] {
			limit = commentWidth
		}
		if !excused[i+1] && utf8.RuneCountInString(text) > limit {
			wide = append(wide, i+1)
		}
	}
	return wide
}
