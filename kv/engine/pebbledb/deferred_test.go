package pebbledb

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/shoal-kv/shoal/kv/engine"
)

// openDeferring returns an engine that has surveyed its locks.
func openDeferring(t require.TestingT, fs vfs.FS, deferredBytes int) *DB {
	db, err := Open(Options{Dir: "/db", FS: fs, DeferredBytes: deferredBytes})
	require.NoError(t, err)
	db.Settled()
	return db
}

func noNotes(func(key, value []byte) bool) {}

// repeat commits a repeatable batch.
func repeat(db *DB, fill func(engine.Batch)) error {
	b := db.newBatch()
	fill(b)
	return firstError(b.CommitRepeatable(noNotes), b.Close())
}

func valueOf(t require.TestingT, s engine.Snapshot, cf engine.CF, key string) []byte {
	value, err := s.Get(cf, []byte(key))
	require.NoError(t, err)
	return value
}

// S29: a short-lived lock costs Pebble no write, and the search for an absent one no search.
func TestShortLivedLocksNeverReachPebble(t *testing.T) {
	db := openDeferring(t, vfs.NewMem(), 1<<20)
	defer func() { require.NoError(t, db.Close()) }()
	keys := []string{"a", "b", "c"}
	require.NoError(t, repeat(db, func(b engine.Batch) {
		for _, key := range keys {
			b.Put(engine.Lock, []byte(key), []byte("lock"))
		}
	}))
	require.Zero(t, db.writes.Load())
	require.NoError(t, repeat(db, func(b engine.Batch) {
		for _, key := range keys {
			b.Delete(engine.Lock, []byte(key))
			b.Put(engine.Write, []byte(key), []byte("record"))
		}
	}))
	require.NoError(t, db.Sync())
	require.EqualValues(t, len(keys)+1, db.writes.Load(), "the records, and the commit's number")
	s := db.NewSnapshot()
	require.Nil(t, valueOf(t, s, engine.Lock, "a"))
	require.NoError(t, s.Close())
	require.Zero(t, db.searches.Load())
}

// S1: a crash that keeps a record without the deferred writes of its commit also keeps the commit's notes.
func TestNotesAreNotDeferred(t *testing.T) {
	fs := vfs.NewCrashableMem()
	db := openDeferring(t, fs, 1<<20)
	b := db.newBatch()
	b.Put(engine.Write, []byte("key"), []byte("record"))
	b.Put(engine.Local, []byte("index"), []byte("1"))
	require.NoError(t, b.CommitRepeatable(func(yield func(_, _ []byte) bool) { yield([]byte("note"), []byte("1")) }))
	require.NoError(t, db.pdb.LogData(nil, db.writeOptions(true)))
	fs = fs.CrashClone(vfs.CrashCloneCfg{})
	require.NoError(t, firstError(b.Close(), db.Close()))

	db = openDeferring(t, fs, 1<<20)
	s := db.NewSnapshot()
	require.NotNil(t, valueOf(t, s, engine.Write, "key"))
	require.Nil(t, valueOf(t, s, engine.Local, "index"))
	require.Equal(t, "1", string(valueOf(t, s, engine.Local, "note")))
	require.NoError(t, firstError(s.Close(), db.Close()))
}

// Pebble must have the deletion of a lock before an erasure rewrites its tables.
func TestAnErasureIncludesDeferredDeletions(t *testing.T) {
	db := openDeferring(t, vfs.NewMem(), 1<<20)
	defer func() { require.NoError(t, db.Close()) }()
	key := []byte("key")
	require.NoError(t, repeat(db, func(b engine.Batch) { b.Put(engine.Lock, key, []byte("lock")) }))
	require.NoError(t, db.Sync())
	require.NoError(t, repeat(db, func(b engine.Batch) { b.Delete(engine.Lock, key) }))
	_, err := db.Erase(t.Context(), []engine.Range{{Start: key, End: after(key)}})
	require.NoError(t, err)
	s := db.newSnapshot()
	stored, err := s.getStored(nil, appendKey(nil, engine.Lock, key))
	require.NoError(t, firstError(err, s.Close()))
	require.Nil(t, stored)
}

