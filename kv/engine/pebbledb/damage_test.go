package pebbledb_test

import (
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/pebbledb"
)

// disturbed returns a copy of the disk in which one file is changed.
func disturbed(t *testing.T, fs *vfs.MemFS, path string, change func([]byte) []byte) *vfs.MemFS {
	damaged := vfs.NewMem()
	_, err := vfs.Clone(fs, damaged, "/db", "/db")
	require.NoError(t, err)
	f, err := damaged.Open(path)
	require.NoError(t, err)
	data, err := io.ReadAll(f)
	require.NoError(t, err)
	require.NoError(t, f.Close())
	f, err = damaged.Create(path, vfs.WriteCategoryUnspecified)
	require.NoError(t, err)
	_, err = f.Write(change(data))
	require.NoError(t, err)
	require.NoError(t, f.Close())
	return damaged
}

func flip(at int) func([]byte) []byte {
	return func(data []byte) []byte {
		data[at] ^= 0x10
		return data
	}
}

// newest returns the last file whose name has the prefix and suffix, and its size.
func newest(t *testing.T, fs vfs.FS, prefix, suffix string) (string, int) {
	names, err := fs.List("/db")
	require.NoError(t, err)
	found := ""
	for _, name := range names {
		if strings.HasPrefix(name, prefix) && strings.HasSuffix(name, suffix) && name > found {
			found = name
		}
	}
	require.NotEmpty(t, found)
	path := fs.PathJoin("/db", found)
	info, err := fs.Stat(path)
	require.NoError(t, err)
	return path, int(info.Size())
}

// S22: pebble would read a damaged manifest up to the damage, and open the store in an old state.
func TestFlippedByteInTheManifestIsRefused(t *testing.T) {
	fs := vfs.NewCrashableMem()
	db, err := pebbledb.Open(small(fs))
	require.NoError(t, err)
	for i := range 100 {
		require.NoError(t, put(db, true, fmt.Sprintf("%d-%s", i, strings.Repeat("k", 4000))))
	}
	require.NoError(t, db.Close())
	path, size := newest(t, fs, "MANIFEST-", "")
	for i := range 50 {
		at := min(size-1, size*i/49)
		_, err := pebbledb.Open(small(disturbed(t, fs, path, flip(at))))
		require.ErrorContains(t, err, path, "byte %d of %d", at, size)
	}
}

// A damaged note is treated like a missing one, and Open succeeds if a note is missing.
func TestNotesMayBeMissing(t *testing.T) {
	fs := vfs.NewCrashableMem()
	db, err := pebbledb.Open(small(fs))
	require.NoError(t, err)
	require.NoError(t, put(db, true, "k"))
	require.NoError(t, db.Close())
	_, size := newest(t, fs, "SYNCED", "")
	for name, change := range map[string]func([]byte) []byte{
		"empty": func([]byte) []byte { return nil },
		"short": func(data []byte) []byte { return data[:size/2+5] },
		"zeros": func(data []byte) []byte { clear(data); return data },
		"noise": func(data []byte) []byte {
			for i := range data {
				data[i] ^= byte(i * 7)
			}
			return data
		},
	} {
		db, err := pebbledb.Open(small(disturbed(t, fs, "/db/SYNCED", change)))
		require.NoError(t, err, name)
		require.True(t, has(t, db, "k"))
		require.NoError(t, db.Close())
	}
}

// A damaged table is found when it is read, and poisons the engine, so that no compaction turns it into a
// valid one.
func TestDamagedTable(t *testing.T) {
	fs := vfs.NewCrashableMem()
	db, err := pebbledb.Open(small(fs))
	require.NoError(t, err)
	for i := range 40 {
		require.NoError(t, put(db, true, fmt.Sprintf("%d-%s", i, strings.Repeat("k", 4000))))
	}
	require.NoError(t, db.Close())
	path, size := newest(t, fs, "", ".sst")
	fatal := make(chan error, 1)
	opts := small(disturbed(t, fs, path, flip(size/4)))
	opts.OnFatal = func(err error) { fatal <- err }
	db, err = pebbledb.Open(opts)
	if err != nil { // recovery may already read the table
		require.ErrorContains(t, err, "checksum")
		return
	}
	s := db.NewSnapshot()
	it, err := s.NewIterator(engine.Default, engine.IterOptions{})
	require.NoError(t, err)
	for ok := it.SeekGE(nil); ok; ok = it.Next() {
		_ = it.Value()
	}
	require.ErrorContains(t, it.Close(), "checksum")
	require.NoError(t, s.Close())
	require.ErrorContains(t, <-fatal, path[len("/db/"):])
	require.Error(t, put(db, true, "later"))
	require.Error(t, db.Close())
}

