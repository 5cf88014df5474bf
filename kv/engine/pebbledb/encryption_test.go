//go:build e2e

package pebbledb_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/encryption"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/enginetest"
	"github.com/shoal-kv/shoal/kv/engine/pebbledb"
	"github.com/shoal-kv/shoal/kv/engine/pebbledb/encryptedfs"
	"github.com/shoal-kv/shoal/test/testkit/size"
	"github.com/shoal-kv/shoal/test/testkit/testkeys"
)

var unpaced = encryptedfs.Progress{
	Stale: func(encryption.Sizes) {}, Copying: func(context.Context, int) error { return nil },
}

// labels checks the writes below an encryptedfs.FS: each file with users' data is written once, from a header
// whose label no other has. So no offset of a stream is written twice.
type labels struct {
	t         *testing.T
	seen      sync.Map
	encrypted atomic.Bool
	recycled  atomic.Int64
}

type labelledFS struct {
	vfs.FS
	*labels
}

func (l labelledFS) wrap(name string, f vfs.File, err error) (vfs.File, error) {
	for _, part := range []string{".sst", ".blob", ".log", "/MANIFEST-", "SPARE", "REENCRYPT"} {
		if err == nil && l.encrypted.Load() && strings.Contains(name, part) {
			return &labelledFile{File: f, labels: l.labels}, nil
		}
	}
	return f, err
}

func (l labelledFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := l.FS.Create(name, c)
	return l.wrap(name, f, err)
}

func (l labelledFS) ReuseForWrite(from, to string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := l.FS.ReuseForWrite(from, to, c)
	return l.wrap(to, f, err)
}

func (l labelledFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, _ ...vfs.OpenOption) (vfs.File, error) {
	if strings.HasSuffix(name, "SPARE") {
		l.recycled.Add(1)
	}
	f, err := l.FS.OpenReadWrite(name, c)
	return l.wrap(name, f, err)
}

type labelledFile struct {
	vfs.File
	*labels
	begun bool
}

func (f *labelledFile) Write(p []byte) (int, error) {
	if !f.begun {
		f.begun = true
		if _, again := f.seen.LoadOrStore(string(p[:min(len(p), 48)]), true); again || !bytes.HasPrefix(p, []byte("SHOALEN1")) {
			f.t.Errorf("a file begins without a new label: %.48q", p)
		}
	}
	return f.File.Write(p)
}

func (f *labelledFile) WriteAt([]byte, int64) (int, error) {
	f.t.Error("an encrypted file is overwritten")
	return 0, syscall.EINVAL
}

// S22, S28: the power fails at any call of the file system, also while logs are recycled and stale files are
// replaced. Meanwhile encryption is turned on and off, and the master key changes.
func TestEncryptedCrashAnywhere(t *testing.T) {
	masters := [][2]string{{"", ""}, {"a", ""}, {"a", ""}, {"a", ""}, {"b", "a"}, {"b", ""}, {"", "b"}, {"b", ""}}
	check, cuts := &labels{t: t}, 0
	for seed := uint64(0); cuts < size.Pick(40, 1000); seed++ {
		rng, fs, vault := rand.New(rand.NewPCG(seed, 1)), vfs.NewCrashableMem(), new(testkeys.Vault)
		w := enginetest.NewWorkload(rng)
		for _, now := range masters {
			keys := vault.Start(t, now[0], now[1])
			check.encrypted.Store(keys.Current() != 0)
			cut := &powerCut{fs: fs, workload: w, in: 1 + rng.IntN(600), rng: rand.New(rand.NewPCG(seed, 2))}
			files := encryptedfs.New(labelledFS{cut.disk(), check}, "/db", keys)
			db, err := pebbledb.Open(small(files))
			require.NoError(t, err, "seed %d", seed)
			if seed%2 == 1 {
				db.SeparateValuesFrom(1)
			}
			rewritten := make(chan error)
			go func() { rewritten <- files.Reencrypt(t.Context(), unpaced) }()
			for range 60 {
				require.NoError(t, w.Step(db))
			}
			require.NoError(t, <-rewritten)
			cut.mu.Lock()
			if cut.after == nil && keys != nil { // the power has lasted so far
				require.NoError(t, keys.NoteWhole())
			}
			cut.mu.Unlock()
			require.NoError(t, db.Close())
			if cut.after == nil {
				cut.after, cut.durable = crash(fs, rng), w.Durable()
			}
			fs, cuts = cut.after, cuts+1
			db, err = pebbledb.Open(small(encryptedfs.New(labelledFS{fs, check}, "/db", keys)))
			require.NoError(t, err, "seed %d", seed)
			w.Verify(t, db, cut.durable)
			require.NoError(t, db.Close())
		}
	}
	require.NotZero(t, check.recycled.Load(), "no log was recycled")
}

// marked returns the files that contain a part of a value, or a key.
func (v *values) marked(fs vfs.FS) (names []string) {
	for _, dir := range []string{"/db", "/db/import"} {
		list, _ := fs.List(dir)
		for _, name := range list {
			f, err := fs.Open(dir + "/" + name)
			if err != nil {
				continue // removed meanwhile
			}
			content, _ := io.ReadAll(f) // a directory has none
			require.NoError(v.t, f.Close())
			if bytes.Contains(content, v.model[0][100:132]) || bytes.Contains(content, []byte("00031")) {
				names = append(names, name)
			}
		}
	}
	return names
}