// Locks that stay open take no memory, and the filter recovers from them.
func TestManyOpenLocks(t *testing.T) {
	const locks, perBatch, limit = 40_000, 100, 64 << 10
	db := openDeferring(t, vfs.NewMem(), limit)
	defer func() { require.NoError(t, db.Close()) }()
	key := func(n int) []byte { return fmt.Appendf(nil, "%06d", n) }
	each := func(write func(b engine.Batch, key []byte)) {
		for first := 0; first < locks; first += perBatch {
			require.NoError(t, repeat(db, func(b engine.Batch) {
				for n := range perBatch {
					write(b, key(first+n))
				}
			}))
			s := db.newSnapshot()
			require.Less(t, len(slices.Concat(s.deferred.changes...)), limit/64)
			require.NoError(t, s.Close())
		}
		require.NoError(t, db.Sync())
	}
	each(func(b engine.Batch, key []byte) { b.Put(engine.Lock, key, []byte("lock")) })
	each(func(b engine.Batch, key []byte) { b.Delete(engine.Lock, key) })
	db.Settled()
	s := db.newSnapshot()
	defer func() { require.NoError(t, s.Close()) }()
	for n := range locks {
		require.False(t, s.deferred.stored.mayHave(appendKey(nil, engine.Lock, key(n))))
	}
}

// S29: a snapshot has all of a commit or nothing of it, also beside write-backs and surveys.
func TestSnapshotsShowWholeRepeatableCommits(t *testing.T) {
	const writers, rounds = 3, 2000
	db := openDeferring(t, vfs.NewMem(), 4<<10)
	defer func() { require.NoError(t, db.Close()) }()
	var writing sync.WaitGroup
	for w := range writers {
		writing.Go(func() {
			key := []byte{byte(w)}
			for n := range rounds {
				assert.NoError(t, repeat(db, func(b engine.Batch) {
					round := []byte(strconv.Itoa(n))
					b.Put(engine.Default, key, round)
					b.Put(engine.Local, key, round)
					if b.Delete(engine.Lock, key); n%2 == 1 {
						b.Put(engine.Lock, key, round)
					}
				}))
				if w == 0 && n%100 == 0 {
					db.addsLocks()()
					db.surveyLocks(t.Context())
				}
			}
		})
	}
	defer writing.Wait()
	for ended := 0; ended < writers; {
		s := db.NewSnapshot()
		ended = 0
		for w := range writers {
			key := string([]byte{byte(w)})
			round := valueOf(t, s, engine.Default, key)
			require.Equal(t, round, valueOf(t, s, engine.Local, key))
			n, _ := strconv.Atoi(string(round)) // 0 before the first round
			if n%2 == 0 {
				round = nil
			}
			require.Equal(t, round, valueOf(t, s, engine.Lock, key))
			ended += n / (rounds - 1)
		}
		require.NoError(t, s.Close())
	}
}

// S29: random commits, ingests and power cuts, beside a map.
func TestDeferredWritesAgainstModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := &deferredModel{fs: vfs.NewCrashableMem(), states: []modelState{{}}}
		m.limit = rapid.SampledFrom([]int{500, 1 << 20}).Draw(t, "limit")
		m.db = openDeferring(t, m.fs, m.limit)
		t.Cleanup(func() { m.close(t) })
		t.Repeat(map[string]func(*rapid.T){
			"repeatable": m.repeatable, "another repeatable": m.repeatable, "open commit": m.openCommit,
			"commit": m.commit, "ingest": m.ingest, "crash": m.crash, "walk": m.walk, "another walk": m.walk,
			"snapshot": func(*rapid.T) { m.snapshot(m.now()) },
			"survey":   func(*rapid.T) { m.db.Settled() },
			"sync": func(t *rapid.T) {
				require.NoError(t, m.db.Sync())
				m.states = m.states[len(m.states)-1:]
			},
			"": func(t *rapid.T) { require.Equal(t, m.now(), m.read(t)) },
		})
	})
}

// modelState has the values by their keys, which begin with the column family's byte.
type modelState map[string]string

