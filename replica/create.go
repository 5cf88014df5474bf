package replica

import (
	"cmp"
	"context"
	"encoding/json"
	stderrors "errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"
	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/replica/internal/machine"
)

// Creation of a group. All of its hosts may call Create at the same time, and one call is enough.
//
//   - Each call asks one of the members, the founder, until the group exists. The founder depends on the
//     number of the group, so that the first leaders of many groups are distributed.
//   - The founder greets all other members. A greeting has the numbers of all hosts that the founder knows.
//     A host refuses it if it has the group already, or creates it with other members.
//   - When all have confirmed the same numbers, the founder asks them to write the group's first state. Then
//     it writes it itself, and leads. A member that has not answered receives a snapshot later.
//
// If two founders create a group with the same number at the same time, because of different lists, there may
// be two groups. Their regions have different IDs, so they never mix, and a host that is in both lists keeps
// the first one.
//
// A directory that was wiped has another number. So it is no member, and cannot take part in the group after
// it has forgotten its votes. former.go keeps a former member from founding the group a second time.

// creation is a group that a call of Create on this host waits for.
type creation struct {
	members []string
	calls   int
	// greetLock lets only one call at a time greet the other members. It contains a value while it is free.
	greetLock chan struct{}
}

type createRequest struct {
	Group   uint64   `json:"group"`
	Members []string `json:"members"`
	// From is the host that asks.
	From contact `json:"from"`
	// Known are the hosts that the founder knows. Only greetings have them.
	Known []contact `json:"known,omitempty"`
}

type createAnswer struct {
	// Number is that of the host that answers a greeting.
	Number uint64 `json:"number,omitempty"`
	// Members are set when the group exists.
	Members []contact `json:"members,omitempty"`
}

const (
	greetPause   = 100 * time.Millisecond
	greetTimeout = 2 * time.Second
	// greetLog is the time after which the host logs why a new group waits.
	greetLog = 5 * time.Second
)

// Create creates a group with these members, which are addresses of hosts. It can be called on any host, also
// on several at the same time with the same list. It waits until all members have answered, and this host has
// its replica if it is a member. If the group exists already, Create only waits for the replica.
//
// Only Found creates a group with a single member, unless that host has Config.InMemory.
func (h *Host) Create(ctx context.Context, group uint64, members []string) (*Group, error) {
	list := memberList(members)
	if len(list) == 0 {
		return nil, errors.New("a group needs members")
	}
	if err := h.checkNotAlone(group, list); err != nil {
		return nil, notCreated(group, err)
	}
	return h.create(ctx, group, list)
}

// Found creates a group whose only member is this host. Group.Change adds further members later.
//
// Call it once, at an administrator's request, and never at each start: a host that has lost its directory
// would create a second group, which acknowledges commands that the first group never gets. To reveal such a
// program at its first restart, Found fails if the host has the group.
func (h *Host) Found(ctx context.Context, group uint64) (*Group, error) {
	if h.Group(group).hasReplica() {
		return nil, errors.Errorf("group %d exists on this host. Call Found only once; later starts use Open or Host.Group",
			group)
	}
	return h.create(ctx, group, []string{h.cfg.Addr})
}

// checkNotAlone returns an error if this host would found a group alone. With several members, the others
// notice that a founder has lost its directory.
func (h *Host) checkNotAlone(group uint64, members []string) error {
	if len(members) > 1 || members[0] != h.cfg.Addr || h.cfg.InMemory || h.Group(group).hasReplica() {
		return nil
	}
	return status.Errorf(codes.FailedPrecondition, "%s does not have the group, and is its only listed member. If the "+
		"group is new, call Found once on that host. If the host has lost its directory or was removed, start it without "+
		"a list of members, and call Group.Change on a member", h.cfg.Addr)
}

// create is Create for a sorted list.
func (h *Host) create(ctx context.Context, group uint64, list []string) (*Group, error) {
	h.mu.Lock()
	h.hints = list
	h.mu.Unlock()
	g := h.Group(group)
	if g.hasReplica() {
		return g, nil
	}
	if !h.hold() {
		return nil, cmp.Or(g.Err(), ErrClosed)
	}
	defer h.running.Done()
	c, err := h.expect(group, list, h.self())
	if err != nil {
		return nil, notCreated(group, err)
	}
	defer h.expected(group, c)
	next := time.Now().Add(greetLog)
	for ; !g.hasReplica(); g = h.Group(group) { // a deleted group with this number may still end
		made, err := h.askFounder(ctx, group, c)
		switch {
		case status.Code(err) == codes.FailedPrecondition:
			return nil, notCreated(group, err)
		case err == nil && !slices.Contains(list, h.cfg.Addr):
			return g, h.book.learn(made)
		case err != nil && time.Now().After(next):
			next = time.Now().Add(greetLog)
			h.logger.Warn("a new group waits until all members answer", zap.Uint64("group", group), zap.Error(err))
		}
		if err := g.awaitChange(ctx, greetPause); err != nil && !stderrors.Is(err, ErrDeleted) {
			return nil, err
		}
	}
	return g, nil
}

