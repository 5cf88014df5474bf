package closed

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/raftstore/machine"
)

// follower is store 2, with the views of its regions.
type follower struct {
	t     *testing.T
	views map[uint64]*machine.RegionView
	*Replicas
}

func newFollower(t *testing.T) *follower {
	f := &follower{t: t, views: make(map[uint64]*machine.RegionView)}
	f.Replicas = NewReplicas(2, func(id uint64) *machine.RegionView { return f.views[id] })
	return f
}

// show publishes a view.
func (f *follower) show(r *metapb.Region, term, applied uint64) *machine.RegionView {
	f.views[r.Id] = viewOn(2, r, term, applied)
	return f.views[r.Id]
}

// hear receives a pair.
func (f *follower) hear(regionID, term uint64, p Pair) *kvrpcpb.CheckLeaderResponse {
	return f.Receive(&kvrpcpb.CheckLeaderRequest{Ts: 1, Regions: []*kvrpcpb.LeaderInfo{{
		RegionId: regionID, Term: term, RegionEpoch: &metapb.RegionEpoch{Version: p.Version},
		ReadState: &kvrpcpb.ReadState{AppliedIndex: p.Index, SafeTs: p.Timestamp},
	}}})
}

func (f *follower) at(regionID, want uint64) {
	f.t.Helper()
	got, _ := f.At(f.views[regionID])
	require.Equal(f.t, want, got)
}

// T21: a pair counts when its index is applied and the region has its version.
func TestWhenAPairCounts(t *testing.T) {
	f, r := newFollower(t), regionOf(7, 5, "", "")
	f.show(r, 6, 10)
	require.Equal(t, []uint64{7}, f.hear(7, 6, Pair{10, 100, 5}).Regions)
	f.at(7, 100)
	f.hear(7, 6, Pair{12, 200, 5})
	f.at(7, 100)
	latest, heard, _ := f.Pair(7)
	require.Equal(t, Pair{12, 200, 5}, latest)
	require.Equal(t, uint64(2), heard)
	f.show(r, 6, 12)
	f.at(7, 200)
	f.hear(7, 6, Pair{12, 150, 5}) // from a leader that has started again
	f.at(7, 200)

	f.hear(7, 6, Pair{12, 300, 6}) // this replica has not applied the change of the range
	f.at(7, 200)
	f.hear(7, 6, Pair{12, 300, 4})
	f.at(7, 200)
	f.show(regionOf(7, 6, "", ""), 6, 13)
	f.at(7, 300)

	f.hear(7, 6, Pair{20, 400, 6})
	f.show(f.views[7].Region, 7, 20) // the entries up to 20 may be others after a recovery
	f.at(7, 300)
}

// After a split, all parts have the timestamp that counted, and none has the ones that waited.
func TestSplit(t *testing.T) {
	f := newFollower(t)
	f.show(regionOf(7, 5, "", ""), 6, 10)
	f.hear(7, 6, Pair{10, 100, 5})
	f.hear(7, 6, Pair{11, 200, 5})
	left, right := regionOf(8, 6, "", "m"), regionOf(7, 6, "m", "")
	f.show(right, 6, 12).Siblings = []*metapb.Region{left}
	f.show(left, 6, 12)
	f.at(7, 100)
	f.at(8, 100)
	f.hear(7, 6, Pair{12, 300, 6})
	require.Equal(t, uint64(100), f.Least(nil, nil))
	require.Equal(t, uint64(300), f.Least(stored("n"), nil))
}

// A merged region has no timestamp until its next pair, because that of its old range is not valid for the
// rest.
func TestMerge(t *testing.T) {
	f := newFollower(t)
	f.show(regionOf(7, 5, "m", ""), 6, 10)
	f.hear(7, 6, Pair{10, 100, 5})
	before := f.views[7]
	f.show(regionOf(7, 7, "", ""), 6, 12)
	f.at(7, 0)
	require.Zero(t, f.Least(nil, nil), "it is ignored")
	old, _ := f.At(before)
	require.Zero(t, old)
	f.hear(7, 6, Pair{12, 90, 7})
	f.at(7, 90)
}

// A peer that replaces another one on the same store begins without a timestamp.
func TestANewPeer(t *testing.T) {
	f, r := newFollower(t), regionOf(7, 5, "", "")
	f.show(r, 6, 10)
	f.hear(7, 6, Pair{10, 100, 5})
	f.show(r, 6, 10).PeerID = 99
	f.at(7, 0)
	f.views[7] = nil
	f.Tick(0, 0)
	require.Empty(t, f.regions)
}

// A replica that lags keeps some of the pairs, so that its timestamp moves as it applies the log.
func TestPairsOfAReplicaThatLags(t *testing.T) {
	f, r := newFollower(t), regionOf(7, 5, "", "")
	f.show(r, 6, 10)
	for i := range uint64(100) {
		f.hear(7, 6, Pair{11 + i, 100 + i, 5})
	}
	require.LessOrEqual(t, len(f.regions[7].waiting), maxWaiting)
	f.show(r, 6, 109)
	ts, _ := f.At(f.views[7])
	require.Greater(t, ts, uint64(190))
}

// The timestamp of a replica moves although it is always many ticks behind.
func TestReplicaThatIsSteadilyBehind(t *testing.T) {
	f, r := newFollower(t), regionOf(7, 5, "", "")
	const lag = 5 * maxWaiting
	for i := uint64(lag); i < 10*lag; i++ {
		f.show(r, 6, i-lag)
		f.hear(7, 6, Pair{i, 1000 + i, 5})
	}
	ts, _ := f.At(f.views[7])
	require.GreaterOrEqual(t, ts, uint64(1000+8*lag-1))
}

// Without the scheduler, a store does not know which versions gc may delete. So after a while it serves only
// snapshots without later entries.
func TestSilence(t *testing.T) {
	f := newFollower(t)
	v := f.show(regionOf(7, 5, "", ""), 6, 10)
	f.hear(7, 6, Pair{10, 100, 5})
	for _, tc := range []struct{ now, until machine.Instant }{{59 * second, 0}, {61 * second, 10}, {62 * second, 10}} {
		f.Tick(tc.now, 0)
		v.Log.Applied++
		_, until := f.At(v)
		require.LessOrEqual(t, uint64(tc.until), until)
		require.Equal(t, tc.until > 0, until > 0)
	}
	_, until := f.At(v)
	require.Equal(t, uint64(11), until, "the index when the silence became long")
	f.Tick(70*second, 65*second)
	_, until = f.At(v)
	require.Zero(t, until)
}
