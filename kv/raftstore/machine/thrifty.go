package machine

import (
	"cmp"
	"math"
	"slices"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
)

// In many regions nearly every write has its own entry, and each follower of that entry costs an append, an
// acknowledgement, and several steps of both peers. So while a store is short of CPU, the entries of its
// groups (cross_region_batch.go) go at once to only a quorum. The other voters get them together, at the
// latest after the region's next heartbeat (raft's thrifty.go).
//
// A commit then needs each of the chosen followers, so a slow one would delay all writes. Two rules prevent
// that:
//
//   - The store measures how long each other store takes to acknowledge an append, and chooses only among the
//     fast ones. Of these it prefers the next store IDs after its own, in a ring. That spreads the work
//     evenly, and all regions with the same stores share their frames.
//   - An entry is sent to all followers if its commit takes twice as long as a fast store may need.

// A store counts as fast if its delay is at most twice that of the fastest quorum, plus delayTolerance.
// Without that tolerance, the waits for a core and for a shared sync would often change the chosen stores.
const delayTolerance = 3_000_000 // 3 ms

// thrift is the state of a RaftMachine's thrifty replication.
type thrift struct {
	delays map[uint64]*ackDelay // by store
	// uncommitted are the entries that some followers lack, oldest first.
	uncommitted []deferredEntry
	// voters and deferred are the arrays of followersToDefer.
	voters   []voter
	deferred []uint64
}

// deferredEntry is an entry, and the time at which all followers get it unless it is committed.
type deferredEntry struct {
	peer  *peer
	index uint64
	due   Instant
}

type voter struct {
	*metapb.Peer
	delay Instant
}

// ackDelay measures the time from an append to its acknowledgement, for one append to a store at a time.
type ackDelay struct {
	// usual is a moving average.
	usual Instant
	// regionID, index and sentAt describe the measured append; regionID is 0 if there is none.
	regionID, index uint64
	sentAt          Instant
}

// at returns the delay that is expected of the store. It grows at once if the store stops answering.
func (d *ackDelay) at(now Instant) Instant {
	switch {
	case d == nil:
		return 0
	case d.regionID == 0:
		return d.usual
	}
	return max(d.usual, now-d.sentAt)
}

// lostAfter is the time after which a measured append counts as lost.
const lostAfter = 1_000_000_000 // 1 s

// endMeasurement counts at most lostAfter. Otherwise a store would seem slow for a long time after an outage.
func (d *ackDelay) endMeasurement(now Instant) {
	d.usual += (min(now-d.sentAt, lostAfter) - d.usual) / 8
	d.regionID = 0
}

// noteAppends measures an append to each receiver that has no measurement in progress.
func (m *RaftMachine) noteAppends(sent []*raft_serverpb.RaftMessage) {
	for _, env := range sent {
		entries := env.Message.GetEntries()
		if env.Message.GetMsgType() != eraftpb.MessageType_MsgAppend || len(entries) == 0 {
			continue
		}
		d := m.thrift.delays[env.ToPeer.StoreId]
		if d == nil {
			d = new(ackDelay)
			m.thrift.delays[env.ToPeer.StoreId] = d
		}
		if d.regionID != 0 && m.now-d.sentAt > lostAfter {
			d.endMeasurement(m.now)
		}
		if d.regionID == 0 {
			d.regionID, d.index, d.sentAt = env.RegionId, entries[len(entries)-1].Index, m.now
		}
	}
}

func (m *RaftMachine) noteAcknowledgement(ack *raft_serverpb.RaftMessage) {
	d := m.thrift.delays[ack.FromPeer.GetStoreId()]
	if d != nil && d.regionID == ack.RegionId && d.index <= ack.Message.Index {
		d.endMeasurement(m.now)
	}
}

// proposeWrites appends an entry of writes to a leader's log, and sends it to all followers or to a quorum.
func (m *RaftMachine) proposeWrites(p *peer, payload []byte) error {
	followers, maxDelay := m.followersToDefer(p)
	if err := p.node.ProposeDeferring(payload, followers); err != nil || len(followers) == 0 {
		return err
	}
	due := m.now + min(2*maxDelay, m.groups.stretch(maxGroupWait))
	m.thrift.uncommitted = append(m.thrift.uncommitted, deferredEntry{p, p.node.Raft.RaftLog.LastIndex(), due})
	m.wakeAt(due)
	m.effects.Deferred++
	return nil
}

// isThrifty reports whether the entries of groups go to only a quorum. In few regions an entry has many
// writes, so deferring it would save little.
func (m *RaftMachine) isThrifty() bool {
	return m.groups.shortOfCPU && m.cfg.ManyAwake > 0 && len(m.awake) >= m.cfg.ManyAwake/4
}

// followersToDefer returns the voters that a leader's next entry does not need, and the longest delay of a
// fast store.
func (m *RaftMachine) followersToDefer(p *peer) (followers []uint64, maxDelay Instant) {
	if !m.groups.open || !m.isThrifty() {
		return nil, 0
	}
	voters := m.otherVoters(p)
	needed := (len(voters) + 1) / 2
	if len(voters) <= needed {
		return nil, 0
	}
	slices.SortFunc(voters, func(a, b voter) int { return cmp.Compare(a.delay, b.delay) })
	quorumDelay := voters[needed-1].delay
	if quorumDelay == unavailable {
		return nil, 0
	}
	maxDelay = 2*quorumDelay + m.groups.stretch(delayTolerance)
	rank := func(v voter) uint64 {
		if v.delay > maxDelay {
			return math.MaxUint64
		}
		return v.StoreId - m.cfg.StoreID // lower IDs wrap around, and so follow the higher ones
	}
	slices.SortStableFunc(voters, func(a, b voter) int { return cmp.Compare(rank(a), rank(b)) })
	followers = m.thrift.deferred[:0]
	for _, v := range voters[needed:] {
		followers = append(followers, v.Id)
	}
	m.thrift.deferred = followers
	return followers, maxDelay
}

// unavailable is the delay of a follower that could not acknowledge a new entry soon.
const unavailable = Instant(math.MaxInt64)

// otherVoters returns a leader's followers that vote. It returns none in a joint configuration, which needs
// two quorums.
func (m *RaftMachine) otherVoters(p *peer) []voter {
	voters := m.thrift.voters[:0]
	for _, q := range p.region.Peers {
		switch {
		case q.Role == metapb.PeerRole_IncomingVoter || q.Role == metapb.PeerRole_DemotingVoter:
			return nil
		case q.Id == p.id || q.Role == metapb.PeerRole_Learner:
		case !p.node.KeepsUp(q.Id) || m.rejectsData(p, q.Id):
			voters = append(voters, voter{q, unavailable})
		default:
			voters = append(voters, voter{q, m.thrift.delays[q.StoreId].at(m.now)})
		}
	}
	m.thrift.voters = voters
	return voters
}

// sendOverdue sends the entries whose quorum is late to all followers. It requests a call of the machine for
// the oldest entry that is not late yet.
func (m *RaftMachine) sendOverdue() {
	t, done := &m.thrift, 0
	for _, e := range t.uncommitted {
		waits := e.peer.isLeader() && !e.peer.ending && e.peer.node.Raft.RaftLog.Committed() < e.index
		if waits && m.now < e.due {
			m.wakeAt(e.due)
			break
		}
		if waits {
			e.peer.node.SendDeferred()
			m.list(e.peer)
			m.effects.Overdue++
		}
		done++
	}
	t.uncommitted = slices.Delete(t.uncommitted, 0, done)
}
