//go:build e2e

package pebbledb_test

import (
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/pebbledb"
	"github.com/shoal-kv/shoal/kv/engine/pebbledb/encryptedfs"
	"github.com/shoal-kv/shoal/test/testkit/testkeys"
)

// mounts is a disk on which each directory is a mount point.
type mounts struct{ vfs.FS }

func (m mounts) within(from, to string, change func(from, to string) error) error {
	if m.PathDir(from) != m.PathDir(to) {
		return &os.LinkError{Old: from, New: to, Err: syscall.EXDEV}
	}
	return change(from, to)
}

func (m mounts) Rename(from, to string) error { return m.within(from, to, m.FS.Rename) }
func (m mounts) Link(from, to string) error   { return m.within(from, to, m.FS.Link) }
func (m mounts) RemoveAll(name string) error  { return m.Remove(name) }

func (m mounts) Remove(name string) error {
	if info, err := m.Stat(name); err == nil && info.IsDir() {
		return syscall.EBUSY
	}
	return m.FS.Remove(name)
}

// Snapshots, bulk loads and encryption work across mount points, and Open removes only its own files there.
func TestSubdirectoriesAsMountPoints(t *testing.T) {
	disk := mounts{vfs.NewMem()}
	for dir, unfinished := range map[string]string{"/db/ingest/": "7.sst", "/db/import/": ".7.sst"} {
		require.NoError(t, disk.MkdirAll(dir+"lost+found", 0o700))
		for _, name := range []string{unfinished, "notes"} {
			f, err := disk.Create(dir+name, vfs.WriteCategoryUnspecified)
			require.NoError(t, err)
			require.NoError(t, f.Close())
		}
	}
	has := func(dir string, own ...string) {
		names, err := disk.List(dir)
		require.NoError(t, err)
		require.ElementsMatch(t, slices.Concat(own, []string{"lost+found", "notes"}), names)
	}
	v := openValues(t, 1<<10, func(o *pebbledb.Options) { o.FS, o.Compression = disk, pebbledb.NoCompression })
	keep := func(name string, key int) {
		table, err := v.NewTable(engine.Default)
		require.NoError(t, err)
		require.NoError(t, table.Put(numbered(key), v.newValue(key)))
		require.NoError(t, table.Finish(name))
	}
	v.fill(0, 8)
	v.replace(2, 6)
	keep("plain", 0)
	require.Contains(t, v.marked(disk), "plain.sst")

	files := encryptedfs.New(disk, "/db", new(testkeys.Vault).Start(t, "a", ""))
	v.opts.FS = files
	v.reopen()
	require.NoError(t, files.Reencrypt(t.Context(), unpaced))
	keep("encrypted", 1)
	require.NoError(t, v.AddTables([]string{"plain", "encrypted"}, nil))
	v.compare()
	require.NoError(t, v.Close())
	require.Empty(t, v.marked(disk))
	has("/db/ingest")
	has("/db/import", "plain.sst", "encrypted.sst")
}

// Two engines whose links lead to one directory would overwrite each other's tables.
func TestALinkForIngestsIsNotFollowed(t *testing.T) {
	dir, other := t.TempDir(), t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(other, "7.sst"), nil, 0o600))
	require.NoError(t, os.Symlink(other, filepath.Join(dir, "ingest")))
	db, err := pebbledb.Open(pebbledb.Options{Dir: dir, UnsafeNoSync: true})
	require.NoError(t, err)
	require.NoError(t, db.Close())
	require.FileExists(t, filepath.Join(other, "7.sst"))
}
