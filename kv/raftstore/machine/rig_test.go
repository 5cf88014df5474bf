package machine

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/rules"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/storemsg"
	"github.com/shoal-kv/shoal/proto/region"
)

// rig connects all machines of one store without a shell. Writes are durable at once. While lazy is set, the
// RaftMachine's writes are durable only when it receives owed. While slow is set, the apply machine's work
// waits.
type rig struct {
	t     *testing.T
	raft  *RaftMachine
	store *StoreMachine
	apply *apply.Machine
	db    *memdb.DB
	now   Instant
	slow  bool
	lazy  bool
	owed  []Mail

	queue []apply.Work
	sent  []*raft_serverpb.RaftMessage
	asked []SchedulerCall
	made  []createPeer
	logs  map[uint64]*raft_serverpb.RaftLocalState
	views map[uint64]*RegionView
	// rounds are the effects of the RaftMachine, oldest first.
	rounds []Effects
	// found is the answer to every question about tables, and ingested are the tables that were added.
	found    apply.Found
	ingested [][]string
}

// threeRegion is a region on stores 1 to 3, whose peers are 11 to 13.
func threeRegion() *metapb.Region {
	return &metapb.Region{
		Id: 1, RegionEpoch: &metapb.RegionEpoch{Version: 1, ConfVer: 1},
		Peers: []*metapb.Peer{{Id: 11, StoreId: 1}, {Id: 12, StoreId: 2}, {Id: 13, StoreId: 3}},
	}
}

// newRig returns store 1 with the given region.
func newRig(t *testing.T, r *metapb.Region) *rig { return newRigOf(t, testConfig(1), r) }

func newRigOf(t *testing.T, cfg Config, regions ...*metapb.Region) *rig {
	at := logstore.EntryID{Index: logstore.InitIndex, Term: logstore.InitTerm}
	found := StoreState{Tombstones: map[uint64]rules.Tombstone{}}
	for _, r := range regions {
		found.Regions = append(found.Regions, Restored{
			Region: r, PeerID: region.FindPeerOn(r, cfg.StoreID).Id, Apply: apply.State(at, at), Raft: InitialState(nil),
		})
	}
	g := &rig{
		t: t, db: memdb.New(), logs: make(map[uint64]*raft_serverpb.RaftLocalState),
		views: make(map[uint64]*RegionView), now: 1,
	}
	var err error
	g.raft, err = NewRaftMachine(cfg, found.Regions)
	require.NoError(t, err)
	g.store, err = NewStoreMachine(cfg.StoreID, found)
	require.NoError(t, err)
	g.apply = NewApplyMachine(cfg.StoreID, found)
	return g
}

// run handles mail for the RaftMachine and all mail that results from it.
func (g *rig) run(mail ...Mail) {
	g.t.Helper()
	var forStore []Mail
	mail = g.raft.routed(mail...)
	for len(mail) > 0 || len(forStore) > 0 || !g.slow && len(g.queue) > 0 {
		var posted []Addressed
		if len(mail) > 0 {
			round := g.raft.Handle(mail, g.now)
			mail = nil
			g.rounds = append(g.rounds, round)
			posted = append(posted, g.dispatch(&round)...)
		}
		if !g.slow && len(g.queue) > 0 {
			posted = append(posted, g.applyOne()...)
		}
		if len(forStore) > 0 {
			round := g.store.Handle(forStore, g.now)
			forStore = nil
			posted = append(posted, g.dispatch(&round)...)
		}
		for _, a := range posted {
			if c, ok := a.Mail.(createPeer); ok {
				g.made = append(g.made, c)
			}
			if a.Store {
				forStore = append(forStore, a.Mail)
			} else {
				mail = append(mail, a.Mail)
			}
		}
		g.disjoint()
	}
}

// routed returns mail as the router of a store with one machine delivers it.
func (m *RaftMachine) routed(mail ...Mail) (routed []Mail) {
	for _, one := range mail {
		step, ok := one.(Step)
		if !ok || !storemsg.IsBundle(step.Msg) {
			routed = append(routed, one)
			continue
		}
		own, _ := storemsg.Decode(step.Msg)
		bundle, _ := own.(storemsg.Bundle)
		if part := m.cfg.DivideBundle(step.Msg, bundle, 1, func(uint64) int { return 0 })[0]; part != nil {
			routed = append(routed, *part)
		}
	}
	return routed
}

// dispatch returns the mail that a round causes.
func (g *rig) dispatch(round *Effects) (posted []Addressed) {
	for _, v := range round.Views {
		g.views[v.Region.Id] = v
	}
	g.sent = append(g.sent, round.Send...)
	for _, w := range round.Write {
		g.sent = append(g.sent, w.After...)
		if w.State != nil {
			state := *w.State
			g.logs[w.RegionID] = &state
		}
		if n := len(w.Entries); n > 0 {
			g.logs[w.RegionID].LastIndex = w.Entries[n-1].Index
		}
		to := Addressed{RegionID: w.RegionID, Mail: Persisted{w.RegionID, w.PeerID, w.Number}}
		if w.Destroyed {
			delete(g.logs, w.RegionID)
			to.Mail = LogDestroyed{w.RegionID, w.PeerID}
		}
		switch {
		case !w.Destroyed && w.Number == 0:
		case g.lazy:
			g.owed = append(g.owed, to.Mail)
		default:
			posted = append(posted, to)
		}
	}
	g.queue = append(g.queue, round.Apply...)
	g.asked = append(g.asked, round.Ask...)
	for _, r := range round.Reply {
		if r.Done != nil {
			r.Done(r.Err)
		} else {
			r.Grant(r.Read, r.Err)
		}
	}
	return append(posted, round.Mail...)
}

