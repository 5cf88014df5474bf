package snapfile

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"sync/atomic"
	"testing"

	"github.com/pingcap/errors"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/engine/pebbledb"
)

// tableStore is a store whose engine can make and ingest tables.
type tableStore struct {
	*Manager
	e *pebbledb.DB
}

func openTableStore(t *testing.T) tableStore {
	e, err := pebbledb.Open(pebbledb.Options{Dir: t.TempDir()})
	require.NoError(t, err)
	m := newManager(t, memDir())
	m.StageIn(e)
	t.Cleanup(func() {
		require.NoError(t, m.Close())
		require.NoError(t, e.Close(), "nothing of it is in use")
	})
	return tableStore{m, e}
}

// fill writes size bytes of pairs, and holds the region's part of them.
func (s tableStore) fill(t *testing.T, size int, pace Pace) {
	b, rng := s.e.NewBatch(), rand.NewChaCha8([32]byte{})
	for _, key := range []string{"a", "y"} {
		b.Put(engine.Default, []byte(key), []byte("outside"))
	}
	value := make([]byte, 1000)
	for i := range size / len(value) {
		_, _ = rng.Read(value) // never fails
		b.Put(engine.Default, fmt.Appendf(nil, "k%06d", i), value)
	}
	b.Put(engine.Write, []byte("c"), []byte("w"))
	require.NoError(t, b.Commit(false))
	require.NoError(t, b.Close())
	require.NoError(t, s.Hold(testKey, testRegion("b", "y"), s.e.NewSnapshot(), pace))
}

// tables returns the bytes sent to a receiver that accepts tables.
func (s tableStore) tables(t *testing.T) ([]byte, Meta) {
	stream, err := s.OpenToSend(testKey)
	require.NoError(t, err)
	stream.SendTables(s.e.TableForm())
	b, err := io.ReadAll(stream)
	require.NoError(t, err)
	require.NoError(t, stream.Close())
	return b, stream.Meta()
}

// Engines of one kind send each other tables. The received data is the same as with pairs, and damage at any
// byte leaves nothing.
func TestSnapshotOfTables(t *testing.T) {
	from, to, third := openTableStore(t), openTableStore(t), openTableStore(t)
	from.fill(t, 5*partSize, nil)
	asPairs, want := sent(t, from.Manager, testKey)
	good, meta := from.tables(t)
	require.NotEqual(t, asPairs, good)
	require.Equal(t, want.CFs, meta.CFs)
	require.Len(t, good, int(meta.Size))
	for _, at := range []int{
		0, 10, len(magic) + headerLen, partSize / 2, len(good) / 2, len(good) - wholeFooter - 1,
		len(good) - wholeFooter, len(good) - 1,
	} {
		damaged := bytes.Clone(good)
		damaged[at] ^= 1
		_, err := receivePieces(t, to.Manager, testKey, damaged, 1<<20)
		var corrupt *CorruptError
		require.ErrorAs(t, err, &corrupt)
		_, err = receive(t, to.Manager, testKey, good[:at])
		require.ErrorAs(t, err, &corrupt)
	}
	for _, piece := range []int{100, 1 << 20, len(good)} {
		received, err := receivePieces(t, to.Manager, testKey, good, piece)
		require.NoError(t, err)
		require.Equal(t, meta.CFs, received.CFs)
		require.NoError(t, to.Install(testKey, meta.Region, to.e, nil))
		require.Equal(t, "c=w ", dump(t, to.e, engine.Write))
	}
	require.NoError(t, to.Hold(testKey, meta.Region, to.e.NewSnapshot(), nil))
	again, _ := sent(t, to.Manager, testKey)
	require.Equal(t, asPairs, again)

	// Data that is already in tables is halved, and sent in lanes.
	inLanes, _ := to.tables(t)
	require.Equal(t, 1, lanesOf(t, good))
	require.Equal(t, engine.TableLanes, lanesOf(t, inLanes))
	received, err := receivePieces(t, third.Manager, testKey, inLanes, 1<<20)
	require.NoError(t, err)
	require.Equal(t, meta.CFs, received.CFs)
	require.NoError(t, third.Install(testKey, meta.Region, third.e, nil))
	require.NoError(t, third.Hold(testKey, meta.Region, third.e.NewSnapshot(), nil))
	again, _ = sent(t, third.Manager, testKey)
	require.Equal(t, asPairs, again)
}

