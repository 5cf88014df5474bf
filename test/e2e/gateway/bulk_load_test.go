//go:build e2e

package gateway

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// testBulkLoad loads rows beside watchers. A watcher of the loaded region must learn that it has missed
// changes, and be able to continue after a scan. A watcher of another region must continue, although it
// shares their feed.
func testBulkLoad(t *testing.T, p pair) {
	p.Split("config/m")
	p.a.put("config/a", "before")
	other, all := p.a.watch("key=config/a"), p.a.watch("prefix=config/")
	file := filepath.Join(t.TempDir(), "rows.csv")
	require.NoError(t, os.WriteFile(file, []byte("key,value\nconfig/row,loaded\n"), 0o600))
	p.Run("ctl", "kv", "import", file, "--ingest")
	require.Equal(t, "too_old", all.until(hasError).Code)

	rows, page := p.a.scan("prefix=config/")
	require.Equal(t, []string{"config/a=before", "config/row=loaded"}, rows)
	all = p.a.watch("prefix=config/&from=" + *page.Timestamp)
	p.a.put("config/a", "after")
	require.Equal(t, []string{"config/a=after"}, pairs(all.until(hasChanges).Changes))
	require.Equal(t, []string{"config/a=after"}, pairs(other.until(hasChanges).Changes))
}