func (g *rig) applyOne() []Addressed {
	batch := g.db.NewBatch()
	round, rest := g.apply.Handle(g.queue, batch)
	require.NoError(g.t, batch.Commit(round.Sync))
	for _, r := range round.Reply {
		r.Done(r.Err)
	}
	if len(round.Tables) > 0 {
		rest[0].Tables = g.found
	}
	if len(round.Ingest) > 0 {
		g.ingested = append(g.ingested, round.Ingest)
	}
	g.queue = rest
	return round.Mail
}

// disjoint checks the index at every step (S3, S4): its tree and map agree, and no two regions share a key.
func (g *rig) disjoint() {
	g.t.Helper()
	var regions []*metapb.Region
	for e := range g.store.index.Overlapping(nil, nil) {
		require.Same(g.t, e, g.store.index.Get(e.Region.Id))
		for _, r := range regions {
			require.False(g.t, region.Overlaps(r, e.Region), "regions %d and %d", r.Id, e.Region.Id)
		}
		regions = append(regions, e.Region)
	}
	require.Len(g.t, regions, g.store.index.Len())
}

// lead makes the peer of region 1 its leader, with the votes of the others.
func (g *rig) lead() {
	g.t.Helper()
	for range 200 {
		if v := g.views[1]; v != nil && v.Ready {
			return
		}
		g.tick()
	}
	g.t.Fatal("nobody leads")
}

// tick runs one tick. Then the peers on stores 2 and 3 agree to everything that was sent to them since the
// last one.
func (g *rig) tick() {
	g.t.Helper()
	g.now += 10
	g.run(Tick{})
	g.agree()
}

// agree answers all sent messages, as followers with a complete log would.
func (g *rig) agree() {
	g.t.Helper()
	for len(g.sent) > 0 {
		sent := g.sent
		g.sent = nil
		var mail []Mail
		for _, env := range sent {
			if res := g.response(env); res != nil {
				mail = append(mail, Step{res})
			}
		}
		g.run(mail...)
	}
}

func (g *rig) response(env *raft_serverpb.RaftMessage) *raft_serverpb.RaftMessage {
	m := env.Message
	if m == nil {
		return nil
	}
	res := &eraftpb.Message{From: m.To, To: m.From, Term: m.Term, Commit: m.Commit}
	switch m.MsgType {
	case eraftpb.MessageType_MsgRequestPreVote:
		res.MsgType = eraftpb.MessageType_MsgRequestPreVoteResponse
	case eraftpb.MessageType_MsgRequestVote:
		res.MsgType = eraftpb.MessageType_MsgRequestVoteResponse
	case eraftpb.MessageType_MsgHeartbeat:
		res.MsgType, res.Context, res.Index = eraftpb.MessageType_MsgHeartbeatResponse, m.Context,
			uint64(testConfig(1).LeaseDuration)
	case eraftpb.MessageType_MsgAppend:
		res.MsgType, res.Index = eraftpb.MessageType_MsgAppendResponse, m.Index+uint64(len(m.Entries))
	default:
		return nil
	}
	return &raft_serverpb.RaftMessage{
		RegionId: env.RegionId, FromPeer: env.ToPeer, ToPeer: env.FromPeer,
		RegionEpoch: env.RegionEpoch, Message: res,
	}
}

// put returns a write of one key to region 1, for this version of the region.
func (g *rig) put(key string, version uint64, done func(error)) Mail {
	body := entry.AppendOp(nil, entry.Put, engine.Default, []byte(key), []byte("v"))
	return Propose{&Proposal{RegionID: 1, Done: done, Part: entry.Part{
		Kind: entry.Write, Epoch: entry.Epoch{Version: version, ConfVer: 1}, Body: body,
	}}}
}

func (g *rig) has(key string) bool {
	snap := g.db.NewSnapshot()
	defer func() { _ = snap.Close() }()
	v, err := snap.Get(engine.Default, []byte(key))
	require.NoError(g.t, err)
	return v != nil
}

// splitAt returns a request to split region 1 at one key; the new region is 20 and has peers 21 to 23.
func splitAt(key string, done func(error)) Mail {
	op := Split{Keys: [][]byte{[]byte(key)}, IDs: []SplitID{{RegionID: 20, PeerIDs: []uint64{21, 22, 23}}}}
	return Admin{&AdminRequest{RegionID: 1, Op: op, Done: done}}
}

// splitEntry returns the entry that splitAt makes.
func splitEntry(index, term uint64, key string) eraftpb.Entry {
	body := entry.EncodeSplit([]entry.SplitPart{{EndKey: []byte(key), RegionID: 20, PeerIDs: []uint64{21, 22, 23}}})
	return eraftpb.Entry{Index: index, Term: term, Data: entry.Encode(entry.Part{
		Kind: entry.Split, Epoch: entry.Epoch{Version: 1, ConfVer: 1}, Body: body,
	})}
}
