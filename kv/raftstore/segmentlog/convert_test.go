package segmentlog

import (
	"errors"
	"io/fs"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/kv/engine/pebbledb"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
)

// pebbleFS is one of pebble's file systems, which both logs can use.
type pebbleFS struct{ vfs.FS }

func (f pebbleFS) MakeDir(name string) error {
	return errors.Join(f.MkdirAll(name, 0o755), f.SyncDir(f.PathDir(name)))
}

func (f pebbleFS) List(dir string) ([]string, error) {
	names, err := f.FS.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	slices.Sort(names)
	return names, err
}

func (f pebbleFS) Open(name string) (File, error) {
	file, err := f.OpenReadWrite(name, vfs.WriteCategoryUnspecified)
	return pebbleFile{file}, err
}

func (f pebbleFS) Remove(name string) error { return f.RemoveAll(name) }

func (f pebbleFS) SyncDir(name string) error {
	dir, err := f.OpenDir(name)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

func (f pebbleFS) OpenRead(string) (File, error) { return nil, errors.ErrUnsupported }

type pebbleFile struct{ vfs.File }

func (f pebbleFile) Truncate(int64) error { return errors.ErrUnsupported }

func (f pebbleFile) Size() (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

// powerCut copies the disk at one of its changes, as a power failure at that time would leave it.
type powerCut struct {
	mu    sync.Mutex
	fs    *vfs.MemFS
	in    int
	cfg   vfs.CrashCloneCfg
	after *vfs.MemFS
}

func (c *powerCut) MaybeError(op errorfs.Op) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
		if c.in--; c.in == 0 {
			c.after = c.fs.CrashClone(c.cfg)
		}
	}
	return nil
}

func (c *powerCut) String() string { return "power cut" }

// convertible returns a disk with a log in an engine, and the log's content.
func convertible(t *testing.T) (*vfs.MemFS, model) {
	disk, rng, want := vfs.NewCrashableMem(), rand.New(rand.NewPCG(1, 1)), model{}
	db, err := pebbledb.Open(pebbledb.Options{Dir: "/data/raft", FS: disk})
	require.NoError(t, err)
	old := logstore.New(db)
	for range 30 {
		require.NoError(t, old.Write([]logstore.Update{want.draw(rng), want.draw(rng)}))
	}
	require.NoError(t, old.PutRecord([]byte{1, 2}, []byte("identity")))
	require.NoError(t, old.PutRecord([]byte{1, 5}, []byte("starts")))
	require.NoError(t, old.Close())
	require.NoError(t, db.Close())
	return disk, maps.Clone(want)
}

// requireWhole checks the log that a start would use.
func requireWhole(t *testing.T, disk vfs.FS, want model, note any) (converted bool) {
	opts := small(pebbleFS{disk})
	opts.Dir = "/data/raft-log"
	converted, err := Exists(opts)
	require.NoError(t, err)
	var l logstore.Log
	if converted {
		l, err = Open(opts)
		require.NoError(t, err, "%v", note)
	} else {
		db, err := pebbledb.Open(pebbledb.Options{Dir: "/data/raft", FS: disk})
		require.NoError(t, err, "%v", note)
		defer func() { require.NoError(t, db.Close()) }()
		l = logstore.New(db)
	}
	require.Empty(t, want.differs(l), "%v", note)
	for key, value := range map[string]string{"\x01\x02": "identity", "\x01\x05": "starts"} {
		got, err := l.Record([]byte(key))
		require.NoError(t, err)
		require.Equal(t, value, string(got), "%v", note)
	}
	require.NoError(t, l.Close())
	return converted
}

// S22: a power failure or a full disk at any change during the conversion leaves one whole log.
func TestConvert(t *testing.T) {
	disk, want := convertible(t)
	testConvert(t, disk, want)
}

// The same holds for a directory that exists, such as a mount point. Its other files stay.
func TestConvertIntoAMountPoint(t *testing.T) {
	disk, want := convertible(t)
	require.NoError(t, pebbleFS{disk}.MakeDir("/data/raft-log"))
	require.NoError(t, pebbleFS{disk}.MakeDir("/data/raft-log/lost+found"))
	testConvert(t, disk, want)
}

func testConvert(t *testing.T, disk *vfs.MemFS, want model) {
	names := func(disk vfs.FS) []string {
		data, err := pebbleFS{disk}.List("/data")
		require.NoError(t, err)
		log, err := pebbleFS{disk}.List("/data/raft-log")
		require.NoError(t, err)
		return append(data, log...)
	}
	before := names(disk)
	convert := func(from vfs.FS, to FS) error {
		db, err := pebbledb.Open(pebbledb.Options{Dir: "/data/raft", FS: from})
		require.NoError(t, err)
		opts := small(to)
		opts.Dir = "/data/raft-log"
		old := logstore.New(db)
		err = Convert(old, opts)
		require.NoError(t, old.Close())
		require.NoError(t, db.Close())
		if err == nil {
			require.NoError(t, from.RemoveAll("/data/raft"))
		}
		return err
	}
	all := vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(1, 1))}

	cuts, converted := 0, 0
	for done := false; !done; cuts++ {
		cut := &powerCut{fs: disk.CrashClone(all), in: cuts + 1}
		cut.cfg = vfs.CrashCloneCfg{UnsyncedDataPercent: cuts % 3 * 50, RNG: rand.New(rand.NewPCG(uint64(cuts), 1))}
		watched := errorfs.Wrap(cut.fs, cut)
		require.NoError(t, convert(cut.fs, pebbleFS{watched}))
		if done = cut.after == nil; done {
			cut.after = cut.fs.CrashClone(vfs.CrashCloneCfg{})
		}
		if requireWhole(t, cut.after, want, cuts) {
			converted++
		} else if cuts%8 == 0 { // the next start tries again
			require.NoError(t, convert(cut.after, pebbleFS{cut.after}))
			require.True(t, requireWhole(t, cut.after, want, cuts))
		}
		require.Equal(t, slices.Contains(before, "lost+found"), slices.Contains(names(cut.after), "lost+found"))
	}
	require.Greater(t, cuts, 30)
	require.Positive(t, converted)
	require.Less(t, converted, cuts)

	for full := 0; ; full++ {
		after := disk.CrashClone(all)
		err := convert(after, &failingFS{FS: pebbleFS{after}, in: full, as: syscall.ENOSPC})
		require.Equal(t, err == nil, requireWhole(t, after, want, full))
		if err == nil {
			break
		}
		require.True(t, files.IsFull(err), "%v", err)
		require.Equal(t, before, names(after), "nothing remains")
	}
}