// only returns the deferred column families, or the others.
func (s modelState) only(deferred bool) modelState {
	part := maps.Clone(s)
	maps.DeleteFunc(part, func(key, _ string) bool { return engine.CF(key[0]) == engine.Default == deferred })
	return part
}

type deferredModel struct {
	fs    *vfs.MemFS
	limit int
	db    *DB
	// states are those since the last sync, and snaps are open snapshots with their states.
	states []modelState
	snaps  []modelSnapshot
}

type modelSnapshot struct {
	engine.Snapshot
	state modelState
}

var (
	modelCFs  = []engine.CF{engine.Lock, engine.Default, engine.Local}
	modelKeys = []string{"", "\x00", "a", "a\x00", "b", "c", "d", "e", "f"}
	modelCF   = rapid.SampledFrom(modelCFs)
	modelKey  = rapid.SampledFrom(modelKeys)
)

func inModel(cf engine.CF, key string) string { return string(appendKey(nil, cf, []byte(key))) }

func (m *deferredModel) now() modelState { return m.states[len(m.states)-1] }

func (m *deferredModel) snapshot(state modelState) {
	m.snaps = append(m.snaps, modelSnapshot{m.db.NewSnapshot(), state})
}

func (m *deferredModel) close(t *rapid.T) {
	for _, s := range m.snaps {
		require.NoError(t, s.Close())
	}
	m.snaps = nil
	require.NoError(t, m.db.Close())
}

// fill returns a batch of random writes, and adds the state after them.
func (m *deferredModel) fill(t *rapid.T) *batch {
	b, next := m.db.newBatch(), maps.Clone(m.now())
	for range rapid.IntRange(0, 8).Draw(t, "writes") {
		cf, key := modelCF.Draw(t, "cf"), modelKey.Draw(t, "key")
		switch value := rapid.SampledFrom([]string{"1", "-", "2", "-", "", "3", "-", "range"}).Draw(t, "value"); {
		case value == "range" && cf != engine.Local:
			b.DeleteRange(cf, []byte(key), []byte(key+"\x00"))
			delete(next, inModel(cf, key))
		case value == "-":
			b.Delete(cf, []byte(key))
			delete(next, inModel(cf, key))
		default:
			b.Put(cf, []byte(key), []byte(value))
			next[inModel(cf, key)] = value
		}
	}
	m.states = append(m.states, next)
	return b
}

func (m *deferredModel) repeatable(t *rapid.T) {
	b := m.fill(t)
	require.NoError(t, firstError(b.CommitRepeatable(noNotes), b.Close()))
}

func (m *deferredModel) commit(t *rapid.T) {
	b := m.fill(t)
	require.NoError(t, firstError(b.Commit(false), b.Close()))
}

// openCommit takes the steps of commitRepeatable, with a snapshot before and after Pebble's part.
func (m *deferredModel) openCommit(t *rapid.T) {
	before, f, b := m.now(), m.db.deferred, m.fill(t)
	if b.ranges > 0 {
		require.NoError(t, firstError(b.CommitRepeatable(noNotes), b.Close()))
		return
	}
	changes := b.deferrable.sorted()
	open := f.open(changes)
	m.snapshot(before)
	b.put(engine.Local, open.key, open.number)
	require.NoError(t, firstError(b.commit(false), b.Close()))
	m.snapshot(m.now())
	f.writer.Lock()
	defer f.writer.Unlock()
	f.enter(changes, open)
}

func (m *deferredModel) ingest(t *rapid.T) {
	key := modelKey.Draw(t, "key")
	s, err := m.db.Stage(map[engine.CF]engine.Range{engine.Lock: {Start: []byte(key), End: []byte(key + "\x00")}})
	require.NoError(t, err)
	require.NoError(t, s.Put(engine.Lock, []byte(key), []byte("ingested")))
	require.NoError(t, s.Finish())
	require.NoError(t, s.Commit(nil))
	m.states = []modelState{maps.Clone(m.now())}
	m.now()[inModel(engine.Lock, key)] = "ingested"
}

