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

// rests reports whether a table's writer rests after a second of work on the clock of a bubble.
func rests(t *testing.T, table vfs.File) bool {
	write := func() time.Duration {
		began := time.Now()
		_, err := table.Write([]byte("block"))
		require.NoError(t, err)
		return time.Since(began)
	}
	write()
	time.Sleep(time.Second)
	return write() > 0
}

func TestWhenTablesAreWrittenWithRests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var wanted atomic.Bool
		d := &disk{pacing: pacing{wanted: wanted.Load}}
		create := func() vfs.File {
			f, err := d.buffered(new(countedFile), nil)
			require.NoError(t, err)
			return f
		}
		table := create()
		require.False(t, rests(t, table))
		wanted.Store(true)
		require.True(t, rests(t, table))

		d.full.Store(true)
		require.False(t, rests(t, table), "the disk is full")
		d.full.Store(false)

		d.pacing.endMemTable()
		require.False(t, rests(t, table), "the engine is behind")
		require.NoError(t, table.Close())
		table = create()
		require.False(t, rests(t, table), "it may still be behind")
		require.NoError(t, firstError(table.Close(), table.Close()))

		d.pacing.endMemTable()
		table = create()
		began := time.Now()
		_, err := table.Write([]byte("block"))
		require.NoError(t, err)
		require.Zero(t, time.Since(began), "the time between two tables is no work")
		require.True(t, rests(t, table), "it has caught up")
		require.NoError(t, table.Close())
	})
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
