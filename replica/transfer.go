package replica

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	raftmachine "github.com/shoal-kv/shoal/kv/raftstore/machine"
)

// returnTime is how long Transfer waits for a voter that is down. It may have just started again.
const returnTime = 3 * time.Second

// Transfer hands the leadership to the voter at addr, and returns when it leads. While that voter does not
// answer, the leader stays and accepts commands. If it is among Status.Down, Transfer fails after 3 seconds.
func (g *Group) Transfer(ctx context.Context, addr string) error {
	for up := time.Now(); ; {
		s := g.Status()
		switch {
		case g.isOut():
			return ErrRemoved
		case s.Leader.Addr == addr:
			return nil
		case len(s.Members) > 0 && !slices.Contains(s.Members, Member{Addr: addr}):
			return errors.Errorf("%s is no voter of the group", addr)
		}
		var answer transferAnswer
		if elsewhere := g.leaderElsewhere(); elsewhere != "" {
			request := transferRequest{g.region.Load(), addr}
			_ = g.h.askShort(ctx, elsewhere, transferMethod, request, &answer) // it is repeated until it succeeds
		} else {
			answer = g.transferHere(ctx, addr)
		}
		if !answer.Down {
			up = time.Now()
		} else if time.Since(up) > returnTime {
			return errors.Errorf("%s cannot lead, because it does not answer the leader", addr)
		}
		if err := g.pause(ctx); err != nil {
			if answer.Refusal != "" && ctx.Err() != nil {
				return fmt.Errorf("%s cannot lead: %s (%w)", addr, answer.Refusal, ctx.Err())
			}
			return err
		}
	}
}

type transferRequest struct {
	Region uint64 `json:"region"`
	To     string `json:"to"`
}

type transferAnswer struct {
	// Refusal is the reason why the leader has not begun the transfer. Down is set if the voter is down.
	Refusal string `json:"refusal,omitempty"`
	Down    bool   `json:"down,omitempty"`
}

func (g *Group) transferHere(ctx context.Context, addr string) (answer transferAnswer) {
	v, err := g.leads()
	if err != nil {
		return answer
	}
	for _, p := range v.Region.Peers {
		if g.h.address(p.StoreId) != addr {
			continue
		}
		refusal := g.handOver(ctx, p)
		if refusal == nil {
			return transferAnswer{}
		}
		answer = transferAnswer{refusal.Error(), g.isDown(v, p.StoreId)}
	}
	return answer
}

// handOver asks a member to lead. Even without an error it may fail to.
func (g *Group) handOver(ctx context.Context, to *metapb.Peer) error {
	request := &raftmachine.AdminRequest{RegionID: g.region.Load(), Op: raftmachine.TransferLeader{To: to}}
	refusal, err := g.admin(ctx, request)
	if err != nil {
		return err
	}
	return refusal
}

// answerTransfer hands over the leadership for another host.
func (h *Host) answerTransfer(ctx context.Context, body []byte) ([]byte, error) {
	var in transferRequest
	if err := json.Unmarshal(body, &in); err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	var answer transferAnswer
	if g := h.groupOf(in.Region); g != nil {
		answer = g.transferHere(ctx, in.To)
	}
	return json.Marshal(answer)
}
