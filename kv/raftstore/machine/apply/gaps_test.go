package apply

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/proto/gap"
)

// gapBench applies work to an engine.
type gapBench struct {
	*mergeBench
	db *memdb.DB
}

func newGapBench(t *testing.T) gapBench { return gapBench{newMergeBench(t), memdb.New()} }

func (b gapBench) do(w Work) {
	w.PeerID = w.RegionID*10 + 1
	for work := []Work{w}; len(work) > 0; {
		batch := b.db.NewBatch()
		_, work = b.m.Handle(work, batch)
		require.NoError(b.t, batch.Commit(false))
		require.NoError(b.t, batch.Close())
	}
}

// entry applies a part, and returns its index.
func (b gapBench) entry(id uint64, kind entry.Kind, body []byte) uint64 {
	a := b.m.appliers[id]
	part := entry.Part{Kind: kind, Epoch: entry.EpochOf(a.region.RegionEpoch), Body: body}
	e := eraftpb.Entry{Index: a.applied.Index + 1, Term: 6, Data: entry.Encode(part)}
	b.do(Work{RegionID: id, Entries: []eraftpb.Entry{e}, Tables: Present})
	return e.Index
}

func (b gapBench) deleteRange(id uint64, cf engine.CF, start, end string) uint64 {
	return b.entry(id, entry.Write, entry.AppendOp(nil, entry.DeleteRange, cf, []byte(start), []byte(end)))
}

func (b gapBench) stamp(id, index, ts uint64) {
	key := b.m.appliers[id].region.StartKey
	b.entry(id, entry.Write, entry.AppendOp(nil, entry.Delete, engine.Write, key, gap.AppendStamp(nil, index, ts)))
}

// has checks the gaps of a region in the engine.
func (b gapBench) has(id uint64, want ...gap.Gap) {
	b.t.Helper()
	snap := b.db.NewSnapshot()
	defer func() { require.NoError(b.t, snap.Close()) }()
	got, err := ReadGaps(snap, id)
	require.NoError(b.t, err)
	require.Equal(b.t, gap.List(want), got)
	marker, err := snap.Get(engine.Local, keys.UnstampedGaps(id))
	require.NoError(b.t, err)
	_, unstamped := got.Unstamped()
	require.Equal(b.t, unstamped, marker != nil)
}

func deleted(start, end string, index, ts uint64) gap.Gap {
	return gap.Gap{Start: []byte(start), End: []byte(end), Cause: gap.DeleteRange, Index: index, Timestamp: ts}
}

func TestRemovedDeletionsAreGaps(t *testing.T) {
	b := newGapBench(t)
	var body []byte
	remove := func(key string, commitTS uint64, mark string) []byte {
		encoded := keys.EncodeBytes(nil, []byte(key))
		body = entry.AppendOp(body, entry.Delete, engine.Write, keys.Version(encoded, commitTS), []byte(mark))
		return encoded
	}
	remove("a", 90, "") // an old value
	last, first := remove("e", 30, gap.OfDeletion), remove("c", 20, gap.OfDeletion)
	b.entry(1, entry.Write, body)
	b.has(1, gap.Gap{Start: first, End: append(first, 0), Cause: gap.Collected, Timestamp: 20},
		gap.Gap{Start: last, End: append(last, 0), Cause: gap.Collected, Timestamp: 30})
}

func TestGapsAreRecordedAndStamped(t *testing.T) {
	b := newGapBench(t)
	b.deleteRange(1, engine.Default, "a", "b")
	b.entry(1, entry.Ingest, entry.EncodeIngest([]entry.Table{{Name: "1-1-1-00-default-0"}}))
	b.has(1)
	first := b.deleteRange(1, engine.Write, "a", "b")
	second := b.deleteRange(1, engine.Write, "c", "")
	b.stamp(1, first, 50) // the leader got this timestamp before it applied the second one
	b.has(1, deleted("a", "b", 0, 50), deleted("c", "m", second, 0))
	b.stamp(1, second, 60)
	b.has(1, deleted("a", "b", 0, 50), deleted("c", "m", 0, 60))

	loaded := b.entry(2, entry.Ingest, entry.EncodeIngest([]entry.Table{{Name: "2-1-1-00-write-0"}}))
	b.do(Work{RegionID: 2, Recover: &RecoverRequest{RegionID: 2, PeerID: 21, Seen: 1, Next: 9}})
	b.has(2, gap.Gap{Start: []byte("m"), Cause: gap.Ingest, Index: loaded},
		gap.Gap{Start: []byte("m"), Cause: gap.Recovery, Index: loaded})
}

func TestGapsFollowTheirKeys(t *testing.T) {
	t.Run("split", func(t *testing.T) {
		b := newGapBench(t)
		index := b.deleteRange(1, engine.Write, "a", "e")
		b.entry(1, entry.Split,
			entry.EncodeSplit([]entry.SplitPart{{EndKey: []byte("c"), RegionID: 9, PeerIDs: []uint64{91, 92, 93}}}))
		b.has(9, deleted("a", "c", 0, 0))
		b.has(1, deleted("c", "e", index, 0))
	})
	t.Run("merge", func(t *testing.T) {
		b := newGapBench(t)
		b.deleteRange(1, engine.Write, "a", "e")
		_, target := twoRegions()
		prepared := b.entry(1, entry.PrepareMerge, entry.EncodePrepareMerge(target))
		b.do(Work{RegionID: 1, Yield: true})
		b.entry(2, entry.CommitMerge,
			entry.EncodeCommitMerge(entry.CommitMergeBody{Index: prepared, Source: b.m.appliers[1].region}))
		b.has(2, deleted("a", "e", 0, 0))
		b.has(1)
	})
	t.Run("snapshot and removal", func(t *testing.T) {
		b := newGapBench(t)
		b.deleteRange(1, engine.Write, "a", "e")
		r, sent := b.m.appliers[1].region, deleted("f", "g", 0, 70)
		at := logstore.EntryID{Index: 20, Term: 6}
		b.do(Work{RegionID: 1, Install: &Installation{Region: r, At: at, Gaps: gap.List{sent}}})
		b.has(1, sent)
		earlier, err := gap.OfSnapshot(nil)
		require.NoError(t, err)
		at.Index++
		b.do(Work{RegionID: 1, Install: &Installation{Region: r, At: at, Gaps: earlier}})
		b.has(1, sent, gap.Gap{Start: r.StartKey, End: r.EndKey, Cause: gap.Unrecorded, Index: at.Index})
		b.do(Work{RegionID: 1, Destroy: r})
		b.has(1)
	})
}