func notCreated(group uint64, err error) error {
	return errors.Errorf("group %d cannot be created: %s", group, status.Convert(err).Message())
}

// awaitChange waits for a change of the group's state on this host, but not longer than d.
func (g *Group) awaitChange(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	changed := g.changes.next()
	if g.hasReplica() {
		return nil
	}
	select {
	case <-changed:
		return nil
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-g.ended:
		return g.cause()
	}
}

// expect notes that a call waits for the group with these members. It fails if another call waits for other
// ones.
func (h *Host) expect(group uint64, members []string, from contact) (*creation, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := h.pending[group]
	if c == nil {
		c = &creation{members: members, greetLock: make(chan struct{}, 1)}
		c.greetLock <- struct{}{}
		h.pending[group] = c
	}
	if !slices.Equal(c.members, members) {
		return nil, status.Errorf(codes.FailedPrecondition, "its members are %s, but those of %s are %s", listed(c.members),
			from.Addr, listed(members))
	}
	c.calls++
	return c, nil
}

func (h *Host) expected(group uint64, c *creation) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if c.calls--; c.calls == 0 {
		delete(h.pending, group)
	}
}

// founderOf returns the founder's address. members are sorted.
func founderOf(group uint64, members []string) string { return members[group%uint64(len(members))] }

// askFounder asks the founder for the group, and returns its members when it exists.
func (h *Host) askFounder(ctx context.Context, group uint64, c *creation) ([]contact, error) {
	founder := founderOf(group, c.members)
	if founder == h.cfg.Addr {
		return h.found(ctx, group, c)
	}
	var answer createAnswer
	request := createRequest{Group: group, Members: c.members, From: h.self()}
	err := h.askShort(ctx, founder, createMethod, request, &answer)
	return answer.Members, err
}

// askShort is ask with a short time for the answer.
func (h *Host) askShort(ctx context.Context, addr, method string, request, answer any) error {
	ctx, cancel := context.WithTimeout(ctx, greetTimeout)
	defer cancel()
	return h.ask(ctx, addr, method, request, answer)
}

// answerCreate answers another host's createRequest, if this host is the founder.
func (h *Host) answerCreate(ctx context.Context, body []byte) ([]byte, error) {
	var in createRequest
	if err := json.Unmarshal(body, &in); err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	if len(in.Members) == 0 || founderOf(in.Group, in.Members) != h.cfg.Addr || !h.accepts(in.Group) {
		return nil, status.Errorf(codes.FailedPrecondition, "the host at %s does not create group %d", h.cfg.Addr, in.Group)
	}
	if err := h.checkNotAlone(in.Group, in.Members); err != nil {
		return nil, err
	}
	c, err := h.expect(in.Group, in.Members, in.From)
	if err != nil {
		return nil, err
	}
	defer h.expected(in.Group, c)
	members, err := h.found(ctx, in.Group, c)
	if err != nil {
		return nil, err
	}
	if slices.Contains(in.Members, in.From.Addr) && !hasHost(members, in.From.Number) {
		return nil, notMember(in.From.Addr)
	}
	return json.Marshal(createAnswer{Members: members})
}

// notMember is the answer to a host that creates a group which exists without it.
func notMember(addr string) error {
	return status.Errorf(codes.FailedPrecondition, "the group exists, and %s is no member with this data directory. "+
		"To add or replace this host, start it without a list of members, and call Group.Change on a member", addr)
}

func (h *Host) self() contact { return contact{h.number, h.cfg.Addr, h.moves} }

// accepts reports whether this host can have a replica of the group.
func (h *Host) accepts(group uint64) bool { return h.only == 0 || h.only == group }