// lanesOf counts the lanes of a file's tables.
func lanesOf(t *testing.T, file []byte) int {
	lanes := make(map[int]bool)
	in := incoming{name: "test", key: testKey, takePart: func(_ engine.CF, lane int, _ []byte, _ bool) error {
		lanes[lane] = true
		return nil
	}}
	require.NoError(t, in.feed(file))
	return len(lanes)
}

// Tables are sent only to receivers that accept them, and refused where pairs are expected.
func TestTablesOnlyWhereTheyAreTaken(t *testing.T) {
	from, files := openTableStore(t), newManager(t, memDir())
	from.fill(t, 5000, nil)
	pairs, _ := sent(t, from.Manager, testKey)
	tables, _ := from.tables(t)

	r, err := files.Receive(testKey)
	require.NoError(t, err)
	require.Empty(t, r.TableForm())
	r.Abort()
	stream, err := from.OpenToSend(testKey)
	require.NoError(t, err)
	stream.SendTables("")
	stream.SendTables("of another engine")
	b, err := io.ReadAll(stream)
	require.NoError(t, err)
	require.NoError(t, stream.Close())
	require.Equal(t, pairs, b)
	_, err = receive(t, files, testKey, tables)
	var corrupt *CorruptError
	require.ErrorAs(t, err, &corrupt)

	other := newManager(t, memDir()) // its engine makes no tables
	require.NoError(t, other.Hold(testKey, testRegion("b", "y"), memdb.New().NewSnapshot(), nil))
	stream, err = other.OpenToSend(testKey)
	require.NoError(t, err)
	stream.SendTables(from.e.TableForm())
	b, err = io.ReadAll(stream)
	require.NoError(t, err)
	require.NoError(t, stream.Close())
	_, err = receive(t, files, testKey, b)
	require.NoError(t, err)
}

// Every receiver compares the footer's counts with the content of the tables.
func TestCountsOfTables(t *testing.T) {
	from, to := openTableStore(t), openTableStore(t)
	from.fill(t, 5000, nil)
	for i, change := range []func(*engine.Packed){
		func(p *engine.Packed) { p.Pairs++ },
		func(p *engine.Packed) { p.Bytes-- },
		func(*engine.Packed) {},
	} {
		stream, err := from.OpenToSend(testKey)
		require.NoError(t, err)
		stream.held.snap = miscounting{stream.held.snap.(engine.Packer), stream.held.snap, change}
		stream.SendTables(from.e.TableForm())
		b, err := io.ReadAll(stream)
		require.NoError(t, err)
		stream.held.snap = stream.held.snap.(miscounting).Snapshot
		require.NoError(t, stream.Close())
		_, err = receive(t, to.Manager, testKey, b)
		if i == 2 {
			require.NoError(t, err)
			break
		}
		var corrupt *CorruptError
		require.ErrorAs(t, err, &corrupt)
		require.ErrorContains(t, err, "the footer promises")
	}
}

// miscounting is a snapshot with correct tables and wrong counts.
type miscounting struct {
	engine.Packer
	engine.Snapshot
	change func(*engine.Packed)
}

func (m miscounting) Pack(cf engine.CF, r engine.Range, to [engine.TableLanes]engine.TableSink) (engine.Packed, error) {
	p, err := m.Packer.Pack(cf, r, to)
	m.change(&p)
	return p, err
}

// A stream may be closed at any point: its packing ends with it, and the engine can be closed.
func TestPackingEndsWithItsStream(t *testing.T) {
	from := openTableStore(t)
	from.fill(t, 8*partSize, nil)
	for blocks := range 5 {
		stream, err := from.OpenToSend(testKey)
		require.NoError(t, err)
		stream.SendTables(from.e.TableForm())
		for range blocks {
			_, err := stream.Next(nil)
			require.NoError(t, err)
		}
		require.NoError(t, stream.Close())
		require.NoError(t, stream.Close())
	}
}

// The packing is what costs CPU time, so it must not run ahead of the pace, also while nobody reads the
// stream. An error that ends the packing is the stream's error.
func TestPackingWaitsForItsPace(t *testing.T) {
	from := openTableStore(t)
	stop := errors.New("no more")
	var asked atomic.Int64
	from.fill(t, 8*partSize, func(n int) error {
		if asked.Add(int64(n)) > 3*partSize {
			return stop
		}
		return nil
	})
	stream, err := from.OpenToSend(testKey)
	require.NoError(t, err)
	defer func() { require.NoError(t, stream.Close()) }()
	stream.SendTables(from.e.TableForm())
	packed := 0
	for part := range stream.packing.parts {
		packed += len(part)
	}
	require.LessOrEqual(t, packed, 3*partSize)
	_, err = io.ReadAll(stream)
	require.ErrorIs(t, err, stop)
}

