package closed

import (
	"cmp"
	"slices"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/rules"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/raft/quorum"
)

// A leader without a lease, for instance one that hibernates, may already be deposed. So before it publishes
// a pair, a majority must confirm that its term was still the newest one after the pair's timestamp was
// issued. The stores answer from the published views of their regions. These are as recent as their votes,
// because a peer publishes its new term before it votes. So neither leaders nor followers wake.
//
// The same requests carry the published pairs to the other replicas, learners included.

// question is a pair that waits for confirmation.
type question struct {
	open bool
	pair Closed
	// tick is the timestamp of the pair's tick: only answers to requests of this or a later tick count.
	tick uint64
	// voters are those of the region of.
	of     *metapb.Region
	voters quorum.JointConfig
	votes  map[uint64]bool
}

// ask makes a pair wait for confirmation. It returns true if the leader is the only voter.
func (q *question) ask(pair Closed, tick uint64, v *machine.RegionView) (confirmed bool) {
	if q.of != v.Region { // idle regions ask again and again, with the same members
		members := rules.ConfStateOf(v.Region)
		q.of, q.votes = v.Region, make(map[uint64]bool)
		q.voters = quorum.JointConfig{quorum.NewMajority(members.Voters...), quorum.NewMajority(members.VotersOutgoing...)}
	}
	clear(q.votes)
	q.open, q.pair, q.tick, q.votes[v.PeerID] = true, pair, tick, true
	return q.confirmed()
}

// confirmed closes the question when it is answered.
func (q *question) confirmed() bool {
	q.open = q.voters.Vote(q.votes) != quorum.VoteWon
	return !q.open
}

// Message is a request to another store.
type Message struct {
	StoreID uint64
	Request *kvrpcpb.CheckLeaderRequest
}

// Messages returns the requests of this tick, one for each store. published returns the latest published pair
// of a region. Call it after the pairs of the tick were published.
func (l *Leader) Messages(ts uint64, published func(regionID uint64) (Pair, bool)) []Message {
	out := make(outbox)
	for _, r := range l.due {
		p, ok := published(r.Region.Id)
		if !ok {
			p = Pair{}
		}
		out.addFollowers(l.storeID, r, p)
	}
	messages := out.messages()
	for _, m := range messages {
		m.Request.Ts = ts
	}
	return messages
}

// outbox collects one request for each store.
type outbox map[uint64]*kvrpcpb.CheckLeaderRequest

func (o outbox) to(storeID uint64) *kvrpcpb.CheckLeaderRequest {
	if o[storeID] == nil {
		o[storeID] = new(kvrpcpb.CheckLeaderRequest)
	}
	return o[storeID]
}

// addFollowers names a region in the requests to its other peers, with a pair if that is of its present
// range.
func (o outbox) addFollowers(self uint64, r *leading, p Pair) {
	info := &kvrpcpb.LeaderInfo{RegionId: r.Region.Id, PeerId: r.PeerID, Term: r.Term, RegionEpoch: r.Region.RegionEpoch}
	if p.Timestamp > 0 && p.Version == r.Region.RegionEpoch.GetVersion() {
		info.ReadState = &kvrpcpb.ReadState{AppliedIndex: p.Index, SafeTs: p.Timestamp}
	}
	for _, peer := range r.Region.Peers {
		if peer.StoreId != self {
			req := o.to(peer.StoreId)
			req.Regions = append(req.Regions, info)
		}
	}
}

// messages returns the requests, ordered by store.
func (o outbox) messages() (messages []Message) {
	for id, req := range o { // order-free: sorted below
		messages = append(messages, Message{id, req})
	}
	slices.SortFunc(messages, func(a, b Message) int { return cmp.Compare(a.StoreID, b.StoreID) })
	return messages
}

// Answered handles the answer of a store, and returns the pairs that are now confirmed.
func (l *Leader) Answered(storeID uint64, resp *kvrpcpb.CheckLeaderResponse) (closed []Closed) {
	for _, id := range resp.Regions {
		r := l.regions[id]
		if r == nil || !r.open || resp.Ts < r.tick {
			continue
		}
		if peer := region.FindPeerOn(r.Region, storeID); peer != nil {
			if r.votes[peer.Id] = true; r.confirmed() {
				closed = append(closed, r.pair)
			}
		}
	}
	return closed
}

// Confirms reports whether a store with this view of a region can confirm that no leader was elected after a
// term. Only a voter in exactly this term can: a peer that is gone or new may have lost a later one.
func Confirms(v *machine.RegionView, term uint64) bool {
	if v == nil || v.Gone || !v.Initialized || v.Term != term {
		return false
	}
	self := region.FindPeer(v.Region, v.PeerID)
	return self != nil && self.Role != metapb.PeerRole_Learner
}
