package sim

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Every script ends as it describes.
func TestScripts(t *testing.T) {
	eachScript(t, func(t *testing.T, text string) {
		_, err := RunScript(text, nil)
		require.NoError(t, err)
	})
}

func eachScript(t *testing.T, test func(t *testing.T, text string)) {
	files, err := filepath.Glob("testdata/scripts/*.txt")
	require.NoError(t, err)
	require.NotEmpty(t, files)
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			text, err := os.ReadFile(file)
			require.NoError(t, err)
			test(t, string(text))
		})
	}
}
