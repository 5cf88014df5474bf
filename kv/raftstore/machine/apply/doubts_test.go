package apply

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
)

func (b gapBench) doubts(id uint64) Doubts {
	snap := b.db.NewSnapshot()
	defer func() { require.NoError(b.t, snap.Close()) }()
	d, err := ReadDoubts(snap, id)
	require.NoError(b.t, err)
	return d
}

// S27: the parts of a copy are copies, and a confirmation covers only the data that was compared.
func TestDoubtsFollowTheData(t *testing.T) {
	doubted := func(t *testing.T) gapBench {
		b := newGapBench(t)
		at := logstore.EntryID{Index: 20, Term: 6}
		b.do(Work{RegionID: 1, Install: &Installation{Region: b.m.appliers[1].region, At: at}})
		b.do(Work{RegionID: 1, Finding: &Finding{Index: b.entry(1, entry.ComputeHash, nil), Differs: true}})
		require.Equal(t, Doubts{CopiedAt: 20, DiffersAt: 21}, b.doubts(1))
		return b
	}
	t.Run("split", func(t *testing.T) {
		b := doubted(t)
		b.entry(1, entry.Split,
			entry.EncodeSplit([]entry.SplitPart{{EndKey: []byte("c"), RegionID: 9, PeerIDs: []uint64{91, 92, 93}}}))
		require.Equal(t, Doubts{CopiedAt: logstore.InitIndex, DiffersAt: logstore.InitIndex}, b.doubts(9))
		b.do(Work{RegionID: 1, Destroy: b.m.appliers[1].region})
		require.Zero(t, b.doubts(1))
	})
	t.Run("merge", func(t *testing.T) {
		b := doubted(t)
		_, target := twoRegions()
		prepared := b.entry(1, entry.PrepareMerge, entry.EncodePrepareMerge(target))
		b.do(Work{RegionID: 1, Yield: true})
		merged := b.entry(2, entry.CommitMerge,
			entry.EncodeCommitMerge(entry.CommitMergeBody{Index: prepared, Source: b.m.appliers[1].region}))
		require.Zero(t, b.doubts(1))
		b.do(Work{RegionID: 2, Finding: &Finding{Index: merged - 1}})
		require.Equal(t, Doubts{CopiedAt: merged, DiffersAt: merged}, b.doubts(2))
		b.do(Work{RegionID: 2, Finding: &Finding{Index: merged + 1}})
		require.Zero(t, b.doubts(2))
	})
}
