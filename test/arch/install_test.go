package arch

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

// `go install …@latest` rejects a module whose go.mod replaces or excludes another one. TestInstallFromGit
// runs the command itself, but only at full size.
func TestModuleCanBeInstalled(t *testing.T) {
	text, err := os.ReadFile("../../go.mod")
	require.NoError(t, err)
	require.NotRegexp(t, `(?m)^\s*(replace|exclude)\b`, string(text), "put such a line into kv/engine/badgerdb/badger.work")
}
