package storage

import (
	"os"
	"path/filepath"
	"testing"

	"filippo.io/age"
	"github.com/stretchr/testify/require"
)

func TestAPastedKeyMayHaveBlanksAroundIt(t *testing.T) {
	id, err := age.GenerateHybridIdentity()
	require.NoError(t, err)
	file := filepath.Join(t.TempDir(), "key")
	require.NoError(t, os.WriteFile(file, []byte(" # the key \r\n  \r\n\t"+id.String()+" "), 0o600))
	keys, err := ReadKeys(file)
	require.NoError(t, err)
	require.Len(t, keys.identities, 1)
}
