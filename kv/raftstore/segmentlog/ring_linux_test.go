package segmentlog

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
)

// testRing returns a ring, or nil on a system that refuses one. Any other reason for its absence is an error.
func testRing(t *testing.T) durableWriter {
	r, err := openRing()
	if err != nil {
		require.Regexp(t, "^io_uring_setup: |older than Linux", err.Error())
		t.Logf("io_uring is not available: %v", err)
		return nil
	}
	t.Cleanup(func() { require.NoError(t, r.close()) })
	return r
}

// countingRing counts the batches that a ring completes.
type countingRing struct {
	durableWriter
	done, undone int
}

func (c *countingRing) writeDurably(segment File, b []byte, at int64, note File, content noteBytes) (bool, error) {
	done, err := c.durableWriter.writeDurably(segment, b, at, note, content)
	if done {
		c.done++
	} else {
		c.undone++
	}
	return done, err
}

// Batches of the ring share pages with direct writes: with large batches, and with those that are not synced.
// The log has all of them after a restart, and the note always names the last synced batch. The same
// holds on a system that refuses io_uring.
func TestRingAlternatesWithDirectWrites(t *testing.T) {
	available := testRing(t) != nil
	opts := Options{Dir: t.TempDir(), SegmentBytes: 4 << 20, IOUring: true}
	rng, want := rand.New(rand.NewPCG(1, 1)), model{}
	for range 3 {
		l, err := Open(opts)
		require.NoError(t, err)
		require.Empty(t, want.differs(l))
		ring := &countingRing{durableWriter: l.segments.ring}
		if available {
			l.segments.ring = ring
		}
		for range 100 {
			sync := rng.IntN(5) > 0
			updates := []logstore.Update{{RegionID: 1, Sync: sync}}
			for range []int{1, 1, 3, 50}[rng.IntN(4)] {
				updates = append(updates, want.draw(rng))
			}
			require.NoError(t, l.Write(updates))
			if sync {
				require.Equal(t, l.number, l.segments.note.read())
			}
		}
		require.Empty(t, want.differs(l))
		require.Equal(t, available, ring.done > 25)
		require.Zero(t, ring.undone)
		require.NoError(t, l.Close())
	}
}

// The note is written only after the batch is durable, and the ring stays usable after each failure.
func TestRingFailures(t *testing.T) {
	ring, dir := testRing(t), t.TempDir()
	if ring == nil {
		t.Skip("this system refuses io_uring")
	}
	open := func(name string, flag int) osFile {
		f, err := os.OpenFile(name, flag, 0o600)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, f.Close()) })
		return osFile{File: f}
	}
	segment := open(filepath.Join(dir, "segment"), os.O_RDWR|os.O_CREATE)
	note := noteFile{open(filepath.Join(dir, "note"), os.O_RDWR|os.O_CREATE)}
	readOnly, full := open(segment.Name(), os.O_RDONLY), open("/dev/full", os.O_WRONLY)
	batch := bytes.Repeat([]byte("b"), pageSize)
	for i, c := range []struct {
		name          string
		segment, note File
		err           error
	}{
		{"an error of the batch is final", readOnly, note.file, syscall.EBADF},
		{"a full disk is left to the ordinary write", full, note.file, nil},
		{"so is an error of the note", segment, readOnly, nil},
		{"and a file of another file system", &failingFile{File: segment}, note.file, nil},
	} {
		done, err := ring.writeDurably(c.segment, batch, 0, c.note, encodeNote(99))
		require.ErrorIs(t, err, c.err, c.name)
		require.False(t, done, c.name)
		require.EqualValues(t, i, note.read(), c.name)

		done, err = ring.writeDurably(segment, batch, 0, note.file, encodeNote(uint64(i+1)))
		require.NoError(t, err, c.name)
		require.True(t, done, c.name)
	}
}

// If the system call itself fails, the error of the write names its errno. The log says beforehand that it
// tries io_uring, because a seccomp filter kills the process without a word.
func TestTheErrnoOfIOUringIsReported(t *testing.T) {
	core, logs := observer.New(zap.InfoLevel)
	l, err := Open(Options{Dir: t.TempDir(), SegmentBytes: 4 << 20, IOUring: true, Logger: zap.New(core)})
	require.NoError(t, err)
	defer func() { _ = l.Close() }() // it has failed
	require.Contains(t, logs.All()[0].Message, "set raftstore.io-uring = false")
	r, ok := l.segments.ring.(*ring)
	if !ok {
		t.Skip("this system refuses io_uring")
	}
	r.fd = 1 << 30
	err = l.Write(entry(1, true))
	require.ErrorIs(t, err, syscall.EBADF)
	require.ErrorContains(t, err, ".seg: io_uring write: bad file descriptor")
}
