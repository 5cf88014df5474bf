package replica

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore"
	raftmachine "github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/replica/internal/machine"
)

// An administrator may repeat Host.Found by mistake on the host that has founded a group, after the group has
// grown. If the host has lost its replica by then, it must not found a second group with the same
// number, which would acknowledge commands beside the first one.
//
//   - A host that was removed has a tombstone. It founds the group again only if the first one was deleted.
//   - A host that was wiped knows nothing, and founds a group. But its former directory is still a member of
//     the first group. The other members regularly call the address of each silent member (claimAddresses),
//     and a host that runs a second group there stops its replica.

// former describes a replica that a host no longer has.
type former struct {
	// Deleted is set if the host knows that the group was deleted.
	Deleted bool `json:"deleted,omitempty"`
	// Members are the last other members that the host knows. An address may be empty.
	Members []contact `json:"members,omitempty"`
}

// deletedPrefix is the prefix of the keys that mark the regions of deleted groups.
const deletedPrefix = "\x02gone"

// noteDeleted records durably that a region's group was deleted.
func (h *Host) noteDeleted(region uint64) error {
	batch := h.data.NewBatch()
	defer func() { _ = batch.Close() }()
	batch.Put(engine.Local, bookKey(deletedPrefix, region), []byte{1})
	return batch.Commit(true)
}

// formerOf returns nil if this host has no tombstone of a region.
func (h *Host) formerOf(region uint64) (*former, error) {
	all, err := (&raftstore.Disk{Data: h.data}).Tombstones()
	i := slices.IndexFunc(all, func(r *metapb.Region) bool { return r.Id == region })
	if err != nil || i < 0 {
		return nil, err
	}
	return h.describe(all[i])
}

func (h *Host) describe(tombstone *metapb.Region) (*former, error) {
	mark, err := local(h.data, bookKey(deletedPrefix, tombstone.Id))
	f := &former{Deleted: mark != nil}
	for _, p := range tombstone.Peers {
		if p.StoreId != h.number {
			f.Members = append(f.Members, h.contact(p.StoreId))
		}
	}
	f.Deleted = f.Deleted || len(tombstone.Peers) == 1 && len(f.Members) == 0 // only Delete ends a last member
	return f, err
}

// checkNotRemoved returns an error if this host was removed from a group with this number that may still
// exist.
func (h *Host) checkNotRemoved(ctx context.Context, group uint64) error {
	all, err := (&raftstore.Disk{Data: h.data}).Tombstones()
	if err != nil {
		return err
	}
	for _, r := range all {
		if number, ok := machine.NumberOf(r); !ok || number != group {
			continue
		}
		f, err := h.describe(r)
		if err != nil {
			return err
		}
		if f.Deleted {
			continue
		}
		if reason := h.findSurvivor(ctx, locateRequest{group, r.Id}, f.Members); ctx.Err() != nil {
			return ctx.Err()
		} else if reason != "" {
			return status.Errorf(codes.FailedPrecondition, "%s was removed from this group, %s. To add it again, start it "+
				"without a list of members, and call Group.Change on a member", h.cfg.Addr, reason)
		}
		if err := h.noteDeleted(r.Id); err != nil {
			return err
		}
	}
	return nil
}

// findSurvivor asks the last known members of a region, and the later ones that they know. It returns why
// the group may still exist, or "" if it does not.
func (h *Host) findSurvivor(ctx context.Context, request locateRequest, members []contact) (reason string) {
	asked := []contact{h.self()}
	for i := 0; i < len(members); i++ { // members grows
		m := members[i]
		if m.Addr == "" || hasHost(asked, m.Number) {
			continue
		}
		asked = append(asked, m)
		var answer place
		switch err := h.askShort(ctx, m.Addr, locateMethod, request, &answer); {
		case err != nil:
			reason = "which may still exist: its member " + m.Addr + " does not answer"
		case answer.Region == request.Region:
			return "which continues at " + m.Addr
		case answer.Former == nil:
		case answer.Former.Deleted:
			return ""
		default:
			members = append(members, answer.Former.Members...)
		}
	}
	if reason == "" && slices.ContainsFunc(members, func(m contact) bool { return !hasHost(asked, m.Number) }) {
		return "which may still exist on hosts whose addresses this one does not know"
	}
	return reason
}

// claim informs the host at an address that groups have a member there.
type claim struct {
	From string `json:"from"`
	// Number is that of the member's directory. Regions are the IDs of the groups' regions, by their numbers.
	Number  uint64            `json:"number"`
	Regions map[uint64]uint64 `json:"regions"`
}

// claimAddresses calls the addresses of silent members once in each election timeout.
func (h *Host) claimAddresses() {
	for pause := h.cfg.electionTimeout(); wait.Sleep(h.ctx, pause); {
		claims := make(map[uint64]claim)
		for g := range h.Groups() {
			v := g.view()
			if v == nil || v.Gone || g.over() {
				continue
			}
			for _, p := range v.Region.GetPeers() {
				if p.StoreId == h.number || h.heardWithin(p.StoreId, pause) {
					continue
				}
				if _, ok := claims[p.StoreId]; !ok {
					claims[p.StoreId] = claim{h.cfg.Addr, p.StoreId, make(map[uint64]uint64)}
				}
				claims[p.StoreId].Regions[g.number] = v.Region.Id
			}
		}
		var asked sync.WaitGroup
		for _, c := range claims { // order-free: all at once
			if addr := h.address(c.Number); addr != "" {
				asked.Go(func() { _ = h.askShort(h.ctx, addr, claimMethod, c, new(struct{})) }) // usually it is down
			}
		}
		asked.Wait()
	}
}

// heardWithin reports whether another host has sent a sign of life lately.
func (h *Host) heardWithin(number uint64, d time.Duration) bool {
	at, ok := h.alive.Load(number)
	return ok && time.Duration(h.clock()-at.(raftmachine.Instant)) < d
}

// answerClaim stops the replicas that have taken the place of another group's.
func (h *Host) answerClaim(_ context.Context, body []byte) ([]byte, error) {
	var in claim
	if err := json.Unmarshal(body, &in); err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	for g := range h.Groups() {
		if region, ok := in.Regions[g.number]; ok && in.Number != h.number && region != g.region.Load() && !g.over() {
			g.fail(errors.Errorf("%s belongs to another group %d, which had a member at %s with another directory. If this "+
				"host has lost its data, start it with an empty directory and without a list of members, and call "+
				"Group.Change on a member", in.From, g.number, h.cfg.Addr))
		}
	}
	return []byte("{}"), nil
}
