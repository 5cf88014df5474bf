package logstore_test

import (
	"bytes"
	"errors"
	"math"
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/vfs"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/segmentlog"
)

func state(term, vote, commit, last uint64) *raft_serverpb.RaftLocalState {
	return &raft_serverpb.RaftLocalState{
		HardState: &eraftpb.HardState{Term: term, Vote: vote, Commit: commit},
		LastIndex: last,
	}
}

// entries returns the entries [lo, hi) with distinct payloads.
func entries(term, lo, hi uint64) []eraftpb.Entry {
	var es []eraftpb.Entry
	for i := lo; i < hi; i++ {
		es = append(es, eraftpb.Entry{Term: term, Index: i, Data: bytes.Repeat([]byte{byte(i), byte(term)}, 5)})
	}
	return es
}

// disk keeps a log. After a crash, a part of what was not synced is lost.
type disk interface {
	open(t require.TestingT) logstore.Log
	crash(keep func(n int) int)
	failSyncs(err error)
}

type engineDisk struct{ db *memdb.DB }

func (d *engineDisk) open(require.TestingT) logstore.Log { return logstore.New(d.db) }
func (d *engineDisk) crash(keep func(n int) int) {
	if keep == nil {
		keep = func(int) int { return 0 }
	}
	d.db = d.db.Crash(keep)
}
func (d *engineDisk) failSyncs(err error) { d.db.FailSyncs(err) }

type fileDisk struct{ fs *vfs.MemFS }

func (d fileDisk) open(t require.TestingT) logstore.Log {
	l, err := segmentlog.Open(segmentlog.Options{Dir: "log", FS: d.fs, SegmentBytes: 1 << 17, InCaller: true})
	require.NoError(t, err)
	return l
}
func (d fileDisk) crash(keep func(n int) int) { d.fs.Crash(keep) }
func (d fileDisk) failSyncs(err error)        { d.fs.FailSyncs(err) }

// disks are the places for a log, by implementation.
var disks = map[string]func() disk{
	"engine":   func() disk { return &engineDisk{memdb.New()} },
	"segments": func() disk { return fileDisk{vfs.NewMemFS()} },
}

// eachLog runs a test with each implementation.
func eachLog(t *testing.T, test func(t *testing.T, newLog func(t require.TestingT) (logstore.Log, disk))) {
	for name, newDisk := range disks {
		t.Run(name, func(t *testing.T) {
			test(t, func(t require.TestingT) (logstore.Log, disk) {
				d := newDisk()
				return d.open(t), d
			})
		})
	}
}

func requireEntries(t require.TestingT, s logstore.Log, region, lo, hi uint64, want []eraftpb.Entry) {
	got, err := s.Entries(region, lo, hi, 0)
	require.NoError(t, err)
	require.Equal(t, want, got)
}

func requireMissing(t require.TestingT, s logstore.Log, region, lo, hi, missing uint64) {
	got, err := s.Entries(region, lo, hi, 0)
	var gap *logstore.GapError
	require.ErrorAs(t, err, &gap)
	require.Equal(t, &logstore.GapError{RegionID: region, Lo: lo, Hi: hi, Missing: missing}, gap)
	require.Empty(t, got)
}

func TestEmpty(t *testing.T) {
	eachLog(t, func(t *testing.T, newLog func(t require.TestingT) (logstore.Log, disk)) {
		s, _ := newLog(t)
		regions, err := s.Regions()
		require.NoError(t, err)
		require.Empty(t, regions)
		got, err := s.State(1)
		require.NoError(t, err)
		require.Nil(t, got)
		requireMissing(t, s, 1, 6, 8, 6)
		requireEntries(t, s, 1, 8, 8, nil)
		require.NoError(t, s.Write(nil))
	})
}

