package arch

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/printer"
	"go/token"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Constants mark what a store writes to disk, and a build stops at a constant that it does not know. The
// table has the constants of release 0.1.0, later ones that are written only after their feature is
// enabled, and later ones that earlier builds ignore, like single keys of a store. The kinds of an entry's
// parts and of messages have their own tables in the product (entry.Kind, machine.KnowsMessage).
func TestFormatsWaitForTheGate(t *testing.T) {
	for _, c := range []struct{ file, names, want string }{
		{"kv/raftstore/datadir/level.go", `Version$`, "FormatVersion = 1; levelledVersion = 2"},
		{"kv/keys/keys.go", `(Tag|Suffix|Prefix)$|^Meta`, `
			localPrefix = 0x01; bootstrapTag = 0x01; identTag = 0x02; raftTag = 0x02; metaTag = 0x03; voteHoldTag = 0x04; startsTag = 0x05;
			dataKindTag = 0x06; safePointTag = 0x07; accessTag = 0x08; erasedTag = 0x09; gcTag = 0x0A; heldTag = 0x0B;
			raftLogSuffix = 0x01; raftStateSuffix = 0x02; applyStateSuffix = 0x03; MetaRegionState = 0x01; MetaInstallMarker = 0x02`},
		{"kv/raftstore/entry/entry.go", `^(Version|Put|Delete|DeleteRange|DeleteExpired)$`, `
			Version = 1; Put = 1; Delete = 2; DeleteRange = 3; DeleteExpired = 4`},
		{"kv/raftstore/snapfile/format.go", `^(magic|kind.*)$`, `
			magic = "SHOALSN2"; kindRegion = 0x01; kindFooter = 0x02; kindData = 0x10; kindPacked = 0x20;
			kindTable = 0x30; kindLast = 0x40; kindLane = 0x04`},
	} {
		want := strings.Split(strings.Join(strings.Fields(c.want), " "), "; ")
		require.Equal(t, want, constantsOf(t, filepath.Join("../..", c.file), regexp.MustCompile(c.names)),
			"%s: an earlier build cannot read what is new here. Give it a feature in proto/feature (closing, unless it is for a file that no restart "+
				"reads), write it only when Feature.On, and then add it to this table", c.file)
	}
}

// constantsOf returns the package's constants with these names, as written in the source.
func constantsOf(t *testing.T, file string, names *regexp.Regexp) (found []string) {
	fset := token.NewFileSet()
	f, err := parser.ParseFile(fset, file, nil, parser.SkipObjectResolution)
	require.NoError(t, err)
	for _, decl := range f.Decls {
		d, ok := decl.(*ast.GenDecl)
		if !ok || d.Tok != token.CONST {
			continue
		}
		for _, spec := range d.Specs {
			v := spec.(*ast.ValueSpec)
			for i, name := range v.Names {
				if names.MatchString(name.Name) {
					var value strings.Builder
					require.NoError(t, printer.Fprint(&value, fset, v.Values[i]))
					found = append(found, fmt.Sprintf("%s = %s", name.Name, value.String()))
				}
			}
		}
	}
	return found
}
