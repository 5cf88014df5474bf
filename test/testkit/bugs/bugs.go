// Package bugs (internal) shows that a test can fail: it runs the test in a build with a deliberate bug. The
// bug is an overlay of the compiler, so the product has no switch for it.
package bugs

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/size"
)

// Bug replaces the text Old with Broken, in a file whose path is relative to the calling test's package.
type Bug struct {
	Name, File, Old, Broken string
	// Symptom is a part of the failed test's output. It may be empty.
	Symptom string
}

// Catch requires that a test of the calling package fails with each of the bugs. At the small size it only
// checks that the bugs still fit the source.
func Catch(t *testing.T, test string, bugs ...Bug) {
	for _, b := range bugs {
		t.Run(b.Name, func(t *testing.T) {
			overlay := b.overlay(t)
			size.OnlyFull(t)
			out, err := exec.Command("go", "test", "-vet=off", "-overlay", overlay, "-run", "^"+test+"$").CombinedOutput()
			require.Error(t, err, "the bug is not found")
			require.Contains(t, string(out), "--- FAIL: "+test)
			require.Contains(t, string(out), b.Symptom)
		})
	}
}

func (b Bug) overlay(t *testing.T) (path string) {
	file, err := filepath.Abs(b.File)
	require.NoError(t, err)
	source, err := os.ReadFile(file)
	require.NoError(t, err)
	require.Equal(t, 1, strings.Count(string(source), b.Old), "the place has changed: mend the bug")
	broken, path := filepath.Join(t.TempDir(), "broken.go"), filepath.Join(t.TempDir(), "overlay.json")
	require.NoError(t, os.WriteFile(broken, []byte(strings.Replace(string(source), b.Old, b.Broken, 1)), 0o600))
	instruction, err := json.Marshal(map[string]any{"Replace": map[string]string{file: broken}})
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(path, instruction, 0o600))
	return path
}
