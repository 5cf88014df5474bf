package sim

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
)

// grants checks the allocated timestamps and IDs: none is allocated twice, and a request that is sent after
// an answer gets larger ones than that answer, whichever scheduler leads. To check this, it only needs the
// largest ones so far.
type grants struct {
	// granted are the largest ones that a scheduler has allocated. received are the largest ones that a caller
	// has received.
	granted, received floor
}

type floor struct{ stamp, id uint64 }

// grantStamps and grantIDs ignore a term that has lost its key: answered checks that its values are dropped.
func (f *grants) grantStamps(t *schedulerTerm, ts stamps) {
	if !t.ownsKey() {
		return
	}
	if ts.first <= f.granted.stamp {
		t.s.g.c.violate("%s grants timestamps %s to %s, although %s was granted before", t.s.p.Name, stamp(ts.first),
			stamp(ts.last), stamp(f.granted.stamp))
	}
	f.granted.stamp = max(f.granted.stamp, ts.last)
}

func (f *grants) grantIDs(t *schedulerTerm, ids idRange) {
	if !t.ownsKey() {
		return
	}
	if ids.first <= f.granted.id {
		t.s.g.c.violate("%s grants ids %d to %d, although %d was granted before", t.s.p.Name, ids.first, ids.last,
			f.granted.id)
	}
	f.granted.id = max(f.granted.id, ids.last)
}

// answered checks a timestamp or ID that a scheduler is about to send. owned reports whether the leader key
// was the term's own after the allocation.
func (f *grants) answered(t *schedulerTerm, owned bool) {
	if !owned {
		t.s.g.c.violate("%s answers with a grant, although its leader key of revision %d was gone when it checked its lease",
			t.s.p.Name, t.revision)
	}
}

// checkDeposed checks a scheduler whose leader key is about to be deleted: it must not rely on its lease.
func (s *scheduler) checkDeposed() {
	if t := s.term; t != nil && s.p.Up() && t.ownsKey() && t.holds() {
		s.g.c.violate("the leader key of %s is deleted %s before the end of its lease by its clock", s.p.Name,
			t.end.Sub(s.now()))
	}
}

// receive checks a timestamp or ID that has reached its caller.
func (f *grants) receive(x *schedulerCall, res any) {
	c := x.a.g.c
	switch r := res.(type) {
	case stamps:
		if r.first <= x.floor.stamp {
			c.violate("%s got the timestamps %s to %s, although %s had been received when it asked", x.a.p.Name, stamp(r.first),
				stamp(r.last), stamp(x.floor.stamp))
		}
		f.received.stamp = max(f.received.stamp, r.last)
	case idRange:
		if r.first <= x.floor.id {
			c.violate("%s got the ids %d to %d, although %d had been received when it asked", x.a.p.Name, r.first, r.last,
				x.floor.id)
		}
		f.received.id = max(f.received.id, r.last)
	}
}

func stamp(ts uint64) string {
	return fmt.Sprintf("%d.%d", timestamp.Physical(ts), timestamp.Logical(ts))
}

type epoch struct{ version, confVer, term uint64 }

