package machine

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/disk_usage"
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/diskbudget"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/regionsize"
	"github.com/shoal-kv/shoal/proto/region"
)

// A few entries are worth a compaction if one of the region's stores is full, and the leader stays awake for
// it.
func TestShortLogIsCompactedOnAFullDisk(t *testing.T) {
	m, p := leading(t, false)
	m.cfg.LogGC, m.cfg.HibernateTicks = LogGC{Ticks: 1000, Threshold: 100, Count: 1000, Bytes: 1 << 20}, 1
	grow(t, m, p, 20, 100)
	has(m, p, 4, p.applied.Index)
	p.ticks += 10
	for _, c := range []struct {
		full diskUsages
		want uint64
	}{
		{diskUsages{}, 0},
		{diskUsages{9: alreadyFull}, 0},
		{diskUsages{4: almostFull}, p.applied.Index},
		{diskUsages{1: almostFull}, p.applied.Index},
	} {
		setUsages(m, c.full)
		require.Equal(t, c.want, m.logs.compactTarget(p), "%v", c.full)
		m.hibernator.considerHibernation(p, true)
		require.Equal(t, c.want == 0, p.hibernation.askPeers, "%v", c.full)
	}
}

// A full replica rejects a few puts, and the deletes behind them. It gets a snapshot when the deletes free
// more than the puts take, although the region is still larger than its log.
func TestFullReplicaLearnsOfDeletes(t *testing.T) {
	m, p := leading(t, false)
	m.cfg.LogGC = LogGC{Ticks: 1000, Threshold: 100, Count: 1000, Bytes: 1 << 20}
	has(m, p, 4, p.applied.Index)
	grow(t, m, p, 20, 100)
	setUsages(m, diskUsages{4: alreadyFull})
	p.size.Forget(p.region.RegionEpoch.Version)
	p.size.Estimate(regionsize.Size{Bytes: 100_000})
	count := func(size uint64) {
		p.size.Add(regionsize.Writes{Deletes: 1})
		applied, _ := p.size.Start()
		m.splits.handleMeasured(Measured{
			Size: size, Task: MeasureRegion{RegionID: 1, PeerID: p.id, Region: p.region, applied: applied},
		})
	}
	count(98_000)
	require.Zero(t, m.logs.compactTarget(p), "the puts take more")
	count(96_000)
	require.Equal(t, p.applied.Index, m.logs.compactTarget(p))

	has(m, p, 4, p.applied.Index)
	reached := p.applied.Index
	grow(t, m, p, 2, 100)
	setUsages(m, diskUsages{4: alreadyFull})
	require.Equal(t, reached, m.logs.compactTarget(p), "the replica has the deletes, so it only lacks puts")
}

// A store that rejects snapshots is asked to use its reserve exactly if the others that answer are no quorum.
func TestSnapshotNeedsTheReserve(t *testing.T) {
	for _, usage := range []disk_usage.DiskUsage{roomy, almostFull, alreadyFull} {
		m, p := leading(t, false)
		has(m, p, 3, p.applied.Index)
		m.disks.SetUsage(4, usage)
		snapshot := &raft_serverpb.RaftMessage{
			ToPeer: region.FindPeer(p.region, 4), Message: &eraftpb.Message{MsgType: eraftpb.MessageType_MsgSnapshot},
		}
		require.False(t, needsReserve(m, p, snapshot))
		p.ticks += uint64(m.cfg.ElectionTicks) + 1
		p.members.noteHeard(4, p.ticks)
		require.Equal(t, usage != roomy, needsReserve(m, p, snapshot), "the third store is silent")
	}
}

// On a disk with little space, a follower accepts only a part of the room between two measurements, less what
// its unapplied entries will take. Deletes do not count.
func TestFollowerCountsWhatItAccepts(t *testing.T) {
	g := newRig(t, threeRegion())
	log := g.raft.peers.find(1).node.Raft.RaftLog
	offer := func(op entry.Op) (taken uint64) {
		last := log.LastIndex()
		msg := message(1, 12, 11, eraftpb.MessageType_MsgAppend, 1)
		msg.FromPeer.StoreId, msg.Message.Index, msg.Message.LogTerm = 2, last, logstore.InitTerm
		for i := range uint64(20) {
			msg.Message.Entries = append(msg.Message.Entries, &eraftpb.Entry{
				Index: last + 1 + i, Term: logstore.InitTerm, Data: entry.Encode(entry.Part{
					Kind: entry.Write, Epoch: entry.Epoch{Version: 1, ConfVer: 1},
					Body: entry.AppendOp(nil, op, engine.Default, []byte("a"), make([]byte, 1000)),
				}),
			})
		}
		g.run(Step{msg})
		return log.LastIndex() - last
	}
	g.run(DiskUsage{Limited: true, Room: 40_000})
	require.EqualValues(t, 10, offer(entry.Put))
	require.Zero(t, offer(entry.Put))
	g.run(DiskUsage{Limited: true, Room: 40_000})
	require.EqualValues(t, 3, offer(entry.Put))
	g.run(DiskUsage{Limited: true, Room: 1})
	require.EqualValues(t, 1, offer(entry.Put), "a region continues, however large its entries are")
	require.EqualValues(t, 20, offer(entry.Delete))
	share := DiskUsage{Limited: true, Room: 2 * g.raft.unappliedBytes(), Pool: new(diskbudget.Pool)}
	for _, machine := range []*rig{newRig(t, threeRegion()), g} {
		machine.run(share)
	}
	require.Greater(t, offer(entry.Put), uint64(1), "a region may use the share of another machine")
	g.run(DiskUsage{})
	require.EqualValues(t, 20, offer(entry.Put))
}

func needsReserve(m *RaftMachine, p *peer, msg *raft_serverpb.RaftMessage) bool {
	return m.disks.NeedsReserve(p.region, p.id, func(q *metapb.Peer) bool { return p.answers(m.round, q) }, msg)
}

type diskUsages map[uint64]disk_usage.DiskUsage

// setUsages sets the usages of the disks of stores 1 to 5.
func setUsages(m *RaftMachine, usages diskUsages) {
	for store := range uint64(5) {
		m.disks.SetUsage(store+1, usages[store+1])
	}
}
