package sim

import (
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
		txnBugs, hotKeyBugs, carelessBugs, closedBugs, taskSetBugs, diskBugs, feedBugs, keyspaceBugs, kindBugs,
		libraryBugs, ownBugs)
}

// sources has the texts of changed files, by their absolute paths.
type sources map[string]string

// read returns the text of a file, whether it is changed or not.
func (s sources) read(t *testing.T, path string) string {
	if text, changed := s[path]; changed {
		return text
	}
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(text)
}

// apply returns the files that the bug changes.
func (b *bug) apply(t *testing.T) sources {
	changed := sources{}
	for c := b; c != nil; c = c.also {
		path, err := filepath.Abs(filepath.Join("..", c.file))
		require.NoError(t, err)
		source := changed.read(t, path)
		require.Equal(t, 1, strings.Count(source, c.old), "%s: the place in %s has changed: mend the bug", b.name, c.file)
		changed[path] = strings.Replace(source, c.old, c.broken, 1)
	}
	return changed
}

// TestBugsFit checks that every bug can still be applied to the source.
func TestBugsFit(t *testing.T) {
	seen := map[string]bool{}
	for _, b := range everyBug() {
		require.False(t, seen[b.name], b.name)
		seen[b.name] = true
		b.apply(t)
	}
}

func firstLine(err error) string {
	line, _, _ := strings.Cut(err.Error(), "\n")
	return line
}
