package promise

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// complaints records the failures of a test.
type complaints struct {
	testing.TB
	failed bool
}

func (c *complaints) Helper()               {}
func (c *complaints) Errorf(string, ...any) { c.failed = true }

func TestEntriesAreAddedAndNeverLost(t *testing.T) {
	file := filepath.Join(t.TempDir(), "list")
	*adding = true
	t.Cleanup(func() { *adding = false })
	Keep(t, file, []string{"b", "a"})
	Keep(t, file, []string{"c", "b", "a"})
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	require.Equal(t, "a\nb\nc\n", string(text))

	for _, *adding = range []bool{true, false} {
		c := complaints{TB: t}
		Keep(&c, file, []string{"a", "c", "d"})
		require.True(t, c.failed, "b is gone")
	}
	text, err = os.ReadFile(file)
	require.NoError(t, err)
	require.Equal(t, "a\nb\nc\n", string(text), "a list that is broken does not change")
	Keep(t, file, []string{"a", "b", "c", "d"})
}