// Groups that are written together do not affect each other, whatever their ids and indexes are.
func TestInterleavedRegions(t *testing.T) {
	eachLog(t, func(t *testing.T, newLog func(t require.TestingT) (logstore.Log, disk)) {
		s, _ := newLog(t)
		ids := []uint64{1, 2, 0x0100, math.MaxUint64 - 1, math.MaxUint64}
		for round := uint64(0); round < 3; round++ {
			var updates []logstore.Update
			for i, id := range ids {
				lo := 6 + round*uint64(i+1)
				hi := 6 + (round+1)*uint64(i+1)
				updates = append(updates, logstore.Update{
					RegionID: id, Entries: entries(uint64(i+5), lo, hi),
					State: state(uint64(i+5), id, 5, hi-1),
				})
			}
			require.NoError(t, s.Write(updates))
		}
		check := func(ids []uint64) {
			for i, id := range ids {
				hi := 6 + 3*uint64(i+1)
				requireEntries(t, s, id, 6, hi, entries(uint64(i+5), 6, hi))
				requireMissing(t, s, id, 6, hi+1, hi)
				got, err := s.State(id)
				require.NoError(t, err)
				require.Equal(t, state(uint64(i+5), id, 5, hi-1), got)
			}
			regions, err := s.Regions()
			require.NoError(t, err)
			require.Equal(t, ids, regions)
		}
		check(ids)
		require.NoError(t, s.Write([]logstore.Update{{RegionID: math.MaxUint64, Destroy: true}}))
		check(ids[:4])
		requireMissing(t, s, math.MaxUint64, 6, 7, 6)
	})
}

// A leader's entries replace those of another term and all entries after them. A log that kept both would mix
// two terms.
func TestConflictingEntriesReplaceTheRest(t *testing.T) {
	eachLog(t, func(t *testing.T, newLog func(t require.TestingT) (logstore.Log, disk)) {
		for _, oldLast := range []uint64{9, 12, 30, 6 + 64, 500} { // point deletes and a range delete
			s, _ := newLog(t)
			require.NoError(t, s.Write([]logstore.Update{
				{RegionID: 1, Entries: entries(5, 6, oldLast+1), State: state(5, 0, 6, oldLast)},
				{RegionID: 2, Entries: entries(5, 6, 600), State: state(5, 0, 6, 599)},
			}))
			require.NoError(t, s.Write([]logstore.Update{{
				RegionID: 1, Entries: entries(6, 8, 10), OldLast: oldLast,
				State: state(6, 0, 6, 9),
			}}))
			requireEntries(t, s, 1, 6, 10, append(entries(5, 6, 8), entries(6, 8, 10)...))
			for i := uint64(10); i <= oldLast; i++ {
				requireMissing(t, s, 1, i, i+1, i)
			}
			requireEntries(t, s, 2, 6, 600, entries(5, 6, 600))
			got, err := s.State(1)
			require.NoError(t, err)
			require.Equal(t, state(6, 0, 6, 9), got)
		}
	})
}

func TestResetPutsASnapshotInPlaceOfTheLog(t *testing.T) {
	eachLog(t, func(t *testing.T, newLog func(t require.TestingT) (logstore.Log, disk)) {
		s, _ := newLog(t)
		require.NoError(t, s.Write([]logstore.Update{{RegionID: 1, Entries: entries(5, 6, 20), State: state(5, 2, 6, 19)}}))
		require.NoError(t, s.Write([]logstore.Update{{
			RegionID: 1, Reset: true, Entries: entries(7, 101, 103),
			State: state(7, 2, 100, 102), Sync: true,
		}}))
		requireMissing(t, s, 1, 6, 20, 6)
		requireMissing(t, s, 1, 19, 20, 19)
		requireEntries(t, s, 1, 101, 103, entries(7, 101, 103))
		got, err := s.State(1)
		require.NoError(t, err)
		require.Equal(t, state(7, 2, 100, 102), got)
	})
}

func TestCompact(t *testing.T) {
	eachLog(t, func(t *testing.T, newLog func(t require.TestingT) (logstore.Log, disk)) {
		s, d := newLog(t)
		require.NoError(t, s.Write([]logstore.Update{
			{RegionID: 1, Entries: entries(5, 6, 40)},
			{RegionID: 2, Entries: entries(5, 6, 40)},
		}))
		compact := func(s logstore.Log, to uint64) {
			require.NoError(t, s.Write([]logstore.Update{{RegionID: 1, CompactTo: to}}))
			for i := uint64(6); i < to; i++ {
				requireMissing(t, s, 1, i, i+1, i)
			}
			requireEntries(t, s, 1, to, 40, entries(5, to, 40))
			requireEntries(t, s, 2, 6, 40, entries(5, 6, 40))
		}
		compact(s, 6)
		compact(s, 20)
		compact(s, 20)
		require.NoError(t, s.Write([]logstore.Update{{RegionID: 1, CompactTo: 10}})) // a late one changes nothing
		compact(s, 21)
		require.NoError(t, s.Close())
		s = d.open(t) // does not know what has been compacted
		compact(s, 25)
		// A log that begins again at a lower index is compacted from its beginning.
		for _, update := range []logstore.Update{
			{RegionID: 1, Reset: true},
			{RegionID: 1, Destroy: true},
			{RegionID: 1, OldLast: 39, Entries: entries(6, 6, 7)},
		} {
			require.NoError(t, s.Write([]logstore.Update{update}))
			require.NoError(t, s.Write([]logstore.Update{{RegionID: 1, Entries: entries(5, 6, 40), State: state(5, 0, 0, 39)}}))
			compact(s, 12)
			compact(s, 21)
		}
	})
}