// found creates the group if all members agree, and returns them. If the group exists, it returns its present
// members.
func (h *Host) found(ctx context.Context, group uint64, c *creation) ([]contact, error) {
	select {
	case <-c.greetLock:
		defer func() { c.greetLock <- struct{}{} }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	g := h.Group(group)
	if g.hasReplica() {
		return g.presentMembers()
	}
	if err := h.checkNotRemoved(ctx, group); err != nil {
		return nil, err
	}
	var known []contact
	for {
		met, exists, err := h.greetAll(ctx, group, c.members, known)
		if err != nil || exists {
			return met, err
		}
		if slices.Equal(met, known) {
			break
		}
		known = met // they may need each other's addresses before they have the group's data
	}
	first := beginRequest{Group: group, Region: newNumber(), Members: known}
	var asked sync.WaitGroup
	for _, m := range known {
		if m.Number != h.number {
			asked.Go(func() {
				var done struct{}
				if err := h.askShort(ctx, m.Addr, beginMethod, first, &done); err != nil {
					h.logger.Warn("a member of a new group will receive a snapshot", zap.String("host", m.Addr), zap.Error(err))
				}
			})
		}
	}
	asked.Wait()
	if err := h.begin(&first, true); err != nil {
		return nil, err
	}
	// Wait for the replica even if the caller gives up. Otherwise the next call would find no replica, and
	// would create a second group.
	return known, g.awaitReplica(context.WithoutCancel(ctx))
}

// beginRequest has the first state of a group.
type beginRequest struct {
	Group   uint64    `json:"group"`
	Region  uint64    `json:"region"`
	Members []contact `json:"members"`
}

// begin writes the first state of a group.
func (h *Host) begin(r *beginRequest, lead bool) error {
	var peers []*metapb.Peer
	batch := h.data.NewBatch()
	defer func() { _ = batch.Close() }()
	for i, m := range r.Members {
		peers = append(peers, &metapb.Peer{Id: uint64(i + 1), StoreId: m.Number})
		machine.WriteAddress(batch, r.Region, m.Number, m.Addr)
	}
	machine.MarkUnverified(batch, r.Region)
	if err := batch.Commit(false); err != nil { // the region's first state is written after it, with a sync
		return err
	}
	h.store.Create(machine.FirstRegion(r.Region, r.Group, peers), lead)
	return nil
}

// answerBegin writes the first state of a group that another host founds.
func (h *Host) answerBegin(_ context.Context, body []byte) ([]byte, error) {
	var in beginRequest
	if err := json.Unmarshal(body, &in); err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	if !h.accepts(in.Group) || !hasHost(in.Members, h.number) || h.Group(in.Group).hasReplica() {
		return nil, status.Errorf(codes.FailedPrecondition, "the host at %s cannot begin group %d", h.cfg.Addr, in.Group)
	}
	return []byte("{}"), h.begin(&in, false)
}

// greetAll returns the numbers of all members. exists is set if the group exists: then this host has founded
// it before, and stopped before it had its own replica.
func (h *Host) greetAll(ctx context.Context, group uint64, members []string, known []contact) (
	met []contact, exists bool, err error,
) {
	request := createRequest{Group: group, Members: members, From: h.self(), Known: known}
	for _, addr := range members {
		if addr == h.cfg.Addr {
			met = append(met, h.self())
			continue
		}
		var answer createAnswer
		err := h.askShort(ctx, addr, greetMethod, request, &answer)
		if status.Code(err) == codes.FailedPrecondition {
			return nil, false, status.Errorf(codes.FailedPrecondition, "%s refuses %s: %s", addr, h.cfg.Addr, status.Convert(err).Message())
		}
		if err != nil {
			return nil, false, status.Errorf(codes.Unavailable, "%s does not answer: %s", addr, status.Convert(err).Message())
		}
		if answer.Members != nil {
			return answer.Members, true, h.book.learn(answer.Members)
		}
		met = append(met, contact{Number: answer.Number, Addr: addr})
	}
	return met, false, h.book.learn(met)
}

// answerGreet answers the founder of a new group.
func (h *Host) answerGreet(_ context.Context, body []byte) ([]byte, error) {
	var in createRequest
	if err := json.Unmarshal(body, &in); err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	if !slices.Contains(in.Members, h.cfg.Addr) || !h.accepts(in.Group) {
		return nil, status.Errorf(codes.FailedPrecondition, "the host at %s does not join group %d", h.cfg.Addr, in.Group)
	}
	if g := h.Group(in.Group); g.hasReplica() {
		members, err := g.presentMembers()
		if err == nil && !hasHost(members, in.From.Number) {
			err = notMember(in.From.Addr)
		}
		if err != nil {
			return nil, err
		}
		return json.Marshal(createAnswer{Members: members})
	}
	c, err := h.expect(in.Group, in.Members, in.From)
	if err != nil {
		return nil, err
	}
	defer h.expected(in.Group, c)
	if err := h.book.learn(in.Known); err != nil {
		return nil, err
	}
	return json.Marshal(createAnswer{Number: h.number})
}

// presentMembers returns the members of a group with a replica on this host.
func (g *Group) presentMembers() ([]contact, error) {
	members := g.contacts()
	if members == nil {
		return nil, status.Errorf(codes.Unavailable, "%s is starting", g.h.cfg.Addr)
	}
	return members, nil
}

// contacts returns the numbers and addresses of the members.
func (g *Group) contacts() (all []contact) {
	if v := g.view(); v != nil {
		for _, p := range v.Region.GetPeers() {
			all = append(all, g.h.contact(p.StoreId))
		}
	}
	return all
}

// memberList returns the addresses in order, each once.
func memberList(addrs []string) []string {
	sorted := slices.Clone(addrs)
	slices.Sort(sorted)
	return slices.Compact(sorted)
}

func listed(addrs []string) string { return strings.Join(addrs, ", ") }
