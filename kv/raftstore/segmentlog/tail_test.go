package segmentlog

import (
	"bytes"
	"errors"
	"fmt"
	"syscall"
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/shoal-kv/shoal/internal/vfs"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/test/testkit/recordtest"
)

// inCaller returns options for a small log without a goroutine.
func inCaller(fs FS) Options {
	opts := small(fs)
	opts.InCaller = true
	return opts
}

func mustOpen(t *testing.T, fs FS) *Log {
	l, err := Open(inCaller(fs))
	require.NoError(t, err)
	return l
}

func writeEntry(t *testing.T, l *Log, index uint64, data []byte, sync bool) {
	u := entry(index, sync)
	u[0].Entries[0].Data = data
	require.NoError(t, l.Write(u))
}

func newest(l *Log) *segment { return l.segments.live[len(l.segments.live)-1] }

// lastIndex returns the index up to which region 1 has all entries.
func lastIndex(l *Log) (last uint64) {
	for ; ; last++ {
		if _, err := l.Entries(1, last+1, last+2, 0); err != nil {
			return last
		}
	}
}

// S22: the newest segment follows the rule without the note, which a power failure may leave old.
func TestBatchesFollowTheRuleOfRecords(t *testing.T) {
	for earlier := range uint64(2) { // segments before it
		fs := vfs.NewMemFS()
		if earlier > 0 {
			l := mustOpen(t, fs)
			writeEntry(t, l, 1, nil, true)
			require.NoError(t, l.Close())
		}
		before, l := fs.Copy(), mustOpen(t, fs)
		require.NoError(t, before.Remove("data/log/"+noteName))
		var ends []int
		for i := range uint64(4) {
			writeEntry(t, l, earlier+i+1, bytes.Repeat([]byte{'v'}, 1+20*int(i)), true)
			ends = append(ends, int(newest(l).end))
		}
		content := make([]byte, newest(l).end)
		require.NoError(t, newest(l).readAt(content, 0))

		recordtest.Check(t, recordtest.File{Content: content, Ends: ends, Open: func(content []byte) (o recordtest.Outcome) {
			disk := before.Copy()
			f, err := disk.Open("data/log/" + newest(l).name)
			require.NoError(t, err)
			_, err = f.WriteAt(content, 0)
			require.NoError(t, err)
			opts := inCaller(disk)
			core, logs := observer.New(zap.WarnLevel)
			opts.Logger = zap.New(core)
			found, err := Open(opts)
			if corrupt := new(logstore.CorruptError); errors.As(err, &corrupt) {
				require.ErrorContains(t, err, newest(l).name+" is damaged")
				return recordtest.Outcome{Damage: true}
			}
			require.NoError(t, err)
			for i := range int(lastIndex(found) - earlier) {
				o.Read = append(o.Read, i)
			}
			o.Cut = logs.FilterMessageSnippet("incomplete batch").Len() > 0
			return o
		}})
	}
}

// Valid batches behind a bad one are no sign of damage if all of them waited for one sync, or if they are
// part of a client's value.
func TestWhatIsNoSignOfDamage(t *testing.T) {
	forged := &Log{stamp: stamp{salt: 5, synced: 100}}
	forged.begin()
	seal(forged.batch, header{seq: 1, number: 101, oldest: 1})

	fs := vfs.NewMemFS()
	l := mustOpen(t, fs)
	writeEntry(t, l, 1, nil, true)
	synced := newest(l).end
	writeEntry(t, l, 2, forged.batch, false)
	writeEntry(t, l, 3, nil, false)
	require.EqualValues(t, 1, lastIndex(mustOpen(t, damaged(t, fs, newest(l), synced))))
}