// A region that is destroyed and created again in one batch has only the later entries.
func TestDestroyAndCreateInOneWrite(t *testing.T) {
	eachLog(t, func(t *testing.T, newLog func(t require.TestingT) (logstore.Log, disk)) {
		s, _ := newLog(t)
		require.NoError(t, s.Write([]logstore.Update{{RegionID: 1, Entries: entries(5, 6, 20), State: state(5, 2, 6, 19)}}))
		require.NoError(t, s.Write([]logstore.Update{
			{RegionID: 1, Destroy: true},
			{RegionID: 1, State: state(1, 0, 0, 0), Sync: true},
		}))
		requireMissing(t, s, 1, 6, 20, 6)
		got, err := s.State(1)
		require.NoError(t, err)
		require.Equal(t, state(1, 0, 0, 0), got)
		require.NoError(t, s.Write([]logstore.Update{{RegionID: 1, Destroy: true, Sync: true}}))
		got, err = s.State(1)
		require.NoError(t, err)
		require.Nil(t, got)
		regions, err := s.Regions()
		require.NoError(t, err)
		require.Empty(t, regions)
	})
}

func TestEntriesBySize(t *testing.T) {
	eachLog(t, func(t *testing.T, newLog func(t require.TestingT) (logstore.Log, disk)) {
		s, _ := newLog(t)
		es := entries(5, 6, 16)
		require.NoError(t, s.Write([]logstore.Update{{RegionID: 1, Entries: es}}))
		size := uint64(es[0].Size())
		for _, c := range []struct{ maxBytes, want uint64 }{
			{0, 10}, {1, 1}, {size, 1}, {2*size - 1, 1}, {2 * size, 2}, {9 * size, 9}, {10 * size, 10}, {math.MaxUint64, 10},
		} {
			got, err := s.Entries(1, 6, 16, c.maxBytes)
			require.NoError(t, err)
			require.Equal(t, es[:c.want], got, "%d bytes", c.maxBytes)
		}
		// Entries after the returned ones are not read.
		got, err := s.Entries(1, 6, 100, size)
		require.NoError(t, err)
		require.Equal(t, es[:1], got)
	})
}

// A destroyed group may keep its vote.
func TestDestroyLeavesTheStateThatItIsGiven(t *testing.T) {
	eachLog(t, func(t *testing.T, newLog func(t require.TestingT) (logstore.Log, disk)) {
		s, _ := newLog(t)
		require.NoError(t, s.Write([]logstore.Update{{RegionID: 1, Entries: entries(5, 6, 7), State: state(5, 3, 6, 6)}}))
		left := state(5, 3, 0, 0)
		require.NoError(t, s.Write([]logstore.Update{{RegionID: 1, Destroy: true, State: left, Sync: true}}))
		got, err := s.State(1)
		require.NoError(t, err)
		require.Equal(t, left.String(), got.String())
		_, err = s.Entries(1, 6, 7, 100)
		require.Error(t, err)
	})
}

func TestNonsenseIsRefusedWhole(t *testing.T) {
	eachLog(t, func(t *testing.T, newLog func(t require.TestingT) (logstore.Log, disk)) {
		s, _ := newLog(t)
		holed := append(entries(5, 6, 8), entries(5, 9, 10)...)
		for _, bad := range []logstore.Update{
			{RegionID: 2, Entries: holed},
			{RegionID: 2, Destroy: true, Entries: entries(5, 6, 7)},
			{RegionID: 2, Destroy: true, Reset: true},
			{RegionID: 2, Destroy: true, CompactTo: 7},
		} {
			err := s.Write([]logstore.Update{{RegionID: 1, Entries: entries(5, 6, 7), State: state(5, 0, 0, 6)}, bad})
			var refused *logstore.UpdateError
			require.ErrorAs(t, err, &refused)
			require.Contains(t, err.Error(), "region 2")
			requireMissing(t, s, 1, 6, 7, 6)
			require.NoError(t, s.Write(nil)) // nothing of the batch was left behind
			requireMissing(t, s, 1, 6, 7, 6)
		}
	})
}

