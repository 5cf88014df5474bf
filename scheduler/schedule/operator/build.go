package operator

import (
	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/scheduler/cluster"
)

// ErrNoIDs means that no id is reserved at present; the caller must try again a moment later.
var ErrNoIDs = errors.NewNoStackError("no ids are in stock")

// Options determine how a change is made.
type Options struct {
	// Joint allows several voters to change in one step. With Learners, new peers are learners before they
	// become voters.
	Joint, Learners bool
	// NewID allocates the id of a new peer; it returns false if there is none now.
	NewID func() (uint64, bool)
	// Best chooses the leader's store from several stores; it returns 0 if none of them may lead.
	Best func(stores []uint64) uint64
	// Lead is the store that must lead at the end; 0 allows any.
	Lead uint64
	// Distance returns how far a store is from others by a region's location labels. Without it, the new peers
	// arrive in the order of the targets.
	Distance func(r *cluster.Region, store uint64, from []uint64) float64
}

// Target is the required peer of a region on one store: a voter or a learner.
type Target struct {
	Store uint64
	Role  metapb.PeerRole
}

// Build creates the steps that change a region's peers into the targets. New peers are added before old ones
// are removed. A leader transfers its leadership before its peer is removed. And no step makes the quorum
// weaker than before (P8, R4).
func Build(r *cluster.Region, targets []Target, opts Options) ([]Step, error) {
	b := &builder{r: r, opts: opts, leader: r.LeaderStore()}
	if err := b.compare(targets); err != nil {
		return nil, err
	}
	if r.InJoint() {
		b.steps = append(b.steps, LeaveJoint{})
	}
	var err error
	switch {
	case b.replacesAll():
		err = b.inPairs()
	case opts.Joint && len(b.promote)+len(b.demote)+b.changedVoters() > 1 && b.stays():
		err = b.joint()
	default:
		b.pairByLocation()
		err = b.single()
	}
	if err == nil && opts.Lead != 0 && b.leader != opts.Lead {
		b.handOver(opts.Lead)
	}
	return b.steps, err
}

type builder struct {
	r      *cluster.Region
	opts   Options
	leader uint64
	steps  []Step
	// add are new peers in their final roles. promote are peers that become voters, including new ones; demote
	// are peers that become learners. remove are the removed peers in their current roles. voters are the stores
	// of the voters at the end.
	add, promote, demote, remove []*metapb.Peer
	voters                       []uint64
	// stableVoters are the stores of healthy peers that are voters now and at the end.
	stableVoters []uint64
}

func (b *builder) compare(targets []Target) error {
	want := make(map[uint64]metapb.PeerRole, len(targets))
	for _, t := range targets {
		if _, twice := want[t.Store]; twice {
			return errors.Errorf("region %d: store %d shall hold two of its peers", b.r.ID(), t.Store)
		}
		want[t.Store] = t.Role
		if t.Role == metapb.PeerRole_Voter {
			b.voters = append(b.voters, t.Store)
		}
	}
	if len(b.voters) == 0 {
		return errors.Errorf("region %d: it would have no voter", b.r.ID())
	}
	for _, p := range settled(b.r) {
		role, stays := want[p.StoreId]
		votes := p.Role == metapb.PeerRole_Voter
		switch {
		case !stays:
			b.remove = append(b.remove, p)
		case role == metapb.PeerRole_Voter && !votes:
			b.promote = append(b.promote, p)
		case role == metapb.PeerRole_Learner && votes:
			b.demote = append(b.demote, p)
		case role == metapb.PeerRole_Voter && !b.r.IsPending(p.Id) && b.r.DownSeconds(p.Id) == 0:
			b.stableVoters = append(b.stableVoters, p.StoreId)
		}
	}
	for _, t := range targets {
		if b.r.OnStore(t.Store) != nil {
			continue
		}
		id, ok := b.opts.NewID()
		if !ok {
			return ErrNoIDs
		}
		b.add = append(b.add, &metapb.Peer{Id: id, StoreId: t.Store, Role: t.Role})
	}
	return nil
}

// settled returns the peers that the region will have after it leaves its joint configuration. An operator's
// first step leaves that configuration.
func settled(r *cluster.Region) []*metapb.Peer {
	peers := make([]*metapb.Peer, 0, len(r.Meta.Peers))
	for _, m := range membersOf(r).left() {
		peers = append(peers, &metapb.Peer{Id: m.id, StoreId: m.store, Role: m.role})
	}
	return peers
}