// An idle engine follows each change of the settings, while its files are open and read.
func TestReencrypt(t *testing.T) {
	disk, vault := vfs.NewMem(), new(testkeys.Vault)
	v := openValues(t, 64<<10, func(o *pebbledb.Options) { o.FS, o.Compression = disk, pebbledb.NoCompression })
	v.fill(0, 32)
	table, err := v.NewTable(engine.Default)
	require.NoError(t, err)
	require.NoError(t, table.Put(numbered(0), v.model[0]))
	require.NoError(t, table.Finish("waiting"))
	require.Subset(t, v.marked(disk), []string{"waiting.sst", strings.TrimPrefix(v.blobFiles()[0], "/db/")})

	for _, c := range []struct {
		master, previous string
		stale            encryption.Class
	}{{"a", "", encryption.Plaintext}, {"b", "a", encryption.Retired}, {"", "b", encryption.Valid}} {
		keys := vault.Start(t, c.master, c.previous)
		files := encryptedfs.New(disk, "/db", keys)
		v.opts.FS, v.opts.BlockCacheBytes = files, 1
		v.reopen()
		v.compare()
		require.ErrorIs(t, files.Reencrypt(t.Context(), encryptedfs.Progress{
			Stale:   func(left encryption.Sizes) { require.NotZero(t, left[c.stale]) },
			Copying: func(context.Context, int) error { return syscall.ENOSPC },
		}), syscall.ENOSPC)
		require.NoError(t, files.Reencrypt(t.Context(), encryptedfs.Progress{
			Stale: func(encryption.Sizes) { v.compare() }, Copying: unpaced.Copying,
		}))
		require.NoError(t, keys.NoteWhole())
		require.Equal(t, c.master != "", len(v.marked(disk)) == 0, "%v", v.marked(disk))
		v.compare()
	}
	v.opts.FS = disk
	v.reopen()
	require.NoError(t, v.AddTables([]string{"waiting"}, nil))
	v.compare()
}

// halfFull lets every fifth write end in its middle, as on a full disk.
type halfFull struct {
	vfs.FS
	writes *atomic.Int64
}

type halfFullFile struct {
	vfs.File
	writes *atomic.Int64
}

func (h halfFull) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := h.FS.Create(name, c)
	return halfFullFile{f, h.writes}, err
}

func (f halfFullFile) Write(p []byte) (int, error) {
	if f.writes.Add(1)%5 != 0 {
		return f.File.Write(p)
	}
	n, _ := f.File.Write(p[:len(p)/2])
	return n, syscall.ENOSPC
}

// The engine repeats a write that has found no space. That must not decrypt it again.
func TestRepeatedWritesStayEncrypted(t *testing.T) {
	disk, keys, repeated := vfs.NewMem(), new(testkeys.Vault).Start(t, "a", ""), new(atomic.Int64)
	v := openValues(t, 64<<10, func(o *pebbledb.Options) {
		o.FS = encryptedfs.New(halfFull{disk, new(atomic.Int64)}, "/db", keys)
		o.Compression, o.MakeRoom = pebbledb.NoCompression, func() bool { repeated.Add(1); return true }
	})
	v.fill(0, 32)
	v.reopen()
	v.compare()
	require.Greater(t, repeated.Load(), int64(3))
	require.Empty(t, v.marked(disk))
}

// A damaged header is damage of its table, and never the end of a log.
func TestDamagedHeaders(t *testing.T) {
	disk, keys := vfs.NewCrashableMem(), new(testkeys.Vault).Start(t, "a", "")
	require.NoError(t, keys.NoteWhole())
	v := openValues(t, 8<<10, func(o *pebbledb.Options) { o.FS = encryptedfs.New(disk, "/db", keys) })
	v.fill(0, 8)
	v.deleteKeys(7, 8)
	require.NoError(t, v.Close())
	zeroed := func(data []byte) []byte { clear(data[:4096]); return data }
	for _, suffix := range []string{".log", "MANIFEST", ".sst", ".blob"} {
		prefix := ""
		if suffix == "MANIFEST" {
			prefix, suffix = suffix, ""
		}
		path, _ := newest(t, disk, prefix, suffix)
		for i, change := range []func([]byte) []byte{flip(0), flip(10), flip(30), zeroed} {
			note := fmt.Sprintf("%s, change %d", path, i)
			opts := v.opts
			opts.FS = encryptedfs.New(disturbed(t, disk, path, change), "/db", keys)
			db, err := pebbledb.Open(opts)
			if suffix == ".log" || prefix != "" {
				require.ErrorContains(t, err, "its header, which names its data key, is damaged", note)
				continue
			}
			require.NoError(t, err, note)
			s := db.NewSnapshot()
			_, err = s.Get(engine.Default, numbered(1))
			require.True(t, engine.IsCorruption(err), "%s: %v", note, err)
			require.NoError(t, s.Close())
			require.NoError(t, db.Close())
		}
	}
}