// Records survive crashes, and have nothing to do with the groups.
func TestRecords(t *testing.T) {
	eachLog(t, func(t *testing.T, newLog func(t require.TestingT) (logstore.Log, disk)) {
		s, d := newLog(t)
		got, err := s.Record(keys.Starts())
		require.NoError(t, err)
		require.Nil(t, got)
		require.NoError(t, s.PutRecord(keys.Starts(), []byte("one")))
		require.NoError(t, s.PutRecord(keys.SafePoint(), []byte{}))
		require.NoError(t, s.PutRecord(keys.Starts(), []byte("two")))
		d.crash(nil)
		s = d.open(t)
		for key, want := range map[string]string{string(keys.Starts()): "two", string(keys.SafePoint()): ""} {
			got, err = s.Record([]byte(key))
			require.NoError(t, err)
			require.NotNil(t, got)
			require.Equal(t, want, string(got))
		}
		regions, err := s.Regions()
		require.NoError(t, err)
		require.Empty(t, regions)
	})
}

// S22: synced data outlives a crash, and a failed sync is not repeated.
func TestSync(t *testing.T) {
	eachLog(t, func(t *testing.T, newLog func(t require.TestingT) (logstore.Log, disk)) {
		s, d := newLog(t)
		require.NoError(t, s.Write([]logstore.Update{{RegionID: 1, Entries: entries(5, 6, 7), State: state(5, 0, 0, 6)}}))
		// Nothing to write, only to sync.
		require.NoError(t, s.Write([]logstore.Update{{RegionID: 2}, {RegionID: 3, Sync: true}}))
		require.NoError(t, s.Write([]logstore.Update{
			{RegionID: 1, Entries: entries(5, 7, 8)},
			{RegionID: 2, State: state(1, 0, 0, 0), Sync: true},
		}))
		require.NoError(t, s.Write([]logstore.Update{{RegionID: 1, Entries: entries(5, 8, 9)}}))
		d.crash(nil)
		s = d.open(t)
		requireEntries(t, s, 1, 6, 8, entries(5, 6, 8))
		requireMissing(t, s, 1, 8, 9, 8)
		require.NoError(t, s.Write([]logstore.Update{{RegionID: 1, Entries: entries(5, 8, 9)}}))
		require.NoError(t, s.Sync())
		d.crash(nil)
		s = d.open(t)
		requireEntries(t, s, 1, 6, 9, entries(5, 6, 9))

		require.NoError(t, s.Write([]logstore.Update{{RegionID: 1, Entries: entries(5, 9, 10)}}))
		d.failSyncs(errors.New("EIO"))
		require.ErrorContains(t, s.Write([]logstore.Update{{RegionID: 1, Sync: true}}), "EIO")
		d.failSyncs(nil)
		require.Error(t, s.Write([]logstore.Update{{RegionID: 1, Entries: entries(5, 10, 11)}}))
		require.Error(t, s.Sync())
	})
}

// Readers see whole batches while Write runs.
func TestReadsBesideWrites(t *testing.T) {
	eachLog(t, func(t *testing.T, newLog func(t require.TestingT) (logstore.Log, disk)) {
		s, _ := newLog(t)
		require.NoError(t, s.Write([]logstore.Update{{RegionID: 1, Entries: entries(1, 6, 16)}}))
		stop, done := make(chan struct{}), make(chan error, 1)
		go func() {
			var err error
			for term := uint64(2); err == nil; term++ {
				select {
				case <-stop:
					done <- nil
					return
				default:
					err = s.Write([]logstore.Update{{RegionID: 1, Entries: entries(term%256, 6, 16), OldLast: 15}})
				}
			}
			done <- err
		}()
		for range 200 {
			got, err := s.Entries(1, 6, 16, 0)
			require.NoError(t, err)
			require.Equal(t, entries(got[0].Term, 6, 16), got)
		}
		close(stop)
		require.NoError(t, <-done)
	})
}
