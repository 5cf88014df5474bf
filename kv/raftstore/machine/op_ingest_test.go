package machine

import (
	"slices"
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/regionsize"
	"github.com/shoal-kv/shoal/proto/region"
)

func ingestAt(epoch *metapb.RegionEpoch, done func(error)) Mail {
	return Admin{&AdminRequest{
		RegionID: 1, Epoch: epoch, Done: done, Op: Ingest{Tables: []entry.Table{{Name: "t", Keys: 3, Bytes: 30}}},
	}}
}

// S10, S26: a table is added only once. The ingest changes the region's version, so a repetition is rejected,
// and so is a write that was computed before.
func TestIngestChangesTheVersion(t *testing.T) {
	g := newRig(t, threeRegion())
	g.found = apply.Present
	g.lead()
	old := threeRegion().RegionEpoch

	results := make([]error, 3)
	ended := func(i int) func(error) { return func(err error) { results[i] = err } }
	g.run(ingestAt(old, ended(0)), g.put("k", 1, ended(1)))
	g.agree()
	require.NoError(t, results[0])
	var epoch *region.EpochNotMatchError
	require.ErrorAs(t, results[1], &epoch)
	require.False(t, g.has("k"))
	require.Equal(t, uint64(2), g.views[1].Region.RegionEpoch.Version)
	require.Equal(t, [][]string{{"t"}}, g.ingested)
	g.run(ingestAt(old, ended(2)))
	require.ErrorAs(t, results[2], &epoch)
	applied, _ := g.raft.peers.find(1).size.Start()
	require.Equal(t, regionsize.Writes{Size: regionsize.Size{Bytes: 30, Keys: 3}}, applied)
}

// S26: a peer that lacks a table applies neither the ingest nor later entries. It serves no requests, and
// transfers its leadership.
func TestAPeerWithoutTheTable(t *testing.T) {
	g := newRig(t, threeRegion())
	g.found = apply.Missing
	g.lead()
	applied := g.views[1].Log.Applied
	var results []error
	ended := func(err error) { results = append(results, err) }
	g.run(ingestAt(threeRegion().RegionEpoch, ended))
	g.agree()
	g.run(g.put("k", 1, ended))
	g.agree()
	require.ErrorIs(t, results[0], region.ErrUndetermined)
	require.Error(t, results[1])
	require.False(t, g.has("k"))
	require.Empty(t, g.ingested)
	require.True(t, g.views[1].Damaged)
	require.Equal(t, applied, g.raft.peers.find(1).applied.Index)
	asked := false
	for range testConfig(1).ElectionTicks {
		g.run(Tick{})
		asked = asked || slices.ContainsFunc(g.sent, func(m *raft_serverpb.RaftMessage) bool {
			return m.Message.GetMsgType() == eraftpb.MessageType_MsgTimeoutNow
		})
	}
	require.True(t, asked, "another peer must lead")
}

// S26: when the leader fails, a peer without the table may be the only one with the region's last entries. It
// leads until it has sent them to another peer.
func TestAPeerWithoutTheTablePassesItsLogOn(t *testing.T) {
	g := survivor(t, apply.Missing, 1, ingestEntry(1, 1), writeEntry("b", 2))
	require.True(t, g.views[1].Damaged)
	led := false
	for range 20 * testConfig(1).ElectionTicks {
		g.now += 10
		g.run(Tick{})
		led = led || g.raft.peers.find(1).isLeader()
		if slices.ContainsFunc(g.sent, func(m *raft_serverpb.RaftMessage) bool {
			return m.Message.GetMsgType() == eraftpb.MessageType_MsgTimeoutNow
		}) {
			require.True(t, led)
			return
		}
		g.agree()
	}
	t.Fatal("the log stays here")
}
