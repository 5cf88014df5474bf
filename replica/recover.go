package replica

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/pingcap/errors"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	raftmachine "github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/proto/recovery"
	"github.com/shoal-kv/shoal/replica/internal/machine"
)

// Recovery is a group that has lost a majority of its voters.
type Recovery struct {
	Group uint64
	// Survivor is the address of the host whose replica has the newest log. It becomes the only member.
	Survivor string
	// MayLose describes which commands may be lost.
	MayLose string
}

// Recover is for hosts whose data directories are lost for good, so that some groups have no majority any
// more. In each of these groups, the survivor with the newest log becomes the only member. Then add members
// with Group.Change, also the other survivors, which become new members. Commands that only the lost hosts
// had are lost.
//
// lost are the addresses of the lost hosts. None of them may run, and all others must answer: otherwise
// Recover changes nothing and returns an error. With dryRun it only returns what it would do. It can be
// repeated.
func (h *Host) Recover(ctx context.Context, lost []string, dryRun bool) ([]Recovery, error) {
	replicas, numbers, err := h.survey(ctx, lost)
	if err != nil {
		return nil, err
	}
	var all []Recovery
	for _, p := range recovery.Make(nil, replicas, nil).Regions {
		number, _ := machine.NumberOf(p.Base.Region)
		r := Recovery{Group: number, Survivor: numbers[p.Store], MayLose: p.MayLose}
		if !dryRun {
			var done struct{}
			if err := h.ask(ctx, r.Survivor, recoverMethod, p.Order, &done); err != nil {
				return all, errors.Errorf("group %d was not recovered on %s: %s", number, r.Survivor, status.Convert(err).Message())
			}
		}
		all = append(all, r)
	}
	return all, nil
}

// survey returns the replicas of all hosts that are not lost, and the addresses of these hosts by their
// numbers.
func (h *Host) survey(ctx context.Context, lost []string) (
	all []recovery.Replica, numbers map[uint64]string, err error,
) {
	numbers = make(map[uint64]string)
	found := []string{h.cfg.Addr}
	for i := 0; i < len(found); i++ { // found grows
		addr := found[i]
		var answer surveyAnswer
		err := h.askShort(ctx, addr, surveyMethod, struct{}{}, &answer)
		isLost := slices.Contains(lost, addr)
		switch {
		case isLost && err == nil:
			return nil, nil, errors.Errorf("%s answers, so it is not lost. Stop it before the recovery, and do not start it again "+
				"with the same data", addr)
		case isLost:
			continue
		case err != nil:
			return nil, nil, errors.Errorf("%s does not answer. Start it, or count it as lost too: %s", addr,
				status.Convert(err).Message())
		}
		numbers[answer.Number] = addr
		all = append(all, answer.Replicas...)
		for _, m := range answer.Members {
			if !slices.Contains(found, m) {
				found = append(found, m)
			}
		}
	}
	for _, addr := range lost {
		if !slices.Contains(found, addr) {
			return nil, nil, errors.Errorf("%s is no member of any group", addr)
		}
	}
	return all, numbers, nil
}

type surveyAnswer struct {
	Number   uint64             `json:"number"`
	Replicas []recovery.Replica `json:"replicas"`
	// Members are the addresses of all members that the replicas know.
	Members []string `json:"members"`
}

// answerSurvey reports this host's replicas.
func (h *Host) answerSurvey(context.Context, []byte) ([]byte, error) {
	answer := surveyAnswer{Number: h.number}
	h.store.Views(func(_ uint64, v *raftmachine.RegionView) bool {
		if !v.Initialized {
			return true
		}
		answer.Replicas = append(answer.Replicas, recovery.Replica{
			Store: h.number, Peer: v.PeerID, Region: v.Region, LastTerm: v.Log.LastTerm, LastIndex: v.Log.Last,
			Committed: v.Log.Committed, Applied: v.Log.Applied, Leads: v.IsLeader,
		})
		for _, p := range v.Region.Peers {
			if addr := h.address(p.StoreId); !slices.Contains(answer.Members, addr) {
				answer.Members = append(answer.Members, addr)
			}
		}
		return true
	})
	return json.Marshal(answer)
}

// answerRecover makes this host's replica the only member of its group.
func (h *Host) answerRecover(ctx context.Context, body []byte) ([]byte, error) {
	var o recovery.Order
	if err := json.Unmarshal(body, &o); err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	if o.Store != h.number {
		return nil, status.Error(codes.FailedPrecondition, "the request is for another host")
	}
	g := h.groupOf(o.Region)
	if g == nil {
		return nil, status.Error(codes.FailedPrecondition, "the host no longer has the group")
	}
	for {
		done := make(chan error, 1)
		h.store.Recover(&apply.RecoverRequest{
			RegionID: o.Region, PeerID: o.Peer, Seen: o.Seen, Next: o.Next, Done: func(err error) { done <- err },
		})
		select {
		case err := <-done:
			if err == nil {
				return []byte("{}"), g.awaitConfig(ctx, o.Next)
			}
			if paused := g.pause(ctx); paused != nil { // such as a leader that was heard recently
				return nil, err
			}
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// awaitConfig waits until Status shows the members that the group has since the change with this number.
func (g *Group) awaitConfig(ctx context.Context, config uint64) error {
	for g.Status().Config < config {
		if err := g.pause(ctx); err != nil {
			return err
		}
	}
	return nil
}