// damagedDB is an engine with 40 keys in one table, whose values may be in a blob file. One byte of the
// values is flipped; the struct lists the keys that cannot be read.
type damagedDB struct {
	*pebbledb.DB
	t      *testing.T
	disk   *vfs.MemFS
	lo, hi int
	told   atomic.Int64
}

func (*damagedDB) key(i int) []byte   { return fmt.Appendf(nil, "key%02d", i) }
func (*damagedDB) value(i int) []byte { return []byte(strings.Repeat(string(rune('a'+i%26)), 4000)) }

func (d *damagedDB) open() { d.openOn(d.disk) }

func (d *damagedDB) openOn(fs vfs.FS) {
	opts := small(fs)
	opts.SurviveDamage = true
	opts.OnFatal = func(err error) { d.t.Errorf("the engine gave up: %v", err) }
	opts.OnDamage = func(spans map[engine.CF]engine.Range) {
		r, ok := spans[engine.Default]
		if !ok || string(r.Start) > "key00" || len(r.End) > 0 && string(r.End) <= "key39" {
			d.t.Errorf("the damage is not in %q", spans)
		}
		d.told.Add(1)
	}
	db, err := pebbledb.Open(opts)
	require.NoError(d.t, err)
	db.SeparateValuesFrom(1000)
	d.DB = db
}

func (d *damagedDB) get(i int) ([]byte, error) {
	s := d.NewSnapshot()
	defer func() { require.NoError(d.t, s.Close()) }()
	return s.Get(engine.Default, d.key(i))
}

// fill writes the keys to a table, and their values to the kind of file that has the suffix.
func (d *damagedDB) fill(fs vfs.FS, suffix string) {
	t := d.t
	db, err := pebbledb.Open(small(fs))
	require.NoError(t, err)
	if suffix == ".blob" {
		db.SeparateValuesFrom(1000)
	}
	b := db.NewBatch()
	for i := range 40 {
		b.Put(engine.Default, d.key(i), d.value(i))
	}
	b.Put(engine.Lock, []byte("lock"), []byte("other families lie in the same table"))
	require.NoError(t, b.Commit(true))
	require.NoError(t, b.Close())
	require.NoError(t, db.Flush())
	require.Eventually(t, func() bool { return db.Metrics().Tables > 0 }, waitLimit, waitTick)
	require.NoError(t, db.Close())
}

func openDamaged(t *testing.T, suffix string) *damagedDB {
	fs := vfs.NewCrashableMem()
	d := &damagedDB{t: t, lo: -1}
	d.fill(fs, suffix)
	path, size := newest(t, fs, "", suffix)
	d.disk = disturbed(t, fs, path, flip(size/4))
	d.open()
	for i := range 40 {
		switch got, err := d.get(i); {
		case engine.IsCorruption(err):
			d.hi = i
			if d.lo < 0 {
				d.lo = i
			}
		default:
			require.NoError(t, err)
			require.Equal(t, d.value(i), got)
		}
	}
	require.GreaterOrEqual(t, d.lo, 4)
	require.Less(t, d.hi-d.lo, 5)
	require.Positive(t, d.told.Load())
	return d
}

// An engine with SurviveDamage returns errors for the damaged data only.
func TestDamageIsSurvived(t *testing.T) {
	for _, suffix := range []string{".sst", ".blob"} {
		t.Run(suffix, func(t *testing.T) { testDamageIsSurvived(t, openDamaged(t, suffix)) })
	}
}

