package apply

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/entry"
)

// S1: a start repeats only plain writes. Other entries may read data, and other work is in no log.
func TestOnlyPlainWritesAreRepeatable(t *testing.T) {
	b := newGapBench(t)
	a := b.m.appliers[1]
	repeatable := func(w Work) bool {
		w.RegionID, w.PeerID = 1, a.peerID
		round, rest := b.m.Handle([]Work{w}, b.db.NewBatch())
		require.Empty(t, rest)
		return round.Repeatable
	}
	next := func(kind entry.Kind, body []byte) Work {
		part := entry.Part{Kind: kind, Epoch: entry.EpochOf(a.region.RegionEpoch), Body: body}
		return Work{Entries: []eraftpb.Entry{{Index: a.applied.Index + 1, Term: 6, Data: entry.Encode(part)}}}
	}
	require.True(t, repeatable(next(entry.Write, entry.AppendOp(nil, entry.Put, engine.Lock, a.region.StartKey, nil))))
	require.False(t, repeatable(next(entry.ComputeHash, nil)))
	require.False(t, repeatable(Work{Finding: &Finding{Index: a.applied.Index, Differs: true}}))
	require.False(t, repeatable(Work{ClearMarker: true}))
}
