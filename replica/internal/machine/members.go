package machine

import (
	"encoding/binary"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/proto/region"
)

// The addresses of the members are data of the group, so that every host that has the group can reach the
// others. Package replica knows the new addresses of hosts that have moved.

func addressKey(group, number uint64) []byte { return tagged(group, addressTag, number) }

// WriteAddress adds a host's address to a batch.
func WriteAddress(batch engine.Batch, group, number uint64, addr string) {
	batch.Put(engine.Default, addressKey(group, number), []byte(addr))
}

// AddressPart returns the write that adds a host's address to the group's data.
func AddressPart(group, number uint64, addr string, epoch *metapb.RegionEpoch) entry.Part {
	body := entry.AppendOp(nil, entry.Put, engine.Default, addressKey(group, number), []byte(addr))
	return entry.Part{Kind: entry.Write, Epoch: entry.EpochOf(epoch), Body: body}
}

// AddressOf returns a host's address, or "" if the group's data on this host do not have it.
func AddressOf(data engine.Engine, group, number uint64) (string, error) {
	snap := data.NewSnapshot()
	defer func() { _ = snap.Close() }()
	b, err := snap.Get(engine.Default, addressKey(group, number))
	return string(b), err
}

// Role is what a member does.
type Role uint8

const (
	// Voter: the member counts for majorities.
	Voter Role = iota
	// Learner: the member has all commands, but no vote.
	Learner
	// Gone: the host is no member.
	Gone
)

// RoleOf returns the role of a host.
func RoleOf(r *metapb.Region, number uint64) Role {
	switch p := region.FindPeerOn(r, number); {
	case p == nil:
		return Gone
	case p.Role == metapb.PeerRole_Learner || p.Role == metapb.PeerRole_DemotingVoter:
		return Learner
	}
	return Voter
}

// WasMember reports whether a host for which match returns true is or was a member of the group. match
// receives the host's number and the address that it had when it was added.
func WasMember(data engine.Engine, group uint64, match func(number uint64, addr string) bool) (bool, error) {
	snap := data.NewSnapshot()
	defer func() { _ = snap.Close() }()
	lower := tagged(group, addressTag)
	it, err := snap.NewIterator(engine.Default, engine.IterOptions{Lower: lower, Upper: tagged(group, addressTag+1)})
	if err != nil {
		return false, err
	}
	for ok := it.SeekGE(nil); ok; ok = it.Next() {
		if number := it.Key()[len(lower):]; len(number) == wordSize &&
			match(binary.BigEndian.Uint64(number), string(it.Value())) {
			return true, it.Close()
		}
	}
	return false, it.Close()
}

// Wanted is the role that a host is to have.
type Wanted struct {
	Number uint64
	Role   Role
}

// NextChange returns the next change on the way to these roles, or nil if none is left. The steps are:
//
//   - New members become learners, one by one.
//   - All votes change together, through a joint configuration. So there is never a majority without enough
//     members of the old or of the new group.
//   - Learners leave, one by one.
//
// The caller waits before a promotion until the learner has the group's data.
func NextChange(r *metapb.Region, wanted []Wanted) (changes []entry.PeerChange) {
	change := func(kind eraftpb.ConfChangeType, p *metapb.Peer) entry.PeerChange {
		return entry.PeerChange{Type: kind, Peer: &metapb.Peer{Id: p.Id, StoreId: p.StoreId}}
	}
	for _, w := range wanted {
		if w.Role != Gone && region.FindPeerOn(r, w.Number) == nil {
			p := &metapb.Peer{Id: nextPeerID(r), StoreId: w.Number}
			return []entry.PeerChange{change(eraftpb.ConfChangeType_AddLearnerNode, p)}
		}
	}
	for _, w := range wanted {
		p := region.FindPeerOn(r, w.Number)
		switch {
		case p == nil:
		case w.Role == Voter && p.Role == metapb.PeerRole_Learner:
			changes = append(changes, change(eraftpb.ConfChangeType_AddNode, p))
		case w.Role != Voter && p.Role == metapb.PeerRole_Voter:
			changes = append(changes, change(eraftpb.ConfChangeType_AddLearnerNode, p))
		}
	}
	if len(changes) > 0 {
		return changes
	}
	for _, w := range wanted {
		if p := region.FindPeerOn(r, w.Number); p != nil && w.Role == Gone {
			return []entry.PeerChange{change(eraftpb.ConfChangeType_RemoveNode, p)}
		}
	}
	return nil
}

// nextPeerID returns an ID that no peer of the region has had. Each change raises ConfVer, and adds one peer
// at most.
func nextPeerID(r *metapb.Region) uint64 { return firstPeers + r.RegionEpoch.ConfVer }

// firstPeers is the largest number of members of a new group.
const firstPeers = 1000
