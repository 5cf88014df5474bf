package arch

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestSurfaceIsRefused shows that the rule for libraries finds functions, methods and fields, and ignores
// what users cannot reach.
func TestSurfaceIsRefused(t *testing.T) {
	p, err := NewLoader(nil).Parse(Module+"/replica", "testdata", []string{"surface.go"})
	require.NoError(t, err)
	var names []string
	for _, v := range CheckSurface(p) {
		names = append(names, strings.TrimPrefix(v.Where, "testdata/surface.go:"))
	}
	require.ElementsMatch(t, []string{"11:6", "15:6", "17:13"}, names)
}