func testDamageIsSurvived(t *testing.T, d *damagedDB) {
	s := d.NewSnapshot()
	it, err := s.NewIterator(engine.Default, engine.IterOptions{})
	require.NoError(t, err)
	seen := 0
	for ok := it.SeekGE(nil); ok; ok = it.Next() {
		require.Equal(t, d.value(seen), it.Value())
		seen++
	}
	require.True(t, engine.IsCorruption(it.Close()))
	require.LessOrEqual(t, seen, d.lo)
	it, err = s.NewIterator(engine.Default, engine.IterOptions{Reuse: true})
	require.NoError(t, err)
	require.False(t, it.SeekGE(d.key(d.lo)))
	require.True(t, engine.IsCorruption(it.Close()), "an iterator that may be reused reports its error too")
	it, err = s.NewIterator(engine.Default, engine.IterOptions{})
	require.NoError(t, err)
	require.False(t, it.SeekGE(d.key(d.lo)))
	it.SeekGE(d.key(0))
	require.True(t, engine.IsCorruption(it.Close()), "a later seek must not make the damaged key seem absent")
	_, err = s.(engine.Packer).Pack(engine.Default, engine.Range{}, pebbledb.Lanes(func(_ int, _ []byte, end bool) error {
		require.False(t, end, "what was read is not all: a table of it must not end")
		return nil
	}))
	require.True(t, engine.IsCorruption(err))
	require.NoError(t, s.Close())
	require.NoError(t, put(d.DB, true, "later"))
	require.NoError(t, d.Close())
}

// A file can be truncated while it is open, after pebble has read its size and its footer.
func TestATruncatedFileIsDamaged(t *testing.T) {
	for _, suffix := range []string{".sst", ".blob"} {
		t.Run(suffix, func(t *testing.T) {
			mem := vfs.NewMem()
			d := &damagedDB{t: t}
			d.fill(mem, suffix)
			path, size := newest(t, mem, "", suffix)
			fs := &truncating{FS: mem, path: path}
			fs.size.Store(int64(size))
			d.openOn(fs)
			_, err := d.get(0)
			require.NoError(t, err)
			fs.size.Store(int64(size / 2))
			_, err = d.get(39)
			require.True(t, engine.IsCorruption(err), "%v", err)
			require.ErrorContains(t, err, "is truncated")
			require.Positive(t, d.told.Load())
			got, err := d.get(5)
			require.NoError(t, err)
			require.Equal(t, d.value(5), got)
			require.NoError(t, d.Close())
		})
	}
}

// truncating ends the reads of one file at a size.
type truncating struct {
	vfs.FS
	path string
	size atomic.Int64
}

func (fs *truncating) Open(path string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.Open(path, opts...)
	if err != nil || path != fs.path {
		return f, err
	}
	return truncatedFile{f, fs}, nil
}

type truncatedFile struct {
	vfs.File
	fs *truncating
}

func (f truncatedFile) ReadAt(p []byte, at int64) (int, error) {
	return io.NewSectionReader(f.File, 0, f.fs.size.Load()).ReadAt(p, at)
}

// A range is intact again after a new ingest, whether the damage lies inside it or at its boundary, where
// pebble would read to cut it out. No later read or compaction finds the damage. An older snapshot returns an
// error instead of missing data.
func TestDamageIsHealed(t *testing.T) {
	for _, c := range []struct {
		name, suffix string
		margin       int
	}{{"Inside", ".sst", 3}, {"AtTheBoundary", ".sst", 0}, {"BlobFile", ".blob", 3}} {
		t.Run(c.name, func(t *testing.T) {
			d := openDamaged(t, c.suffix)
			before := d.NewSnapshot()
			old, err := before.NewIterator(engine.Default, engine.IterOptions{})
			require.NoError(t, err)
			lo, hi := d.lo-c.margin, d.hi+1+c.margin
			require.NoError(t, d.Ingest(engine.Ingestion{
				Replace: map[engine.CF]engine.Range{engine.Default: {Start: d.key(lo), End: d.key(hi)}},
				Open: func(engine.CF) (engine.Source, error) {
					return &pairs{at: lo - 1, end: hi, key: d.key, value: d.value}, nil
				},
			}))
			for i := range 40 {
				got, err := d.get(i)
				require.NoError(t, err, i)
				require.Equal(t, d.value(i), got)
				switch got, err := before.Get(engine.Default, d.key(i)); {
				case i >= lo && i < hi && c.margin > 0:
					require.ErrorIs(t, err, engine.ErrHealed)
				case i < d.lo || i > d.hi:
					require.NoError(t, err, i)
					require.Equal(t, d.value(i), got)
				}
			}
			for ok := old.SeekGE(nil); ok; ok = old.Next() {
			}
			require.ErrorIs(t, old.Close(), engine.ErrHealed, "the damage that it meets is there no more")
			if c.margin > 0 {
				_, err := before.NewIterator(engine.Default, engine.IterOptions{})
				require.ErrorIs(t, err, engine.ErrHealed)
			}
			require.NoError(t, before.Close())
			if c.margin == 0 {
				require.NoError(t, d.Close())
				return
			}
			d.told.Store(0)
			for i := range 6 { // each adds a table to level 0, which is then compacted
				require.NoError(t, put(d.DB, true, "key00+", fmt.Sprintf("key38+%d", i)))
				require.NoError(t, d.Close())
				d.open()
			}
			require.Eventually(t, func() bool { return d.Metrics().Level0Tables < 4 }, time.Minute, 10*time.Millisecond)
			require.Zero(t, d.told.Load())
			for i := range 40 {
				got, err := d.get(i)
				require.NoError(t, err, i)
				require.Equal(t, d.value(i), got)
			}
			require.NoError(t, d.Close())
		})
	}
}