// changedVoters returns the number of voters that will be removed or added.
func (b *builder) changedVoters() int {
	n := 0
	for _, p := range b.remove {
		if p.Role != metapb.PeerRole_Learner {
			n++
		}
	}
	for _, p := range b.add {
		if p.Role == metapb.PeerRole_Voter {
			n++
		}
	}
	return n
}

// stays reports whether a peer that may lead keeps its vote throughout the change: the leader itself, or a
// healthy voter to which it can transfer the leadership.
func (b *builder) stays() bool {
	for _, s := range b.stableVoters {
		if s == b.leader {
			return true
		}
	}
	return len(b.stableVoters) > 0 && b.opts.Best(b.stableVoters) != 0
}

// joint adds all new peers as learners, changes all voters in one step, and then removes the old peers.
func (b *builder) joint() error {
	enter := EnterJoint{Promote: b.promote, Demote: b.demote}
	for _, p := range b.add {
		b.steps = append(b.steps, AddLearner{p})
		if p.Role == metapb.PeerRole_Voter {
			enter.Promote = append(enter.Promote, p)
		}
	}
	for _, p := range b.remove {
		if p.Role != metapb.PeerRole_Learner {
			enter.Demote = append(enter.Demote, p)
		}
	}
	for _, p := range enter.Demote {
		if p.StoreId == b.leader {
			to := b.opts.Lead
			if to == 0 || !contains(b.stableVoters, to) {
				to = b.opts.Best(b.stableVoters)
			}
			b.handOver(to)
		}
	}
	if n := len(enter.Promote) + len(enter.Demote); n > 1 {
		b.steps = append(b.steps, enter, LeaveJoint{})
	} else {
		for _, p := range enter.Promote {
			b.steps = append(b.steps, Promote{p})
		}
		for _, p := range enter.Demote {
			b.steps = append(b.steps, Demote{p})
		}
	}
	for _, p := range b.remove {
		b.steps = append(b.steps, RemovePeer{p})
	}
	return nil
}

// single changes one peer at a time; each addition comes before a removal.
func (b *builder) single() error {
	for i := range max(len(b.add), len(b.remove)) {
		if i < len(b.add) {
			b.addOne(b.add[i])
		}
		for _, p := range b.promote {
			b.steps = append(b.steps, Promote{p})
			b.stableVoters = append(b.stableVoters, p.StoreId)
		}
		b.promote = nil
		if i < len(b.remove) {
			if err := b.makeWay(b.remove[i]); err != nil {
				return err
			}
			b.steps = append(b.steps, RemovePeer{b.remove[i]})
		}
	}
	for _, p := range b.promote {
		b.steps = append(b.steps, Promote{p})
		b.stableVoters = append(b.stableVoters, p.StoreId)
	}
	for _, p := range b.demote {
		if err := b.makeWay(p); err != nil {
			return err
		}
		b.steps = append(b.steps, Demote{p})
	}
	return nil
}

func (b *builder) addOne(p *metapb.Peer) {
	switch {
	case p.Role == metapb.PeerRole_Learner:
		b.steps = append(b.steps, AddLearner{p})
		return
	case b.opts.Learners:
		b.steps = append(b.steps, AddLearner{p}, Promote{p})
	default:
		b.steps = append(b.steps, AddPeer{p})
	}
	b.stableVoters = append(b.stableVoters, p.StoreId)
}

// makeWay adds a transfer of the leadership if the peer that must be removed or demoted leads.
func (b *builder) makeWay(p *metapb.Peer) error {
	if p.StoreId != b.leader {
		return nil
	}
	to := uint64(0)
	if len(b.stableVoters) > 0 {
		to = b.opts.Best(b.stableVoters)
	}
	if to == 0 {
		return errors.Errorf("region %d: its leader on store %d cannot be removed, because no other peer may lead", b.r.ID(), p.StoreId)
	}
	b.handOver(to)
	return nil
}

func (b *builder) handOver(to uint64) {
	if to != b.leader {
		b.steps = append(b.steps, TransferLeader{From: b.leader, To: to})
		b.leader = to
	}
}

func contains(list []uint64, id uint64) bool {
	for _, x := range list {
		if x == id {
			return true
		}
	}
	return false
}
