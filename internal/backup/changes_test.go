package backup

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/pingcap/kvproto/pkg/cdcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/watch"
)

func changed(key string, ts uint64) watch.Change {
	return watch.Change{Key: []byte(key), Value: []byte("value"), StartTS: ts - 1, CommitTS: ts}
}

// written returns changes after timestamp 10 up to 30, in two files.
func written(t *testing.T) *Changes {
	c := &Changes{dir: filepath.Join(t.TempDir(), changesDir), first: 10, End: 10}
	require.NoError(t, c.Append(watch.Batch{Changes: []watch.Change{changed("a", 15), changed("b", 25)}, Resolved: 20}))
	require.NoError(t, c.file.Close()) // as in a crash
	c.file = nil
	require.NoError(t, c.Append(watch.Batch{Changes: []watch.Change{changed("b", 25)}, Resolved: 30}))
	require.NoError(t, c.file.Close())
	c.names = []string{"00000000000000000010.changes", "00000000000000000020.changes"}
	return c
}

// A crash leaves an incomplete record at the end of a file, and the next file continues before it.
func TestChangesEndAtAnIncompleteRecord(t *testing.T) {
	c := written(t)
	rows := func() (n int) {
		require.NoError(t, c.read(func(e *cdcpb.ChangeDataEvent) error {
			n += len(e.Events[0].GetEntries().Entries)
			return nil
		}))
		return n
	}
	require.Equal(t, 3, rows())
	require.EqualValues(t, 30, c.End)
	last := filepath.Join(c.dir, c.names[1])
	whole, err := os.ReadFile(last)
	require.NoError(t, err)
	zeros := append(bytes.Clone(whole[:20]), make([]byte, 80)...)
	for _, torn := range [][]byte{whole[:len(whole)-1], whole[:5], nil, zeros} {
		require.NoError(t, os.WriteFile(last, torn, 0o600))
		require.Equal(t, 2, rows())
		require.EqualValues(t, 20, c.End)
	}
	require.ErrorContains(t, c.Covers(21), "is not between them")
	require.ErrorContains(t, c.Covers(9), "is not between them")
	require.NoError(t, c.Covers(20))
}

// If a file is damaged, the changes up to the next one are missing, and no moment after that can be restored.
func TestDamagedChangesAreReported(t *testing.T) {
	c := written(t)
	first := filepath.Join(c.dir, c.names[0])
	content, err := os.ReadFile(first)
	require.NoError(t, err)
	content[12] ^= 1
	require.NoError(t, os.WriteFile(first, content, 0o600))
	err = c.read(func(*cdcpb.ChangeDataEvent) error { return nil })
	require.ErrorContains(t, err, first+" is damaged or incomplete")
}

func FuzzReadChanges(f *testing.F) {
	f.Add([]byte{1, 0, 0, 0, 0, 0, 0, 0, 0})
	f.Fuzz(func(_ *testing.T, content []byte) {
		_ = new(Changes).readRecords("", bytes.NewReader(content), int64(len(content)), func(*cdcpb.ChangeDataEvent) error { return nil })
	})
}
