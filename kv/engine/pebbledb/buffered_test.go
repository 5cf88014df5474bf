package pebbledb

import (
	"bytes"
	"errors"
	"math/rand/v2"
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

func creating(f vfs.File) func() (vfs.File, error) { return func() (vfs.File, error) { return f, nil } }

// However pebble ends a table, its file is closed once. It is complete and durable if pebble sees no error.
func TestBufferedFile(t *testing.T) {
	const block, blocks = 8 << 10, 40
	full := errors.New("no room")
	for _, c := range []struct {
		err   error
		abort bool
	}{{nil, false}, {nil, true}, {full, false}, {full, true}} {
		file := &countedFile{File: vfs.NewMemFile(nil)}
		f, err := new(disk).buffered(creating(file))
		require.NoError(t, err)
		table := objstorageprovider.NewFileWritable(vfs.NewSyncingFile(f, vfs.SyncingFileOptions{}))
		for range blocks {
			require.NoError(t, table.Write(make([]byte, block)))
		}
		require.Equal(t, 1, file.writes)
		if file.err = c.err; c.abort {
			table.Abort()
		} else {
			require.ErrorIs(t, table.Finish(), c.err)
		}
		require.Equal(t, 1, file.closes, "%+v", c)
		require.Equal(t, c.err == nil, file.synced == block*blocks, "%+v", c)
	}
}

// withHeader is a file system whose files begin with one page.
type withHeader struct{ vfs.FS }

func (withHeader) HeaderSize() int { return 4096 }

// recordedFile keeps its content, and the offset on the disk at which each write ends.
type recordedFile struct {
	vfs.File
	content []byte
	ends    []int
}

func (f *recordedFile) Write(p []byte) (int, error) {
	f.content = append(f.content, p...)
	f.ends = append(f.ends, withHeader{}.HeaderSize()+len(f.content))
	return len(p), nil
}

func TestWritesAreAlignedBehindAHeader(t *testing.T) {
	file := &recordedFile{File: vfs.NewMemFile(nil)}
	f, err := (&disk{FS: withHeader{}}).buffered(creating(file))
	require.NoError(t, err)
	content := make([]byte, 3*writeBuffer)
	_, _ = rand.NewChaCha8([32]byte{}).Read(content)
	for _, part := range [][]byte{content[:100], content[100 : 2*writeBuffer], content[2*writeBuffer:]} {
		n, err := f.Write(part)
		require.NoError(t, err)
		require.Equal(t, len(part), n)
		if n == 100 {
			require.NoError(t, f.Sync())
		}
	}
	require.NoError(t, f.Close())
	require.Equal(t, []int{4196, writeBuffer, 2 * writeBuffer, 3 * writeBuffer, 3*writeBuffer + 4096}, file.ends)
	require.True(t, bytes.Equal(content, file.content))
}