// Damage in deleted data is found by compactions only, and no reader repairs it. It ends the engine once, and
// the next start removes it.
func TestDamageInDeletedData(t *testing.T) {
	d := openDamaged(t, ".sst")
	require.NoError(t, d.Close())
	d.open()
	b := d.NewBatch()
	b.DeleteRange(engine.Default, d.key(d.lo-3), d.key(d.hi+4))
	require.NoError(t, b.Commit(true))
	require.NoError(t, b.Close())
	fill := func() {
		for i := range 6 { // each adds a table to level 0, which is then compacted
			require.NoError(t, put(d.DB, true, "key00+", fmt.Sprintf("key38+%d", i)))
			require.NoError(t, d.Close())
			d.open()
		}
	}
	fill()
	require.NoError(t, d.Close())
	opts, fatal := small(d.disk), make(chan error, 1)
	opts.SurviveDamage, opts.OnFatal = true, func(err error) { fatal <- err }
	db, err := pebbledb.Open(opts)
	require.NoError(t, err)
	db.SetL0Patience(time.Millisecond)
	require.ErrorContains(t, <-fatal, "level 0 cannot be compacted")
	require.Error(t, db.Close())

	d.open()
	compacted := func() bool { return d.Metrics().Level0Tables < 4 }
	require.Eventually(t, compacted, time.Minute, 10*time.Millisecond)
	d.told.Store(0)
	fill()
	require.Eventually(t, compacted, time.Minute, 10*time.Millisecond)
	require.Zero(t, d.told.Load())
	for i := range 40 {
		got, err := d.get(i)
		require.NoError(t, err, i)
		if i >= d.lo-3 && i < d.hi+4 {
			require.Nil(t, got, i)
		} else {
			require.Equal(t, d.value(i), got, i)
		}
	}
	s := d.NewSnapshot()
	lock, err := s.Get(engine.Lock, []byte("lock"))
	require.NoError(t, err)
	require.NotEmpty(t, lock)
	require.NoError(t, s.Close())
	require.NoError(t, d.Close())
}

// pairs is a Source of the keys after at and before end.
type pairs struct {
	at, end    int
	key, value func(int) []byte
}

func (p *pairs) Next() bool    { p.at++; return p.at < p.end }
func (p *pairs) Key() []byte   { return p.key(p.at) }
func (p *pairs) Value() []byte { return p.value(p.at) }
func (p *pairs) Close() error  { return nil }

// If a power cut has filled pebble's options file with zeros, Open names the file and the remedy, and the
// remedy works.
func TestDamagedOptionsAreNamed(t *testing.T) {
	fs := vfs.NewMem()
	db, err := pebbledb.Open(pebbledb.Options{Dir: "/db", FS: fs})
	require.NoError(t, err)
	require.NoError(t, db.Close())
	path, size := newest(t, fs, "OPTIONS-", "")
	damaged := disturbed(t, fs, path, func([]byte) []byte { return make([]byte, size) })
	_, err = pebbledb.Open(pebbledb.Options{Dir: "/db", FS: damaged})
	require.ErrorContains(t, err, path+" is damaged")
	require.ErrorContains(t, err, "move it out of the directory")
	require.NoError(t, damaged.Rename(path, "/aside"))
	db, err = pebbledb.Open(pebbledb.Options{Dir: "/db", FS: damaged})
	require.NoError(t, err)
	require.NoError(t, db.Close())
}
