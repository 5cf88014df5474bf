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
	"github.com/shoal-kv/shoal/kv/raftstore/machine/storemsg"
	"github.com/shoal-kv/shoal/proto/region"
)

const (
	roomy       = disk_usage.DiskUsage_Normal
	almostFull  = disk_usage.DiskUsage_AlmostFull
	alreadyFull = disk_usage.DiskUsage_AlreadyFull
)

// write proposes one operation on key a, and returns its answer after the others have agreed.
func (g *rig) write(op entry.Op) (answer error) {
	g.t.Helper()
	answered := 0
	body := entry.AppendOp(nil, op, engine.Default, []byte("a"), nil)
	g.run(Propose{&Proposal{
		RegionID: 1, Done: func(err error) { answer, answered = err, answered+1 },
		Part: entry.Part{Kind: entry.Write, Epoch: entry.Epoch{Version: 1, ConfVer: 1}, Body: body},
	}})
	g.tick()
	require.Equal(g.t, 1, answered)
	return answer
}

// A leader rejects writes that add data if its own disk is full, or if the voters that answer and have room
// are no quorum. Operations that free space continue.
func TestFullDisksRefuseData(t *testing.T) {
	for _, c := range []struct {
		name    string
		usage   [3]disk_usage.DiskUsage // of stores 1 to 3; this one is 1
		silent  uint64
		refused []uint64
	}{
		{name: "all have room"},
		{name: "one follower is full", usage: [3]disk_usage.DiskUsage{roomy, alreadyFull, roomy}},
		{
			name: "one follower is full, the other silent", usage: [3]disk_usage.DiskUsage{roomy, almostFull, roomy}, silent: 13,
			refused: []uint64{2},
		},
		{
			name: "both followers are full", usage: [3]disk_usage.DiskUsage{roomy, almostFull, alreadyFull},
			refused: []uint64{2, 3},
		},
		{name: "the leader is full", usage: [3]disk_usage.DiskUsage{almostFull, roomy, roomy}, refused: []uint64{1}},
		{
			name: "all are full", usage: [3]disk_usage.DiskUsage{alreadyFull, alreadyFull, alreadyFull},
			refused: []uint64{1, 2, 3},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			g := newRig(t, threeRegion())
			g.lead()
			g.run(DiskUsage{Usage: c.usage[0]})
			for i, u := range c.usage[1:] {
				g.run(Step{&raft_serverpb.RaftMessage{
					RegionId: 1, FromPeer: &metapb.Peer{Id: uint64(12 + i), StoreId: uint64(2 + i)},
					ToPeer: &metapb.Peer{Id: 11, StoreId: 1}, DiskUsage: u,
					RegionEpoch: &metapb.RegionEpoch{Version: 1, ConfVer: 1},
					Message:     &eraftpb.Message{MsgType: eraftpb.MessageType_MsgHeartbeatResponse},
				}})
			}
			p := g.raft.peers.find(1)
			if c.silent != 0 {
				p.ticks += uint64(testConfig(1).ElectionTicks) + 1
				p.members.noteHeard(12, p.ticks)
			}
			err := g.raft.writes.checkRoom(p,
				&entry.Part{Kind: entry.Write, Body: entry.AppendOp(nil, entry.Put, engine.Default, []byte("a"), nil)}, roomy)
			if c.refused == nil {
				require.NoError(t, err)
				return
			}
			require.Equal(t, &region.DiskFullError{RegionID: 1, StoreIDs: c.refused}, err)
			if c.usage[0] != roomy {
				require.IsType(t, &region.DiskFullError{}, g.write(entry.Put))
				require.NoError(t, g.write(entry.Delete))
				g.run(DiskUsage{Usage: roomy})
				if len(c.refused) == 1 {
					require.NoError(t, g.write(entry.Put), "it goes on by itself")
				}
			}
		})
	}
}

// A follower whose disk is full drops appends that add data, and accepts the others: a delete may free space.
func TestFullFollowerTakesDeletes(t *testing.T) {
	g := newRig(t, threeRegion())
	last := uint64(logstore.InitIndex)
	send := func(op entry.Op) {
		entry := &eraftpb.Entry{Index: last + 1, Term: logstore.InitTerm + 1, Data: entry.Encode(entry.Part{
			Kind: entry.Write, Epoch: entry.Epoch{Version: 1, ConfVer: 1},
			Body: entry.AppendOp(nil, op, engine.Default, []byte("a"), nil),
		})}
		term := uint64(logstore.InitTerm + 1)
		if last == logstore.InitIndex {
			term = logstore.InitTerm
		}
		g.run(Step{&raft_serverpb.RaftMessage{
			RegionId: 1, FromPeer: &metapb.Peer{Id: 12, StoreId: 2}, ToPeer: &metapb.Peer{Id: 11, StoreId: 1},
			RegionEpoch: &metapb.RegionEpoch{Version: 1, ConfVer: 1},
			Message: &eraftpb.Message{
				MsgType: eraftpb.MessageType_MsgAppend, From: 12, To: 11, Term: logstore.InitTerm + 1, Index: last, LogTerm: term,
				Entries: []*eraftpb.Entry{entry},
			},
		}})
	}
	for _, c := range []struct {
		usage disk_usage.DiskUsage
		op    entry.Op
		takes bool
	}{
		{roomy, entry.Put, true},
		{almostFull, entry.Put, true},
		{alreadyFull, entry.Put, false},
		{alreadyFull, entry.Delete, true},
		{roomy, entry.Put, true},
	} {
		g.sent = nil
		g.run(DiskUsage{Usage: c.usage})
		send(c.op)
		if c.takes {
			last++
			require.NotEmpty(t, g.sent)
			require.Equal(t, c.usage, g.sent[len(g.sent)-1].DiskUsage, "the leader hears of it")
		}
		require.Equal(t, last, g.raft.peers.find(1).node.Raft.RaftLog.LastIndex(), "%s, %d", c.usage, c.op)
	}
}

