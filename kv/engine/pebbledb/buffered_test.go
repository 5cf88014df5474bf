package pebbledb

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

// countedFile counts calls. Its writes fail if err is set.
type countedFile struct {
	vfs.File
	err                           error
	writes, bytes, synced, closes int
}

func (f *countedFile) Write(p []byte) (int, error) {
	if f.err != nil {
		return 0, f.err
	}
	f.writes, f.bytes = f.writes+1, f.bytes+len(p)
	return len(p), nil
}

func (f *countedFile) SyncData() error { f.synced = f.bytes; return nil }
func (f *countedFile) Close() error    { f.closes++; return nil }

// However pebble ends a table, its file is closed once. It is complete and durable if pebble sees no error.
func TestBufferedFile(t *testing.T) {
	const block, blocks = 8 << 10, 40
	full := errors.New("no room")
	for _, c := range []struct {
		err   error
		abort bool
	}{{nil, false}, {nil, true}, {full, false}, {full, true}} {
		disk := &countedFile{File: vfs.NewMemFile(nil)}
		f, err := buffered(disk, nil)
		require.NoError(t, err)
		table := objstorageprovider.NewFileWritable(vfs.NewSyncingFile(f, vfs.SyncingFileOptions{}))
		for range blocks {
			require.NoError(t, table.Write(make([]byte, block)))
		}
		require.Equal(t, 1, disk.writes)
		if disk.err = c.err; c.abort {
			table.Abort()
		} else {
			require.ErrorIs(t, table.Finish(), c.err)
		}
		require.Equal(t, 1, disk.closes, "%+v", c)
		require.Equal(t, c.err == nil, disk.synced == block*blocks, "%+v", c)
	}
}
