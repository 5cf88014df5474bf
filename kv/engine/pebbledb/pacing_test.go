package pebbledb

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
)

// restFactorOf returns how many times as long as its work a table's writer rests, on the clock of a bubble.
func restFactorOf(t *testing.T, table vfs.File) int {
	const stint = 10 * time.Millisecond
	write := func() time.Duration {
		began := time.Now()
		_, err := table.Write([]byte("block"))
		require.NoError(t, err)
		return time.Since(began)
	}
	write()
	time.Sleep(stint)
	return int(write() / stint)
}

func TestWhenTablesAreWrittenWithRests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var wanted atomic.Bool
		d := &disk{pacing: pacing{wanted: wanted.Load}}
		p := &d.pacing
		p.flushes.restFactor = p.restFactorOfFlushes
		p.compactions.restFactor = func() int { return 20 }
		create := func(work *pacedWork) vfs.File {
			f, err := d.buffered(work, creating(new(countedFile)))
			require.NoError(t, err)
			return f
		}
		flushed, compacted := create(&p.flushes), create(&p.compactions)
		require.Zero(t, restFactorOf(t, flushed))
		require.Zero(t, restFactorOf(t, compacted))
		wanted.Store(true)
		require.Equal(t, flushRestFactor, restFactorOf(t, flushed))
		require.Equal(t, 20, restFactorOf(t, compacted))

		d.full.Store(true)
		require.Zero(t, restFactorOf(t, compacted), "the disk is full")
		d.full.Store(false)

		p.endMemTable()
		require.Zero(t, restFactorOf(t, flushed), "the flushes are behind")
		require.Equal(t, 20, restFactorOf(t, compacted))
		require.NoError(t, flushed.Close())
		flushed = create(&p.flushes)
		require.Zero(t, restFactorOf(t, flushed), "they may still be behind")
		require.NoError(t, firstError(flushed.Close(), flushed.Close()))

		p.endMemTable()
		flushed = create(&p.flushes)
		began := time.Now()
		_, err := flushed.Write([]byte("block"))
		require.NoError(t, err)
		require.Zero(t, time.Since(began), "the time between two tables is no work")
		require.Equal(t, flushRestFactor, restFactorOf(t, flushed), "a running compaction does not put them behind")
		require.NoError(t, firstError(flushed.Close(), compacted.Close()))
	})
}

func TestCompactionsRestLessAsLevelZeroGrows(t *testing.T) {
	d, err := Open(Options{Dir: "/db", FS: vfs.NewMem()})
	require.NoError(t, err)
	defer func() { require.NoError(t, d.Close()) }()
	d.HoldCompactions(true)
	factor := d.disk.pacing.compactions.restFactor
	d.writesBlobs.Store(true)
	require.Equal(t, urgentRestFactor, factor(), "the garbage in blob files must not wait")
	d.writesBlobs.Store(false)
	d.disk.pacing.flushes.beginFile()
	require.Equal(t, besideFlush*36, factor())
	d.disk.pacing.flushes.endFile()

	var factors []int
	for range unpacedSublevels + 2 {
		factors = append(factors, factor())
		b := d.NewBatch()
		b.Put(engine.Default, []byte("a"), nil)
		require.NoError(t, firstError(b.Commit(false), b.Close()))
		require.NoError(t, d.pdb.Flush())
	}
	require.Equal(t, []int{36, 33, 30, 27, 24, 21, 18, 15, 12, 9, 6, 3, 0, 0}, factors)
}

func TestAForcedFlushRestsLess(t *testing.T) {
	const memTable = 256 << 10
	d, err := Open(Options{Dir: "/db", FS: vfs.NewMem(), MemTableBytes: memTable})
	require.NoError(t, err)
	defer func() { require.NoError(t, d.Close()) }()
	put := func(bytes int) {
		for range bytes >> 10 {
			b := d.NewBatch()
			b.Put(engine.Default, []byte("a"), make([]byte, 1<<10))
			require.NoError(t, firstError(b.Commit(false), b.Close()))
		}
	}
	put(memTable / 2)
	require.NoError(t, d.pdb.Flush())
	require.Equal(t, urgentRestFactor, d.disk.pacing.restFactorOfFlushes())
	put(memTable)
	require.Eventually(t, func() bool { return d.disk.pacing.restFactorOfFlushes() == flushRestFactor },
		time.Minute, time.Millisecond)
}

// Pebble's flushes ask for the pace, and its new memtables show whether the engine is behind.
func TestAMemTableThatFillsDuringAFlushEndsTheRests(t *testing.T) {
	flushing, proceed := make(chan struct{}, 1), make(chan struct{})
	d, err := Open(Options{Dir: "/db", FS: vfs.NewMem(), Paced: func() bool {
		select {
		case flushing <- struct{}{}:
		default:
		}
		<-proceed
		return true
	}})
	require.NoError(t, err)
	defer func() { require.NoError(t, d.Close()) }()
	beginFlush := func() <-chan struct{} {
		b := d.NewBatch()
		b.Put(engine.Default, []byte("a"), nil)
		require.NoError(t, firstError(b.Commit(false), b.Close()))
		flushed, err := d.pdb.AsyncFlush()
		require.NoError(t, err)
		return flushed
	}
	beginFlush()
	<-flushing
	behindAtFirst := d.disk.pacing.behind.Load()
	second := beginFlush()
	behindLater := d.disk.pacing.behind.Load()
	close(proceed)
	<-second
	require.False(t, behindAtFirst)
	require.True(t, behindLater)
}
