package replica

import (
	"context"
	"encoding/json"
	stderrors "errors"
	"slices"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	raftmachine "github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/replica/internal/machine"
)

// Role is what a member of a group does.
type Role uint8

const (
	// Voter: the member counts for majorities.
	Voter = Role(machine.Voter)
	// Learner: the member has all commands and answers reads, but has no vote.
	Learner = Role(machine.Learner)
	// Gone: the host is no member.
	Gone = Role(machine.Gone)
)

func (r Role) String() string { return nameOf("Role", uint8(r), "voter", "learner", "gone") }

func roleOf(r *metapb.Region, number uint64) Role { return Role(machine.RoleOf(r, number)) }

// Change gives the named hosts their roles: it adds, promotes, demotes and removes members. The others keep
// theirs. It can be called on any member, returns when the change is complete, and can be repeated after an
// error. So Gone for a former member changes nothing, but for an address that no member ever had it is an
// error.
//
// expect, unless 0, is the Status.Config that the caller knows. If the members have changed since, the error
// is ErrConfigChanged. Then the call has changed nothing, unless a leader failed or its answer was lost
// during the call: in that case the new members may be the call's own work, complete or not.
//
// A new host must wait in Open, without a list of members. It gets a vote when it has the group's data. A
// host that was added again with an empty directory replaces the member that had its address.
func (g *Group) Change(ctx context.Context, expect uint64, members ...Member) (config uint64, err error) {
	if members, err = checkMembers(members); err != nil {
		return 0, err
	}
	for {
		if g.isOut() {
			if slices.Equal(members, []Member{{g.h.cfg.Addr, Gone}}) {
				return g.Status().Config, nil
			}
			return 0, ErrRemoved
		}
		config, err = g.changeHere(ctx, &expect, members)
		if addr := g.leaderElsewhere(); addr != "" && stderrors.Is(err, ErrNoLeader) {
			config, err = g.forwardChange(ctx, addr, &expect, members)
		}
		if !stderrors.Is(err, ErrNoLeader) {
			return config, err
		}
		if paused := g.pause(ctx); paused != nil {
			return 0, paused
		}
	}
}

// checkMembers returns the members of a change, each once.
func checkMembers(members []Member) (distinct []Member, err error) {
	for _, m := range members {
		switch i := slices.IndexFunc(distinct, func(o Member) bool { return o.Addr == m.Addr }); {
		case m.Addr == "":
			return nil, errors.New("a member of the change has no address")
		case m.Role > Gone:
			return nil, errors.Errorf("%s cannot have the role %s", m.Addr, m.Role)
		case i < 0:
			distinct = append(distinct, m)
		case distinct[i] != m:
			return nil, errors.Errorf("%s cannot be both %s and %s", m.Addr, distinct[i].Role, m.Role)
		}
	}
	return distinct, nil
}

// changeHere makes the change if this host leads. It sets expect to 0 as soon as the change has begun: then
// another leader may have to complete it.
func (g *Group) changeHere(ctx context.Context, expect *uint64, members []Member) (config uint64, err error) {
	at := leader{g, ctx, members}
	v, err := at.Leads()
	if err != nil || !v.Ready { // it may not know the last members yet
		return 0, ErrNoLeader
	}
	if config := v.Region.RegionEpoch.ConfVer; *expect != 0 && *expect != config {
		return config, ErrConfigChanged
	}
	wanted, err := g.wanted(ctx, v, members)
	if err != nil {
		return 0, err
	}
	return machine.Change(at, expect, wanted)
}

// leader implements machine.Leader for a call of Change.
type leader struct {
	g       *Group
	ctx     context.Context
	members []Member
}

func (l leader) Leads() (*raftmachine.RegionView, error) {
	v, err := l.g.leads()
	if err != nil {
		return nil, ErrNoLeader
	}
	return v, nil
}

func (l leader) Confirm() error { return l.g.confirm(l.ctx) }

func (l leader) Admin(r *raftmachine.AdminRequest) (answer, err error) { return l.g.admin(l.ctx, r) }

func (l leader) AwaitData(v *raftmachine.RegionView) error {
	return l.g.awaitLearners(l.ctx, v, l.members)
}

