package machine

import (
	"fmt"
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/raft"
)

const testDelay = Instant(100)

// lazyFollower is a follower that delays writes, and its leader, peer 12.
type lazyFollower struct {
	*rig
	last uint64
}

func newLazyFollower(t *testing.T) *lazyFollower {
	g := newRig(t, threeRegion())
	g.raft.cfg.ApplyDelay = testDelay
	return &lazyFollower{g, g.raft.peers.find(1).log.last.Index}
}

// receive delivers a committed entry from the leader.
func (f *lazyFollower) receive(data []byte) {
	f.t.Helper()
	f.last++
	m := &eraftpb.Message{
		MsgType: eraftpb.MessageType_MsgAppend, From: 12, To: 11, Term: 6, Index: f.last - 1, LogTerm: 6, Commit: f.last,
		Entries: []*eraftpb.Entry{{Index: f.last, Term: 6, Data: data}},
	}
	if f.last == f.raft.peers.find(1).log.start.Index+1 {
		m.LogTerm = f.raft.peers.find(1).log.start.Term
	}
	f.step(m)
}

func (f *lazyFollower) step(m *eraftpb.Message) {
	f.run(Step{&raft_serverpb.RaftMessage{
		RegionId: 1, FromPeer: &metapb.Peer{Id: 12, StoreId: 2}, ToPeer: &metapb.Peer{Id: 11, StoreId: 1},
		RegionEpoch: &metapb.RegionEpoch{Version: 1, ConfVer: 1}, Message: m,
	}})
}

func (f *lazyFollower) put(key string) {
	f.receive(entry.Encode(entry.Part{
		Kind: entry.Write, Epoch: entry.Epoch{Version: 1, ConfVer: 1},
		Body: entry.AppendOp(nil, entry.Put, engine.Default, []byte(key), []byte("v")),
	}))
}

func (f *lazyFollower) wake() Instant { return f.rounds[len(f.rounds)-1].Wake }

// A follower delays plain writes for a limited time, and then sends them together to the apply machine.
func TestFollowersApplyPlainWritesLater(t *testing.T) {
	f := newLazyFollower(t)
	began := f.now
	for i := range 3 {
		f.put(fmt.Sprint(i))
		require.False(t, f.has(fmt.Sprint(i)))
		require.Equal(t, began+testDelay, f.wake())
		f.now += 10
	}
	f.rounds, f.now = nil, f.wake()
	f.run(Tick{})
	require.Len(t, f.rounds[0].Apply, 1)
	require.Len(t, f.rounds[0].Apply[0].Entries, 3)
	for i := range 3 {
		require.True(t, f.has(fmt.Sprint(i)))
	}
	require.Zero(t, f.wake())
	f.put("3")
	require.Equal(t, f.now+testDelay, f.wake(), "a new delay begins with the next ones")
}

// Whatever needs a follower's writes ends their delay.
func TestDelayedWritesAreAppliedAtOnce(t *testing.T) {
	for name, end := range map[string]func(f *lazyFollower){
		"an entry that is no plain write": func(f *lazyFollower) {
			f.receive(entry.Encode(entry.Part{Kind: entry.ComputeHash}))
		},
		"so many writes that a batch is full": func(f *lazyFollower) {
			f.receive(entry.Encode(entry.Part{
				Kind: entry.Write, Epoch: entry.Epoch{Version: 1, ConfVer: 1},
				Body: entry.AppendOp(nil, entry.Put, engine.Default, []byte("large"), make([]byte, lazyBytes)),
			}))
		},
		"a read": func(f *lazyFollower) {
			granted := false
			f.run(Read{&ReadRequest{RegionID: 1, Version: 1, Replica: true, Grant: func(_ ReadGrant, err error) {
				require.NoError(f.t, err)
				granted = true
			}}})
			asked := f.sent[len(f.sent)-1].Message
			require.Equal(f.t, eraftpb.MessageType_MsgReadIndex, asked.MsgType)
			f.step(&eraftpb.Message{
				MsgType: eraftpb.MessageType_MsgReadIndexResp, From: 12, To: 11, Term: 6, Index: f.last, Entries: asked.Entries,
				Context: asked.Context,
			})
			require.True(f.t, granted)
		},
		"an observer": func(f *lazyFollower) {
			f.run(Observe{1, apply.Observe{Observer: 5}})
			f.put("b")
			require.True(f.t, f.has("b"))
			f.run(Observe{1, apply.Observe{Observer: 4, End: true}}) // of an earlier one
			f.put("c")
			require.True(f.t, f.has("c"))
			f.run(Observe{1, apply.Observe{Observer: 5, End: true}})
			f.put("d")
			require.False(f.t, f.has("d"))
		},
		"a campaign": func(f *lazyFollower) {
			f.raft.cfg.ApplyDelay = 1 << 40
			for f.raft.peers.find(1).node.Raft.State == raft.StateFollower {
				require.False(f.t, f.has("a"))
				f.run(Tick{})
			}
		},
		"entries that exceed the memory": func(f *lazyFollower) {
			f.raft.cfg.Raft.MaxMemory = 1
			f.run(Tick{})
		},
		"the end of the store": func(f *lazyFollower) {
			round := f.raft.Stop(f.now)
			f.dispatch(&round)
			f.run()
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newLazyFollower(t)
			f.put("a")
			require.False(t, f.has("a"))
			end(f)
			require.True(t, f.has("a"))
		})
	}
}

// Writes before a split are applied while the split is being committed, because the new regions wait until
// the follower has applied it.
func TestDelayedWritesAreAppliedBeforeASplit(t *testing.T) {
	f := newLazyFollower(t)
	f.put("a")
	require.False(t, f.has("a"))
	split := splitEntry(f.last+1, 6, "m")
	f.step(&eraftpb.Message{
		MsgType: eraftpb.MessageType_MsgAppend, From: 12, To: 11, Term: 6, Index: f.last, LogTerm: 6, Commit: f.last,
		Entries: []*eraftpb.Entry{&split},
	})
	require.True(t, f.has("a"))
	require.Nil(t, f.views[20], "the split is not committed")
}