// Other stores learn of a change of the disk usage even if all common regions hibernate. Otherwise their
// leaders would reject writes although there is room again, or accept writes for which the others have no
// room, and the deletes after these could not be committed.
func TestSleepersTellOfTheDisk(t *testing.T) {
	for _, leads := range []bool{false, true} {
		g := newRig(t, threeRegion())
		g.raft.cfg.HibernateTicks, g.raft.cfg.TickInterval = 20, 10
		if leads {
			g.lead()
		} else {
			heartbeat := message(1, 12, 11, eraftpb.MessageType_MsgHeartbeat, 1)
			heartbeat.FromPeer.StoreId = 2
			g.run(Step{heartbeat})
		}
		p := g.raft.peers.find(1)
		for _, u := range []disk_usage.DiskUsage{almostFull, alreadyFull, roomy} {
			g.raft.hibernator.hibernate(p)
			g.sent = nil
			g.run(DiskUsage{Usage: u})
			require.NotEmpty(t, g.sent)
			for _, m := range g.sent {
				if leads {
					require.Equal(t, eraftpb.MessageType_MsgHeartbeat, m.Message.GetMsgType())
					require.Equal(t, u, m.DiskUsage)
				} else {
					require.Equal(t, raft_serverpb.ExtraMessageType_MsgRegionWakeUp, m.ExtraMsg.GetType())
				}
			}
			g.raft.hibernator.hibernate(p)
			g.sent = nil
			g.run(DiskUsage{Usage: u})
			require.Empty(t, g.sent, "no news")
		}
	}
}

// A full follower acknowledges the entries that it already has, even those that add data, and accepts deletes
// after them. Otherwise a leader that does not know that the follower has them could never commit the
// deletes.
func TestFullFollowerAcknowledgesWhatItHas(t *testing.T) {
	g := newRig(t, threeRegion())
	entryOf := func(i uint64, op entry.Op) *eraftpb.Entry {
		return &eraftpb.Entry{
			Index: logstore.InitIndex + i, Term: logstore.InitTerm + 1,
			Data: entry.Encode(entry.Part{
				Kind: entry.Write, Epoch: entry.Epoch{Version: 1, ConfVer: 1},
				Body: entry.AppendOp(nil, op, engine.Default, []byte("a"), nil),
			}),
		}
	}
	acknowledged := func(entries ...*eraftpb.Entry) (index uint64) {
		g.sent = nil
		msg := message(1, 12, 11, eraftpb.MessageType_MsgAppend, 1)
		msg.FromPeer.StoreId, msg.Message.Index, msg.Message.LogTerm, msg.Message.Entries = 2, logstore.InitIndex,
			logstore.InitTerm, entries
		g.run(Step{msg})
		for _, sent := range g.sent {
			if sent.Message.GetMsgType() == eraftpb.MessageType_MsgAppendResponse {
				index = sent.Message.Index - logstore.InitIndex
			}
		}
		return index
	}
	require.EqualValues(t, 1, acknowledged(entryOf(1, entry.Put)))
	g.run(DiskUsage{Usage: alreadyFull})
	require.EqualValues(t, 1, acknowledged(entryOf(1, entry.Put)), "the first acknowledgement was lost")
	require.EqualValues(t, 2, acknowledged(entryOf(1, entry.Put), entryOf(2, entry.Delete)))
	require.EqualValues(t, 2, acknowledged(entryOf(1, entry.Put), entryOf(2, entry.Delete), entryOf(3, entry.Put)))
	require.EqualValues(t, logstore.InitIndex+2, g.raft.peers.find(1).node.Raft.RaftLog.LastIndex())
}

// A write that ends a transaction is accepted on full disks. A write whose client allows it is accepted while
// disks are almost full. All others wait for room.
func TestWritesAllowedOnFullDisks(t *testing.T) {
	g := newRig(t, threeRegion())
	g.lead()
	put := &entry.Part{
		Kind: entry.Write, Body: entry.AppendOp(nil, entry.Put, engine.Lock, []byte("a"), nil),
	}
	for _, c := range []struct{ usage, allowed disk_usage.DiskUsage }{
		{almostFull, almostFull},
		{almostFull, alreadyFull},
		{alreadyFull, alreadyFull},
		{almostFull, roomy},
		{alreadyFull, roomy},
		{alreadyFull, almostFull},
	} {
		for store := range uint64(3) {
			setUsages(g.raft, diskUsages{store + 1: c.usage, (store+1)%3 + 1: c.usage})
			err := g.raft.writes.checkRoom(g.raft.peers.find(1), put, c.allowed)
			require.Equal(t, c.usage <= c.allowed, err == nil, "%+v: %v", c, err)
		}
	}
}