// A log whose files were used before logs no cut after a clean end, wherever in a page it ends.
func TestACleanEndIsNoCut(t *testing.T) {
	opts := inCaller(vfs.NewMemFS())
	core, logs := observer.New(zap.WarnLevel)
	opts.Logger = zap.New(core)
	index, recycled := uint64(0), uint64(0)
	for range 10 {
		l, err := Open(opts)
		require.NoError(t, err)
		for range 300 {
			index++
			u := entry(index, true)
			u[0].CompactTo = index
			require.NoError(t, l.Write(u))
		}
		recycled += l.Metrics().Recycled
		require.NoError(t, l.Close())
	}
	require.NotZero(t, recycled)
	require.Zero(t, logs.FilterMessageSnippet("incomplete batch").Len())
}

// S22: a process that starts after a failed sync finds the batch in the page cache. It must not continue
// behind a batch that the disk does not have.
func TestAFailedSyncIsNotTrusted(t *testing.T) {
	for failed := uint64(1); failed < 8; failed++ { // also as the first batch of a segment
		fs := vfs.NewMemFS()
		l := mustOpen(t, fs)
		for i := uint64(1); i < failed; i++ {
			require.NoError(t, l.Write(entry(i, true)))
		}
		require.NoError(t, l.Write(entry(failed, false)))
		fs.FailSyncs(syscall.EIO)
		require.ErrorIs(t, l.Sync(), syscall.EIO)
		fs.Exit()
		require.NoError(t, mustOpen(t, fs).Write(entry(failed+1, true)))
		fs.Crash(nil)
		require.Equal(t, failed+1, lastIndex(mustOpen(t, fs)))
	}
}

// The loss of the newest segment is found after a power failure too, and is not blamed on another segment.
func TestAMissingNewestSegment(t *testing.T) {
	fs := vfs.NewMemFS()
	l := mustOpen(t, fs)
	for i := uint64(1); len(l.segments.live) < 3; i++ {
		require.NoError(t, l.Write(entry(i, true)))
	}
	fs.Crash(nil)
	require.NoError(t, fs.Remove("data/log/"+newest(l).name))
	_, err := Open(inCaller(fs))
	require.ErrorContains(t, err, fmt.Sprintf("The segment that follows %s is missing", l.segments.live[1].name))
}

// A region with millions of entries has a long gap during recovery, between its moved entries and its newest.
func TestLongGapDuringRecovery(t *testing.T) {
	const far = 3 << 20
	for _, indexes := range [][2]uint64{{1, far}, {far, 1}} {
		fs := vfs.NewMemFS()
		l := new(Log)
		for i, index := range indexes {
			l.begin()
			require.NoError(t, l.addUpdate(&logstore.Update{RegionID: 1, Entries: []eraftpb.Entry{{Term: 1, Index: index}}}))
			l.batch[l.begun] = byte(opMove)
			seal(l.batch, header{seq: uint64(i + 1), number: uint64(i + 1), oldest: 1})
			f, err := fs.Open(fmt.Sprintf("data/log/%d.seg", i))
			require.NoError(t, err)
			_, err = f.WriteAt(l.batch, 0)
			require.NoError(t, err)
		}
		l = mustOpen(t, fs)
		for _, index := range indexes {
			_, err := l.Entries(1, index, index+1, 0)
			require.NoError(t, err)
		}
	}
}

// The batches of release 0.3.0 have no stamp. A crash may have kept a later one of them, so the log opens.
func TestBatchesWithoutAStamp(t *testing.T) {
	var content []byte
	for index := uint64(1); index <= 3; index++ {
		l := &Log{batch: make([]byte, headerSize)}
		require.NoError(t, l.addUpdate(&entry(index, false)[0]))
		seal(l.batch, header{seq: 1, number: index, oldest: 1})
		content = append(content, l.batch...)
	}
	fs, seg := vfs.NewMemFS(), &segment{name: "000000000001.seg"}
	f, err := fs.Open("data/log/" + seg.name)
	require.NoError(t, err)
	_, err = f.WriteAt(content, 0)
	require.NoError(t, err)
	require.EqualValues(t, 1, lastIndex(mustOpen(t, damaged(t, fs, seg, int64(len(content)/2)))))
	require.NoError(t, mustOpen(t, fs).Write(entry(4, true)))
	require.EqualValues(t, 4, lastIndex(mustOpen(t, fs)))
}