// checkTaken checks a region that the scheduler has just accepted: within this term neither its epoch nor its
// leader's term has decreased, and it overlaps no other region. before are the regions that had its range:
// none of them may be newer.
func (t *schedulerTerm) checkTaken(r *cluster.Region, before []*cluster.Region) {
	e := r.Meta.RegionEpoch
	for _, other := range before {
		if other.ID() != r.ID() && other.Meta.RegionEpoch.Version > e.Version {
			t.s.g.c.violate("%s gave keys of region %d at version %d to region %d at version %d", t.s.p.Name, other.ID(),
				other.Meta.RegionEpoch.Version, r.ID(), e.Version)
		}
	}
	was := t.seen[r.ID()]
	if e.Version < was.version || e.ConfVer < was.confVer {
		t.s.g.c.violate("%s took region %d at epoch %d/%d into its picture, where it had been at %d/%d",
			t.s.p.Name, r.ID(), e.Version, e.ConfVer, was.version, was.confVer)
	}
	if r.Term < was.term {
		t.s.g.c.violate("%s took what a leader of term %d says of region %d into its picture, where there had been one of term %d",
			t.s.p.Name, r.Term, r.ID(), was.term)
	}
	t.seen[r.ID()] = epoch{e.Version, e.ConfVer, r.Term}
	if there := t.m.Cluster.Scan(r.Meta.StartKey, r.Meta.EndKey, 2); len(there) != 1 || there[0].ID() != r.ID() {
		t.s.g.c.violate("%s has more than region %d in the picture between %q and %q", t.s.p.Name, r.ID(), r.Meta.StartKey,
			r.Meta.EndKey)
	}
}

// settled describes the first difference between the state of the leading scheduler and that of the stores'
// leaders. It returns an empty string if there is no difference, or if the group was turned off.
func (g *schedulers) settled() string {
	if g.off {
		return ""
	}
	t := g.leading()
	if t == nil {
		return "no scheduler leads"
	}
	regions := t.m.Cluster.Scan(nil, nil, 0)
	var end []byte
	for i, r := range regions {
		if !bytes.Equal(r.Meta.StartKey, end) || i > 0 && len(end) == 0 {
			return fmt.Sprintf("%s has a hole or an overlap in its picture before region %d, at %q", t.s.p.Name, r.ID(),
				r.Meta.StartKey)
		}
		end = r.Meta.EndKey
	}
	if len(regions) == 0 || len(end) > 0 {
		return fmt.Sprintf("%s's picture ends at %q", t.s.p.Name, end)
	}
	if what := g.differs(t); what != "" {
		return what
	}
	return g.uneven()
}

// maxUneven is the largest allowed difference between the numbers of leaders on two stores, if one store
// could take over a region of the other. It is the difference that balancing tolerates, plus one.
const maxUneven = 2

// uneven returns a region that another store should lead, or an empty string if leaders are distributed as
// evenly as the replicas allow. It uses the state of the stores, not that of the schedulers.
func (g *schedulers) uneven() string {
	leaders := g.leaders()
	count := make(map[uint64]int)
	for _, v := range leaders { // order-free: counts
		count[region.FindPeer(v.Region, v.PeerID).GetStoreId()]++
	}
	for _, id := range slices.Sorted(maps.Keys(leaders)) {
		v := leaders[id]
		from := region.FindPeer(v.Region, v.PeerID).GetStoreId()
		for _, p := range v.Region.Peers {
			if count[from]-count[p.StoreId] > maxUneven {
				return fmt.Sprintf("store %d leads %d regions, and store %d, which could lead region %d, leads %d", from,
					count[from], p.StoreId, id, count[p.StoreId])
			}
		}
	}
	return ""
}

// differs compares the scheduler's state with the views of the stores' leaders.
func (g *schedulers) differs(t *schedulerTerm) string {
	leaders := g.leaders()
	if len(leaders) != t.m.Cluster.RegionCount() {
		return fmt.Sprintf("%s knows %d regions, and the stores lead %d", t.s.p.Name, t.m.Cluster.RegionCount(), len(leaders))
	}
	for _, id := range slices.Sorted(maps.Keys(leaders)) {
		v, r := leaders[id], t.m.Cluster.Region(id)
		switch {
		case r == nil:
			return fmt.Sprintf("%s does not know region %d", t.s.p.Name, id)
		case !region.SameEpoch(r.Meta.RegionEpoch, v.Region.RegionEpoch) || !samePeers(r.Meta.Peers, v.Region.Peers) ||
			!bytes.Equal(r.Meta.StartKey, v.Region.StartKey) || !bytes.Equal(r.Meta.EndKey, v.Region.EndKey):
			return fmt.Sprintf("%s knows region %d as {%v}, and its leader says {%v}", t.s.p.Name, id, r.Meta, v.Region)
		case r.Leader.GetId() != v.PeerID || r.Term != v.Term:
			return fmt.Sprintf("%s knows peer %d as region %d's leader in term %d, which is %d in term %d", t.s.p.Name,
				r.Leader.GetId(), id, r.Term, v.PeerID, v.Term)
		}
	}
	return ""
}

