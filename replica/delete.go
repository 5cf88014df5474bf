package replica

import (
	"context"
	"encoding/json"
	stderrors "errors"
	"sync"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	raftmachine "github.com/shoal-kv/shoal/kv/raftstore/machine"
)

// Deletion of a group. First all members but the leader are removed, as by Change. Then the leader destroys
// its own replica, which makes the deletion final: no host can continue the group any more. The raftstore
// keeps a tombstone, so a member that was cut off learns of its removal when it asks.

// Delete deletes the group on all hosts, with its state, snapshots and log. A majority of the members must
// answer. The others delete their replicas when they are back. After an error, Delete can be repeated on a
// member. Afterwards the number is free for another group.
func (g *Group) Delete(ctx context.Context) error {
	for {
		err := g.deleteHere(ctx)
		if stderrors.Is(err, ErrNoLeader) {
			if to := g.findLeader(ctx); to.Leader != "" {
				err = g.deleteAt(ctx, to)
			}
		}
		if !stderrors.Is(err, ErrNoLeader) {
			return err
		}
		if err := g.pause(ctx); err != nil {
			return deleted(err)
		}
	}
}

// deleteAt asks another host to delete a group that it leads.
func (g *Group) deleteAt(ctx context.Context, to place) error {
	asked, release := g.whileLeads(ctx, to.Leader)
	defer release()
	var done struct{}
	err := g.h.ask(asked, to.Leader, deleteMethod, deleteRequest{to.Region}, &done)
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return ctx.Err()
	case status.Code(err) == codes.Unavailable || asked.Err() != nil:
		return ErrNoLeader
	}
	return errors.Errorf("the leader at %s has not deleted the group: %s", to.Leader, status.Convert(err).Message())
}

// deleted returns nil for the error of a group that was deleted.
func deleted(err error) error {
	if stderrors.Is(err, ErrDeleted) {
		return nil
	}
	return err
}

// deleteHere deletes the group if this host leads it.
func (g *Group) deleteHere(ctx context.Context) error {
	var others []Member
	for {
		v, err := g.leads()
		if err != nil {
			return ErrNoLeader
		}
		if len(v.Region.Peers) == 1 {
			o := destruction{v.Region.Id, v.Region.RegionEpoch.ConfVer + 1, v.PeerID, g.h.number}
			var done struct{}
			if err = g.h.askShort(ctx, g.h.cfg.Addr, destroyMethod, o, &done); err == nil {
				g.h.destroyOthers(ctx, others, o)
				return nil
			}
			if err := g.pause(ctx); err != nil { // such as a member that was added at the same time
				return deleted(err)
			}
			continue
		}
		others = others[:0]
		for _, m := range g.Status().Members {
			if m.Addr != g.h.cfg.Addr {
				others = append(others, Member{m.Addr, Gone})
			}
		}
		if _, err := g.changeHere(ctx, new(uint64), others); err != nil {
			return err
		}
	}
}

func (h *Host) destroyOthers(ctx context.Context, members []Member, o destruction) {
	var asked sync.WaitGroup
	for _, m := range members {
		asked.Go(func() {
			var done struct{}
			if err := h.askShort(ctx, m.Addr, destroyMethod, o, &done); err != nil {
				h.logger.Warn("a host will delete its replica of a deleted group later", zap.String("host", m.Addr), zap.Error(err))
			}
		})
	}
	asked.Wait()
}

type deleteRequest struct {
	Region uint64 `json:"region"`
}

// answerDelete deletes a group for another host.
func (h *Host) answerDelete(ctx context.Context, body []byte) ([]byte, error) {
	var in deleteRequest
	if err := json.Unmarshal(body, &in); err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	err := ErrNoLeader
	if g := h.groupOf(in.Region); g != nil {
		err = g.deleteHere(ctx)
	}
	switch {
	case stderrors.Is(err, ErrNoLeader):
		return nil, status.Error(codes.Unavailable, err.Error())
	case err != nil:
		return nil, status.Error(codes.Aborted, err.Error())
	}
	return []byte("{}"), nil
}

// destruction asks a host to destroy its replica of a deleted group.
type destruction struct {
	Region uint64 `json:"region"`
	// Config is a conf version above that of the group's last membership change. Peer was the last member, on
	// the host with the number Host.
	Config uint64 `json:"config"`
	Peer   uint64 `json:"peer"`
	Host   uint64 `json:"host"`
}

// answerDestroy destroys this host's replica of a deleted group.
func (h *Host) answerDestroy(ctx context.Context, body []byte) ([]byte, error) {
	var in destruction
	if err := json.Unmarshal(body, &in); err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	g := h.groupOf(in.Region)
	if g == nil {
		return []byte("{}"), h.noteDeleted(in.Region)
	}
	for v := g.view(); v != nil && !v.Gone; v = g.view() {
		h.store.Deliver([]*raft_serverpb.RaftMessage{in.message(v)})
		if err := g.pause(ctx); err != nil {
			return nil, err
		}
	}
	if err := h.noteDeleted(in.Region); err != nil {
		return nil, err
	}
	g.end(ErrDeleted) // without the lock, because it calls the user's functions
	h.mu.Lock()
	defer h.mu.Unlock()
	h.dropLocked(g, ErrDeleted)
	return []byte("{}"), nil
}

// message returns the message with which a leader informs a member of its removal.
func (d *destruction) message(v *raftmachine.RegionView) *raft_serverpb.RaftMessage {
	last := &metapb.Peer{Id: d.Peer, StoreId: d.Host}
	return &raft_serverpb.RaftMessage{
		RegionId: d.Region, FromPeer: last, ToPeer: &metapb.Peer{Id: v.PeerID}, IsTombstone: true,
		RegionEpoch: &metapb.RegionEpoch{ConfVer: d.Config, Version: v.Region.GetRegionEpoch().GetVersion()},
		ExtraMsg: &raft_serverpb.ExtraMessage{
			Type: raft_serverpb.ExtraMessageType_MsgCheckStalePeerResponse, CheckPeers: []*metapb.Peer{last},
		},
	}
}

// dropLocked ends a group without a replica. Another one can take its number.
func (h *Host) dropLocked(g *Group, cause error) {
	if h.groups[g.number] == g {
		delete(h.groups, g.number)
	}
	h.regions.Delete(g.region.Load())
	g.end(cause)
	h.running.Go(g.stop) // the store still runs, so Close has not waited yet
}