func TestAStoppedPackingDoesNotWaitForItsPace(t *testing.T) {
	p := newPacking(0, func(int) error { return errors.New("it has waited") })
	close(p.quit)
	require.ErrorIs(t, p.lanes[0].Write([]byte("table")), errStopped)
}

// The end of a table is reported when all of it is verified, in whatever pieces the file arrives. A part with
// a wrong byte never ends a table.
func TestTableEndsOnceItIsVerified(t *testing.T) {
	from := openTableStore(t)
	from.fill(t, 2*partSize+1000, nil)
	good, _ := from.tables(t)
	ended := func(b []byte, piece int) (tables [][]byte, err error) {
		var table []byte
		in := incoming{name: "test", key: testKey, takePart: func(_ engine.CF, _ int, part []byte, end bool) error {
			if table = append(table, part...); end {
				tables, table = append(tables, table), nil
			}
			return nil
		}}
		for rest := b; len(rest) > 0 && err == nil; {
			n := min(len(rest), piece)
			err = in.feed(rest[:n])
			rest = rest[n:]
		}
		return tables, err
	}
	want, err := ended(good, len(good))
	require.NoError(t, err)
	require.Len(t, want, len(engine.DataCFs))
	for _, piece := range []int{7, 1000, partSize} {
		got, err := ended(good, piece)
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
	firstEnds := bytes.Index(good, want[0][2*partSize:]) + len(want[0][2*partSize:])
	for _, at := range []int{firstEnds - 1, firstEnds - 1000, firstEnds - partSize, firstEnds - 2*partSize} {
		damaged := bytes.Clone(good)
		damaged[at] ^= 1
		got, err := ended(damaged, 1000)
		var corrupt *CorruptError
		require.ErrorAs(t, err, &corrupt)
		require.Empty(t, got)
	}
}

// A table may end with an empty part.
func TestEmptyLastPart(t *testing.T) {
	p := newPacking(int64(len(magic)), func(int) error { return nil })
	l := &p.lanes[0]
	require.NoError(t, l.Write([]byte("table")))
	require.NoError(t, l.hand(false))
	require.NoError(t, l.EndTable())
	ends := ""
	in := incoming{
		name: "test", key: testKey, at: int64(len(magic)), region: testRegion("b", "y"),
		takePart: func(_ engine.CF, _ int, part []byte, end bool) error {
			ends += fmt.Sprint(string(part), end, " ")
			return nil
		},
	}
	in.enter(0, in.at)
	for range 2 {
		require.NoError(t, in.feed(<-p.parts))
	}
	require.Equal(t, "tablefalse true ", ends)
}

// Blocks of tables in two lanes are interleaved, each lane in its own order. A lane that does not exist is
// refused.
func TestLanesSideBySide(t *testing.T) {
	p := newPacking(int64(len(magic)), func(int) error { return nil })
	for i := range 3 {
		for n := range p.lanes {
			l := &p.lanes[n]
			require.NoError(t, l.Write(fmt.Appendf(nil, "%d", i)))
			require.NoError(t, l.hand(i == 2))
		}
	}
	tables := make([]string, engine.TableLanes)
	in := incoming{
		name: "test", key: testKey, at: int64(len(magic)), region: testRegion("b", "y"),
		takePart: func(cf engine.CF, lane int, part []byte, end bool) error {
			tables[lane] += fmt.Sprint(cf, string(part), end, " ")
			return nil
		},
	}
	in.enter(0, in.at)
	for range 3 * engine.TableLanes {
		require.NoError(t, in.feed(<-p.parts))
	}
	for _, table := range tables {
		require.Equal(t, "default0false default1false default2false defaulttrue ", table)
	}
	kind := tableKind(engine.Default, engine.TableLanes, true)
	h := partHeader(in.at, kind, 0, 0)
	var corrupt *CorruptError
	require.ErrorAs(t, in.feed(h[:]), &corrupt)
	for _, cf := range engine.DataCFs {
		for lane := range engine.TableLanes {
			for _, last := range []bool{false, true} {
				gotCF, gotLane, gotLast := ofTableKind(tableKind(cf, lane, last))
				require.Equal(t, []any{cf, lane, last}, []any{gotCF, gotLane, gotLast})
				require.True(t, ofTable(tableKind(cf, lane, last)))
			}
		}
	}
}
