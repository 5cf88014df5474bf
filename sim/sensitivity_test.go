package sim

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// bug is one small change that breaks the product. The share of bugs that the simulator detects shows how
// useful it is. The product contains no switch for them: a test builds it with a replaced file (go build
// -overlay).
type bug struct {
	name string
	// pitfall is the known mistake that the bug represents.
	pitfall string
	file    string
	// old must occur in the file exactly once. broken replaces it.
	old, broken string
	// also is a second change, for a bug against which the product has two protections.
	also *bug
}

func everyBug() []bug {
	return slices.Concat(bugs, leaseBugs, regionBugs, pitfallBugs, schedulerBugs, hangBugs, memoryBugs, lazyApplyBugs,
		txnBugs, hotKeyBugs, carelessBugs, closedBugs, groupBugs, diskBugs, feedBugs, keyspaceBugs, kindBugs,
		libraryBugs)
}

// overlay writes the changed files and the overlay file for the go command.
func (b *bug) overlay(t *testing.T, dir string) string {
	replace := map[string]string{}
	for c := b; c != nil; c = c.also {
		path, err := filepath.Abs(filepath.Join("..", c.file))
		require.NoError(t, err)
		from := path
		if earlier, ok := replace[path]; ok {
			from = earlier
		}
		source, err := os.ReadFile(from)
		require.NoError(t, err)
		require.Equal(t, 1, strings.Count(string(source), c.old), "%s: the place in %s has changed: mend the bug", b.name,
			c.file)
		replace[path] = filepath.Join(dir, filepath.Base(c.file))
		require.NoError(t, os.WriteFile(replace[path], []byte(strings.Replace(string(source), c.old, c.broken, 1)), 0o600))
	}
	instruction, err := json.Marshal(map[string]any{"Replace": replace})
	require.NoError(t, err)
	overlay := filepath.Join(dir, "overlay.json")
	require.NoError(t, os.WriteFile(overlay, instruction, 0o600))
	return overlay
}

// TestBugsFit checks that every bug can still be applied to the source.
func TestBugsFit(t *testing.T) {
	seen := map[string]bool{}
	for _, b := range everyBug() {
		require.False(t, seen[b.name], b.name)
		seen[b.name] = true
		b.overlay(t, t.TempDir())
	}
}

func firstLine(err error) string {
	line, _, _ := strings.Cut(err.Error(), "\n")
	return line
}
