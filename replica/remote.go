package replica

import (
	"context"
	"encoding/json"
	"time"

	"github.com/pingcap/errors"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/internal/wait"
)

// A host without a replica of a group passes commands to the hosts that have one.

// place is where a group was found.
type place struct {
	Region uint64 `json:"region"`
	// Leader is the address of the leader, or "" if the host does not know it.
	Leader string `json:"leader"`
	// Stalled is set if the host's replica has stopped, or its state machine shows no progress.
	Stalled bool `json:"stalled,omitempty"`
	// Applied is RaftLog.Applied. Releases up to 0.6.0 do not send it.
	Applied *uint64 `json:"applied,omitempty"`
	// Former is set if the host once had the region of the request.
	Former *former `json:"former,omitempty"`
}

type locateRequest struct {
	Group uint64 `json:"group"`
	// Region, unless 0, asks for place.Former.
	Region uint64 `json:"region,omitempty"`
}

// findLeader returns the place of the leader if it is another host.
func (g *Group) findLeader(ctx context.Context) place {
	if g.hasReplica() {
		return place{Region: g.region.Load(), Leader: g.leaderElsewhere()}
	}
	for _, c := range g.h.book.all() {
		if answer, err := g.locateAt(ctx, c.Addr); err == nil && answer.Leader != "" || ctx.Err() != nil {
			return answer
		}
	}
	return place{}
}

// locateAt asks a host what it knows of the group.
func (g *Group) locateAt(ctx context.Context, addr string) (answer place, err error) {
	err = g.h.askShort(ctx, addr, locateMethod, locateRequest{Group: g.number}, &answer)
	return answer, err
}

// answerLocate returns what this host knows of a group.
func (h *Host) answerLocate(_ context.Context, body []byte) ([]byte, error) {
	var in locateRequest
	if err := json.Unmarshal(body, &in); err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	h.mu.Lock()
	g := h.groups[in.Group]
	h.mu.Unlock()
	var answer place
	if g != nil && g.hasReplica() {
		s := g.Status()
		answer = place{Region: g.region.Load(), Leader: s.Leader.Addr, Stalled: g.stalled(), Applied: &s.Log.Applied}
	}
	if in.Region != 0 {
		var err error
		if answer.Former, err = h.formerOf(in.Region); err != nil {
			return nil, err
		}
	}
	return json.Marshal(answer)
}

var errLeaderGone = errors.New("it does not answer, and another host leads")

// whileLeads returns a context for a request to the leader at addr. It ends with errLeaderGone when another
// host leads and the one at addr does not answer: the connection to a frozen host breaks only much later. A
// former leader that answers is waited for, because it learns the outcome. The caller must call release.
func (g *Group) whileLeads(ctx context.Context, addr string) (_ context.Context, release func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	watched := make(chan struct{})
	timer := time.AfterFunc(g.h.cfg.electionTimeout(), func() {
		defer close(watched)
		for wait.Sleep(ctx, watchPause) {
			now := g.Status().Leader.Addr
			if !g.hasReplica() {
				now = g.findLeader(ctx).Leader
			}
			if now == "" || now == addr {
				continue
			}
			if _, err := g.locateAt(ctx, addr); status.Code(err) == codes.DeadlineExceeded {
				cancel(errLeaderGone) // other errors, such as from a host that closes, end the request by themselves
			}
		}
	})
	return ctx, func() {
		cancel(nil)
		if !timer.Stop() {
			<-watched
		}
	}
}

type joinRequest struct {
	Group uint64 `json:"group"`
	Addr  string `json:"addr"`
}

// Join asks the member at addr to add this host to the group as a voter, and returns when this is done. It
// does nothing if this host is a member, in any role. After an error this host may be a learner, which Change
// promotes.
func (g *Group) Join(ctx context.Context, addr string) error {
	if g.hasReplica() {
		return nil
	}
	for !g.hasReplica() {
		var done struct{}
		err := g.h.ask(ctx, addr, joinMethod, joinRequest{g.number, g.h.cfg.Addr}, &done)
		if err == nil {
			return g.awaitReplica(ctx)
		}
		if c := status.Code(err); c != codes.Unavailable {
			return err
		}
		if err := g.pause(ctx); err != nil {
			return err
		}
	}
	// The member has stopped answering after it added this host, and perhaps before it promoted it.
	_, err := g.Change(ctx, 0, Member{Addr: g.h.cfg.Addr})
	return err
}

// answerJoin adds another host to a group.
func (h *Host) answerJoin(ctx context.Context, body []byte) ([]byte, error) {
	var in joinRequest
	if err := json.Unmarshal(body, &in); err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	g := h.Group(in.Group)
	if !g.hasReplica() {
		return nil, status.Errorf(codes.FailedPrecondition, "%s is no member of group %d", h.cfg.Addr, in.Group)
	}
	if _, err := g.Change(ctx, 0, Member{Addr: in.Addr}); err != nil {
		return nil, status.Error(codes.Aborted, err.Error())
	}
	return []byte("{}"), nil
}