// A leader asks a full store to use its reserve exactly if the others that answer are no quorum.
func TestLeaderNeedsTheReserve(t *testing.T) {
	for _, c := range []struct {
		name   string
		others [2]disk_usage.DiskUsage // of stores 2 and 3
		silent bool                    // store 3
		needed bool
	}{
		{name: "the third one has room", others: [2]disk_usage.DiskUsage{alreadyFull, roomy}},
		{name: "the third one is almost full, and takes data", others: [2]disk_usage.DiskUsage{alreadyFull, almostFull}},
		{name: "the third one is full", others: [2]disk_usage.DiskUsage{alreadyFull, alreadyFull}, needed: true},
		{name: "the third one is down", others: [2]disk_usage.DiskUsage{alreadyFull, roomy}, silent: true, needed: true},
		{name: "the store has room", others: [2]disk_usage.DiskUsage{roomy, alreadyFull}, silent: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			g := newRig(t, threeRegion())
			g.lead()
			p := g.raft.peers.find(1)
			for i, u := range c.others {
				g.raft.disks.SetUsage(uint64(2+i), u)
			}
			if c.silent {
				p.ticks += uint64(testConfig(1).ElectionTicks) + 1
				p.members.noteHeard(12, p.ticks)
			}
			g.sent = nil
			g.run(Propose{&Proposal{RegionID: 1, AllowedOn: alreadyFull, Part: entry.Part{
				Kind: entry.Write, Epoch: entry.Epoch{Version: 1, ConfVer: 1},
				Body: entry.AppendOp(nil, entry.Put, engine.Lock, []byte("a"), nil),
			}}})
			seen := 0
			for _, m := range g.sent {
				if m.ToPeer.StoreId == 2 && m.Message.MsgType == eraftpb.MessageType_MsgAppend {
					seen++
					require.Equal(t, c.needed, storemsg.NeedsReserve(m))
				}
			}
			require.Positive(t, seen)
		})
	}
}

// A full follower accepts data that its region needs, as long as its reserve has some bytes left.
func TestFullFollowerSpendsItsReserve(t *testing.T) {
	g := newRig(t, threeRegion())
	last := uint64(logstore.InitIndex)
	offer := func(op entry.Op, needed bool) (taken bool) {
		entry := &eraftpb.Entry{Index: last + 1, Term: logstore.InitTerm, Data: entry.Encode(entry.Part{
			Kind: entry.Write, Epoch: entry.Epoch{Version: 1, ConfVer: 1},
			Body: entry.AppendOp(nil, op, engine.Default, []byte("a"), make([]byte, 1000)),
		})}
		msg := message(1, 12, 11, eraftpb.MessageType_MsgAppend, 1)
		msg.FromPeer.StoreId, msg.Message.Index, msg.Message.LogTerm = 2, last, logstore.InitTerm
		msg.Message.Entries = []*eraftpb.Entry{entry}
		if needed {
			storemsg.SetNeedsReserve(msg)
		}
		g.run(Step{msg})
		taken = g.raft.peers.find(1).node.Raft.RaftLog.LastIndex() > last
		last = g.raft.peers.find(1).node.Raft.RaftLog.LastIndex()
		return taken
	}
	g.run(DiskUsage{Usage: alreadyFull, Spare: 2500})
	require.False(t, offer(entry.Put, false))
	require.True(t, offer(entry.Put, true))
	require.True(t, offer(entry.Put, true))
	require.False(t, offer(entry.Put, true), "only 500 bytes are left")
	require.True(t, offer(entry.Delete, true))
	g.run(DiskUsage{Usage: alreadyFull, Spare: 2500})
	require.True(t, offer(entry.Put, true), "compactions have freed some space")
}

// When disks become full, a write is rejected within a second, even if it already waits in the queue.
// Otherwise its caller would wait longer, and then only learn that the region is busy.
func TestFullDisksRefuseWaitingWrites(t *testing.T) {
	const second = 10 // ticks
	for name, full := range map[string][]uint64{"the leader's disk": {1}, "the disks of the others": {2, 3}} {
		t.Run(name, func(t *testing.T) {
			g := newRig(t, threeRegion())
			g.lead()
			g.lazy = true // the disk hangs
			g.run(g.put("a", 1, ignore))
			var waits, comes error
			g.run(g.put("b", 1, func(err error) { waits = err }))
			for _, store := range full {
				g.raft.disks.SetUsage(store, almostFull)
			}
			g.run(g.put("c", 1, func(err error) { comes = err }))
			require.Equal(t, &region.DiskFullError{RegionID: 1, StoreIDs: full}, comes, "at once")
			for range second {
				g.silentTick()
			}
			require.Equal(t, comes, waits)
		})
	}
}
