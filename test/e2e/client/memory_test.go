//go:build e2e

package client

import (
	"bufio"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// The memory counts all that the Go runtime holds for the test's process, with its garbage.
func TestAViewOfTenMillionKeysNeedsLittleMemory(t *testing.T) {
	size.OnlyFull(t)
	const keys, limit = 10_000_000, 64 << 20
	c := process.StartCluster(t, process.Binary(t), 1)
	db := open(t, c)
	require.NoError(t, db.Put(within(t), []byte("first"), []byte("the cluster now holds transactions")))
	c.Run("ctl", "kv", "import", writeRows(t, keys), "--format", "csv", "--ingest")

	debug.FreeOSMemory()
	var rows int
	var peak uint64
	require.NoError(t, db.View(t.Context(), func(tx *shoal.Tx) error {
		for _, err := range tx.Scan(shoal.Prefix("row/")) {
			if err != nil {
				return err
			}
			if rows++; rows%10_000 == 0 {
				var memory runtime.MemStats
				runtime.ReadMemStats(&memory)
				peak = max(peak, memory.Sys-memory.HeapReleased)
			}
		}
		return nil
	}))
	t.Logf("%d MiB", peak>>20)
	require.Equal(t, keys, rows)
	require.Less(t, peak, uint64(limit))
}

func writeRows(t *testing.T, n int) (path string) {
	file, err := os.Create(filepath.Join(t.TempDir(), "rows.csv"))
	require.NoError(t, err)
	w := bufio.NewWriter(file)
	_, _ = w.WriteString("key:text,value:text\n") // Flush returns the errors
	for i := range n {
		_, _ = fmt.Fprintf(w, "row/%08d,%032d\n", i, i)
	}
	require.NoError(t, w.Flush())
	require.NoError(t, file.Close())
	return file.Name()
}