// leaders returns the view of the newest leader of each region.
func (g *schedulers) leaders() map[uint64]*machine.RegionView {
	newest := make(map[uint64]*machine.RegionView)
	for _, s := range g.c.stores {
		if !s.p.Up() {
			continue
		}
		s.st.Views(func(id uint64, v *machine.RegionView) bool { // order-free: one leader a term
			if v.IsLeader && (newest[id] == nil || v.Term > newest[id].Term) {
				newest[id] = v
			}
			return true
		})
	}
	return newest
}

func samePeers(a, b []*metapb.Peer) bool {
	return slices.EqualFunc(a, b, func(x, y *metapb.Peer) bool {
		return x.Id == y.Id && x.StoreId == y.StoreId &&
			x.Role == y.Role
	})
}

// why returns the scheduler's explanation for a region that is not in the expected state.
func (g *schedulers) why(region uint64) string {
	t := g.leading()
	if t == nil {
		return ""
	}
	if op, ok := t.m.Schedule.Operators().Of(region); ok {
		return fmt.Sprintf(" (%s is at step %d: %s)", op.Desc, op.Current, op.Steps[op.Current])
	}
	if reason, ok := t.m.Schedule.Reason(region); ok {
		return fmt.Sprintf(" (%s: %s)", reason.Who, reason.Text)
	}
	return ""
}

// checkOrder checks an order before it is sent to a region's leader: it must not reduce the number of voters
// below both their present and their required number. P8: a replaced voter is removed only after the new one
// was added.
func (t *schedulerTerm) checkOrder(command *operator.Order) {
	r := t.m.Cluster.Region(command.Region)
	if r == nil {
		return
	}
	var changes []operator.ChangePeer
	switch o := command.Change.(type) {
	case operator.ChangePeer:
		changes = []operator.ChangePeer{o}
	case operator.ChangePeers:
		changes = o.Changes
	}
	before := 0
	for _, p := range r.Meta.Peers {
		if p.Role == metapb.PeerRole_Voter || p.Role == metapb.PeerRole_IncomingVoter {
			before++
		}
	}
	after := before
	for _, change := range changes {
		voted := r.Peer(change.Peer.GetId()).GetRole() == metapb.PeerRole_Voter && r.Peer(change.Peer.GetId()) != nil
		switch votes := change.Type == eraftpb.ConfChangeType_AddNode; {
		case votes && !voted:
			after++
		case !votes && voted:
			after--
		}
	}
	if after < min(before, t.s.g.c.cfg.Replicas) {
		t.s.g.c.violate("%s tells region %d to go from %d voters to %d, of %d that there should be: %s", t.s.p.Name,
			command.Region, before, after, t.s.g.c.cfg.Replicas, command.For)
	}
}

// made returns the number of operators that were created in a term.
func (t *schedulerTerm) made() (n uint64) {
	ops := t.m.Schedule.Operators()
	for s := operator.Started; s <= operator.Replaced; s++ {
		n += ops.Ended(s)
	}
	return n + uint64(ops.Count())
}

// busyWith lists the latest operators.
func (g *schedulers) busyWith() string {
	t := g.leading()
	if t == nil {
		return "no scheduler leads"
	}
	var list []string
	for _, op := range append(t.m.Schedule.Operators().Running(), t.m.Schedule.Operators().History(10)...) {
		list = append(list, fmt.Sprintf("region %d %s {%s} %s %s", op.Region, op.Desc, op.Brief, op.Status, op.Why))
	}
	return strings.Join(list, "; ")
}
