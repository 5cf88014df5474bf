package outboard

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/raftstore/snapfile"
	"github.com/shoal-kv/shoal/replica/internal/machine"
)

type memory map[string][]byte

type writer struct {
	bytes.Buffer
	commit func([]byte)
}

func (w *writer) Commit() error { w.commit(w.Bytes()); return nil }
func (w *writer) Abort() error  { return nil }

func (m memory) Create(name string) (Writer, error) {
	return &writer{commit: func(b []byte) { m[name] = b }}, nil
}

func (m memory) Open(name string) (io.ReadCloser, error) {
	return io.NopCloser(bytes.NewReader(m[name])), nil
}
func (m memory) List() ([]string, error)  { return slices.Collect(maps.Keys(m)), nil }
func (m memory) Delete(name string) error { delete(m, name); return nil }

func open(t *testing.T, db engine.Engine, store memory) *Engine {
	e := New(db, store, func(err error) { t.Error(err) })
	require.NoError(t, e.Load(7))
	return e
}

// prefix returns that of the n-th snapshot of a group.
func prefix(group, n byte) []byte {
	all, _ := machine.SnapshotsOf([]byte{0, 0, 0, 0, 0, 0, 0, group})
	return append(all.Start, bytes.Repeat([]byte{n}, 24)...)
}

// replace writes the n-th snapshot of a group, and deletes the earlier ones, without a sync.
func replace(t *testing.T, e *Engine, group, n byte, content []byte) {
	require.NoError(t, e.Keep(prefix(group, n), func(w io.Writer) error { _, err := w.Write(content); return err }))
	batch := e.NewBatch()
	batch.DeleteRange(engine.Default, prefix(group, 0), prefix(group, n))
	require.NoError(t, errors.Join(batch.Commit(false), batch.Close()))
}

func collect(t *testing.T, e *Engine) {
	require.NoError(t, errors.Join(e.findDead(), e.deleteUnread()))
}

// read returns all parts, and closes the snapshot.
func read(t *testing.T, snap engine.Snapshot) (all []byte) {
	it, err := snap.NewIterator(engine.Default, engine.IterOptions{})
	require.NoError(t, err)
	for ok := it.SeekGE(nil); ok; ok = it.Next() {
		require.NotNil(t, machine.PrefixOf(it.Key()))
		all = append(all, it.Value()...)
	}
	require.NoError(t, errors.Join(it.Close(), snap.Close()))
	return all
}

func TestAllSizesComeBack(t *testing.T) {
	e := open(t, memdb.New(), memory{})
	for i, size := range []int{1, machine.PartSize - 1, machine.PartSize, 2*machine.PartSize + 1} {
		content := bytes.Repeat([]byte("0123456"), size)[:size]
		replace(t, e, 1, byte(i+1), content)
		require.Equal(t, content, read(t, e.NewSnapshot()))
	}
}

func TestTransferKeepsOnlyItsOwnFile(t *testing.T) {
	store := memory{}
	e := open(t, memdb.New(), store)
	replace(t, e, 1, 1, []byte("first"))
	transfer := e.NewSnapshot()
	replace(t, e, 1, 2, []byte("second"))
	replace(t, e, 1, 3, []byte("third"))
	collect(t, e)
	require.Len(t, store, 2)
	<-e.wake
	require.Equal(t, "first", string(read(t, transfer)))
	require.Len(t, e.wake, 1, "the end of the transfer starts a collection")
	collect(t, e)
	require.Len(t, store, 1)
}

func TestCrashNeverLeavesAStubWithoutItsFile(t *testing.T) {
	for collected, want := range map[bool]string{false: "old,other", true: "new,other"} {
		db, store := memdb.New(), memory{"of-the-user": nil}
		e := open(t, db, store)
		replace(t, e, 1, 1, []byte("old,"))
		replace(t, e, 2, 1, []byte("other"))
		require.NoError(t, e.Sync())
		replace(t, e, 1, 2, []byte("new,"))
		if collected {
			collect(t, e)
		}
		e = open(t, db.Crash(func(int) int { return 0 }), store)
		collect(t, e)
		require.Equal(t, want, string(read(t, e.NewSnapshot())))
		require.Len(t, store, 3, "only the orphan is deleted")
	}
}

// A committed file has no stub for a moment.
func TestUnsettledFileIsKept(t *testing.T) {
	store := memory{}
	e := open(t, memdb.New(), store)
	name := e.begin(prefix(1, 1))
	_, err := e.writeFile(name, func(io.Writer) error { return nil })
	require.NoError(t, err)
	collect(t, e)
	require.Len(t, store, 1)
	e.settle(name)
	collect(t, e)
	require.Empty(t, store)
}

// pairs is a source with the parts of one snapshot.
type pairs struct {
	parts []string
	next  int
}

func (p *pairs) Next() bool    { p.next++; return p.next <= len(p.parts) }
func (p *pairs) Key() []byte   { return machine.PartKey(prefix(1, 1), uint64(p.next-1)) }
func (p *pairs) Value() []byte { return []byte(p.parts[p.next-1]) }
func (p *pairs) Close() error  { return nil }

func ingest(e *Engine, parts ...string) error {
	return e.Ingest(engine.Ingestion{
		Replace: map[engine.CF]engine.Range{engine.Default: {Start: prefix(1, 0), End: prefix(2, 0)}},
		Open:    func(engine.CF) (engine.Source, error) { return &pairs{parts: parts}, nil },
	})
}

func TestIngestTakesOnlyTheFileWithItsParts(t *testing.T) {
	store := memory{}
	e := open(t, memdb.New(), store)
	var releases []func()
	for _, parts := range [][]string{{"a"}, {"a", "x"}, {"a", "b"}} {
		release, err := e.Receive(t.Context(), &pairs{parts: parts})
		require.NoError(t, err)
		releases = append(releases, release)
	}
	collect(t, e)
	require.Len(t, store, 3)
	require.ErrorIs(t, ingest(e, "a", "c"), snapfile.ErrNotFound)
	require.NoError(t, ingest(e, "a", "b"))
	for _, release := range releases {
		release()
	}
	collect(t, e)
	require.Len(t, store, 1)
	require.Equal(t, "ab", string(read(t, e.NewSnapshot())))
}
