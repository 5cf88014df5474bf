package rpc_test

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/rpc"
)

func TestAKeyPairMayHaveByteOrderMarks(t *testing.T) {
	files, err := newAuthority(t).Issue("edited")
	require.NoError(t, err)
	for _, name := range []string{files.Cert, files.Key} {
		text, err := os.ReadFile(name)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(name, append([]byte("\ufeff"), text...), 0o600))
	}
	_, err = rpc.LoadKeyPair(files.Cert, files.Key)
	require.NoError(t, err)
}