// crash requires the deferred column families of some state, and the others of that or a later one.
func (m *deferredModel) crash(t *rapid.T) {
	if rapid.Bool().Draw(t, "the log is synced") {
		require.NoError(t, m.db.pdb.LogData(nil, m.db.writeOptions(true)))
	}
	m.fs = m.fs.CrashClone(vfs.CrashCloneCfg{})
	m.close(t)
	m.db = openDeferring(t, m.fs, m.limit)
	found := m.read(t)
	for _, deferred := range []bool{true, false} {
		part := found.only(deferred)
		at := slices.IndexFunc(m.states, func(s modelState) bool { return maps.Equal(s.only(deferred), part) })
		require.GreaterOrEqual(t, at, 0, "%q is not among %q", found, m.states)
		m.states = m.states[at:]
	}
	m.states = []modelState{found}
}

func (m *deferredModel) read(t *rapid.T) modelState {
	found, s := modelState{}, m.db.NewSnapshot()
	for _, cf := range modelCFs {
		for _, key := range modelKeys {
			if value := valueOf(t, s, cf, key); value != nil {
				found[inModel(cf, key)] = string(value)
			}
		}
	}
	require.NoError(t, s.Close())
	return found
}

// walk reads an old snapshot, and moves an iterator and its limit at random.
func (m *deferredModel) walk(t *rapid.T) {
	m.snapshot(m.now())
	s, cf := m.snaps[rapid.IntRange(0, len(m.snaps)-1).Draw(t, "snapshot")], modelCF.Draw(t, "cf")
	lower, upper := modelKey.Draw(t, "lower"), rapid.SampledFrom([]string{"z", "d", "a"}).Draw(t, "upper")
	var keys []string
	for _, key := range modelKeys {
		want, exists := s.state[inModel(cf, key)]
		got := valueOf(t, s, cf, key)
		require.Equal(t, []any{exists, want}, []any{got != nil, string(got)})
		if exists && key >= lower && key < upper {
			keys = append(keys, key)
		}
	}
	it, err := s.NewIterator(cf, engine.IterOptions{Lower: []byte(lower), Upper: []byte(upper)})
	require.NoError(t, err)
	defer func() { require.NoError(t, it.Close()) }()
	at, valid := 0, false
	for range 12 {
		limit, key := modelKey.Draw(t, "limit"), modelKey.Draw(t, "key")
		it.SetLimit([]byte(limit))
		move := rapid.IntRange(0, 5).Draw(t, "move")
		forward := move%2 == 0
		switch {
		case valid && move > 1 && forward:
			valid, at = it.Next(), at+1
		case valid && move > 1:
			valid, at = it.Prev(), at-1
		case forward:
			valid = it.SeekGE([]byte(key))
			at, _ = slices.BinarySearch(keys, key)
		default:
			valid = it.SeekLT([]byte(key))
			at, _ = slices.BinarySearch(keys, cmp.Or(key, upper))
			at--
		}
		exists := at >= 0 && at < len(keys)
		if !valid && it.AtLimit() {
			require.True(t, !exists || keys[at] >= limit == forward, "the limit hides a key before it")
			if it.SetLimit(nil); forward {
				valid = it.Next()
			} else {
				valid = it.Prev()
			}
		}
		if require.Equal(t, exists, valid); valid {
			want := s.state[inModel(cf, keys[at])]
			require.Equal(t, []any{keys[at], want, len(want)}, []any{string(it.Key()), string(it.Value()), it.ValueLen()})
		}
	}
}

// A snapshot's tables have its deferred locks.
func TestPackHasDeferredLocks(t *testing.T) {
	db := openDeferring(t, vfs.NewMem(), 1<<20)
	defer func() { require.NoError(t, db.Close()) }()
	require.NoError(t, repeat(db, func(b engine.Batch) { b.Put(engine.Lock, []byte("key"), []byte("lock")) }))
	s := db.newSnapshot()
	defer func() { require.NoError(t, s.Close()) }()
	packed, err := s.Pack(engine.Lock, engine.Range{}, [engine.TableLanes]engine.TableSink{noTables{}})
	require.NoError(t, err)
	require.Equal(t, engine.Packed{Pairs: 1, Bytes: uint64(len("keylock"))}, packed)
}

// noTables discards tables.
type noTables struct{}

func (noTables) Write([]byte) error { return nil }
func (noTables) EndTable() error    { return nil }