func (l leader) Pause() error { return l.g.pause(l.ctx) }

// admin passes a request to the raftstore, and returns its answer. err is set if ctx or the group has ended.
func (g *Group) admin(ctx context.Context, r *raftmachine.AdminRequest) (answer, err error) {
	done := make(chan error, 1)
	r.Done = func(err error) { done <- err }
	g.h.store.Admin(r)
	select {
	case answer = <-done:
		return answer, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-g.ended:
		return nil, g.cause()
	}
}

// checkKnown returns an error unless a member has or had this address.
func (g *Group) checkKnown(v *raftmachine.RegionView, addr string) error {
	known, err := machine.WasMember(g.h.data, v.Region.Id, func(number uint64, first string) bool {
		return first == addr || g.h.address(number) == addr
	})
	if err != nil || known {
		return err
	}
	var all []string
	for _, c := range g.contacts() {
		all = append(all, c.Addr)
	}
	return errors.Errorf("%s cannot be removed, because it never was a member. The members are %s", addr, listed(all))
}

// wanted finds the hosts at the members' addresses. It writes the addresses to the group's data, because the
// other members may not know them.
func (g *Group) wanted(ctx context.Context, v *raftmachine.RegionView, members []Member) (
	all []machine.Wanted, err error,
) {
	for _, m := range members {
		if m.Role != Gone {
			continue
		}
		if err := g.checkKnown(v, m.Addr); err != nil {
			return nil, err
		}
	}
	for _, m := range members {
		var number uint64
		if m.Role != Gone {
			if number, err = g.meet(ctx, m.Addr); err != nil {
				return nil, errors.Errorf("%s does not join: %s", m.Addr, status.Convert(err).Message())
			}
			g.h.askNewcomer(ctx, number, m.Addr)
			all = append(all, machine.Wanted{Number: number, Role: machine.Role(m.Role)})
		}
		for _, p := range v.Region.Peers { // a host with another number has lost its directory
			if p.StoreId != number && g.h.address(p.StoreId) == m.Addr {
				all = append(all, machine.Wanted{Number: p.StoreId, Role: machine.Gone})
			}
		}
		written, err := machine.AddressOf(g.h.data, v.Region.Id, number)
		if err != nil {
			return nil, err
		}
		if number == 0 || written == m.Addr {
			continue
		}
		if err := g.writeAddress(ctx, v, number, m.Addr); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// meetTime is how long a change waits for a host that is starting.
const meetTime = 10 * time.Second

// meet returns the number of the host at addr.
func (g *Group) meet(ctx context.Context, addr string) (number uint64, err error) {
	for end := time.Now().Add(meetTime); ; {
		number, _, err = g.invite(ctx, addr)
		if status.Code(err) != codes.Unavailable || time.Now().After(end) || g.pause(ctx) != nil {
			return number, err
		}
	}
}

func (g *Group) writeAddress(ctx context.Context, v *raftmachine.RegionView, number uint64, addr string) error {
	done := make(chan error, 1)
	g.h.store.Propose(&raftmachine.Proposal{
		RegionID: v.Region.Id, PeerID: v.PeerID, Term: v.Term, Caller: ctx, Done: func(err error) { done <- err },
		Part: machine.AddressPart(v.Region.Id, number, addr, v.Region.RegionEpoch),
	})
	select {
	case err := <-done:
		if err != nil {
			return ErrNoLeader // a repeated write has the same effect
		}
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-g.ended:
		return g.cause()
	}
}

// awaitLearners waits until each learner that is to vote has the group's data.
func (g *Group) awaitLearners(ctx context.Context, v *raftmachine.RegionView, members []Member) error {
	for _, m := range members {
		if m.Role != Voter {
			continue
		}
		for {
			number, ready, err := g.invite(ctx, m.Addr)
			if err == nil && (ready || machine.RoleOf(v.Region, number) != machine.Learner) {
				break
			}
			if status.Code(err) == codes.FailedPrecondition {
				return errors.Errorf("%s does not join: %s", m.Addr, status.Convert(err).Message())
			}
			if err := g.pause(ctx); err != nil {
				return errors.Annotatef(err, "%s has not received the group's data", m.Addr)
			}
		}
	}
	return nil
}

// leads returns the group's view if this host leads it.
func (g *Group) leads() (*raftmachine.RegionView, error) {
	return machine.Leads(g.h.store, g.region.Load())
}

// invitation prepares a host for a replica of a group.
type invitation struct {
	Group  uint64 `json:"group"`
	Region uint64 `json:"region"`
	Addr   string `json:"addr"`
	// Members are the present ones, which the host will hear from.
	Members []contact `json:"members"`
}

type invited struct {
	Number uint64 `json:"number"`
	// Ready is set when the host has the group's data.
	Ready bool `json:"ready"`
}

func (g *Group) invite(ctx context.Context, addr string) (number uint64, ready bool, err error) {
	request := invitation{Group: g.number, Region: g.region.Load(), Addr: addr, Members: g.contacts()}
	var answer invited
	err = g.h.ask(ctx, addr, inviteMethod, request, &answer)
	return answer.Number, answer.Ready, err
}

// answerInvite answers an invitation.
func (h *Host) answerInvite(_ context.Context, body []byte) ([]byte, error) {
	var in invitation
	if err := json.Unmarshal(body, &in); err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	if in.Addr != h.cfg.Addr {
		return nil, status.Errorf(codes.FailedPrecondition, "this host's address is %s", h.cfg.Addr)
	}
	g := h.Group(in.Group)
	h.mu.Lock()
	creating := h.pending[in.Group]
	h.mu.Unlock()
	switch {
	case !h.accepts(in.Group):
		return nil, status.Errorf(codes.FailedPrecondition, "it has only group %d", h.only)
	case g.hasReplica() && g.region.Load() != in.Region:
		return nil, status.Errorf(codes.FailedPrecondition, "it belongs to another group %d", in.Group)
	case creating != nil:
		return nil, status.Errorf(codes.FailedPrecondition, "it waits to create a group of %s", listed(creating.members))
	}
	if err := h.book.learn(in.Members); err != nil {
		return nil, err
	}
	g.dismissed.Store(false)
	return json.Marshal(invited{Number: h.number, Ready: machine.HasData(g.view())})
}

type changeRequest struct {
	Region  uint64   `json:"region"`
	Expect  uint64   `json:"expect"`
	Members []Member `json:"members"`
}

type changeAnswer struct {
	Config uint64 `json:"config"`
	// Elsewhere is set if the host does not lead, Changed if it has found other members than the expected ones.
	// Begun is set if a part of the change is made.
	Begun     bool   `json:"begun"`
	Elsewhere bool   `json:"elsewhere"`
	Changed   bool   `json:"changed"`
	Error     string `json:"error"`
}

func (g *Group) forwardChange(ctx context.Context, addr string, expect *uint64, members []Member) (
	uint64, error,
) {
	var answer changeAnswer
	asked, release := g.whileLeads(ctx, addr)
	defer release()
	err := g.h.ask(asked, addr, changeMethod, changeRequest{g.region.Load(), *expect, members}, &answer)
	if answer.Begun {
		*expect = 0
	}
	switch {
	case err != nil && ctx.Err() == nil:
		return 0, ErrNoLeader // a change can be repeated
	case err != nil:
		return 0, err
	case answer.Elsewhere:
		return 0, ErrNoLeader
	case answer.Changed:
		return answer.Config, ErrConfigChanged
	case answer.Error != "":
		return 0, errors.New(answer.Error)
	}
	return answer.Config, nil
}

// answerChange makes another host's change if this host leads.
func (h *Host) answerChange(ctx context.Context, body []byte) ([]byte, error) {
	var in changeRequest
	if err := json.Unmarshal(body, &in); err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	g := h.groupOf(in.Region)
	if g == nil {
		return json.Marshal(changeAnswer{Elsewhere: true})
	}
	expect := in.Expect
	config, err := g.changeHere(ctx, &expect, in.Members)
	answer := changeAnswer{
		Config: config, Begun: expect != in.Expect,
		Elsewhere: stderrors.Is(err, ErrNoLeader) || err != nil && g.over(),
		Changed:   stderrors.Is(err, ErrConfigChanged),
	}
	if err != nil {
		answer.Error = err.Error()
	}
	return json.Marshal(answer)
}
