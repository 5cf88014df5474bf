package spoolcmd

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// PowerShell saves the output of a command as UTF-16.
func TestLosersMayBeInUTF16(t *testing.T) {
	dir, out, cmd := t.TempDir(), new(bytes.Buffer), Command()
	file := filepath.Join(dir, "saved.ndjson")
	require.NoError(t, os.WriteFile(file, []byte("\xff\xfe{\x00}\x00\r\x00\n\x00"), 0o600))
	cmd.SetOut(out)
	cmd.SetArgs([]string{"losers", "--data-dir", dir, file})
	require.NoError(t, cmd.Execute())
	require.Equal(t, "{}\n", out.String())
}
