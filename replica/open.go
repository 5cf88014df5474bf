package replica

import (
	"context"
	"slices"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/kv/raftstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
)

// theGroup is the number of the group that Open opens.
const theGroup = 1

// Open starts a host with one group, which has the number 1, and its data in dir. It listens at addr, where
// the other hosts must reach it.
//
// members are the addresses of all hosts, including this one, in any order. Their first start creates the
// group: Open returns when all of them have answered. Without members, a new host waits until a group adds it
// with Group.Change. Later starts use what is in dir. Then members only help to find hosts whose addresses
// have changed. A group that begins with a single member needs Found for its first start.
//
// m must be in its first state: Open restores the last one. Hosts accept all connections without a password,
// so their addresses must not be reachable for others.
func Open(dir, addr string, members []string, m StateMachine) (*Group, error) {
	c := Config{Dir: dir, Addr: addr, New: func(uint64) StateMachine { return m }}
	return open(c, members, raftstore.Boottime, (*Host).Create)
}

// Found is Open for the first start of a group whose only member is this host. It fails if dir has the group,
// so later starts use Open. Host.Found explains why the two calls differ.
func Found(dir, addr string, m StateMachine) (*Group, error) {
	c := Config{Dir: dir, Addr: addr, New: func(uint64) StateMachine { return m }}
	found := func(h *Host, ctx context.Context, group uint64, _ []string) (*Group, error) {
		return h.Found(ctx, group)
	}
	return open(c, []string{addr}, raftstore.Boottime, found)
}

// creator has the signature of Host.Create.
type creator func(h *Host, ctx context.Context, group uint64, members []string) (*Group, error)

func open(c Config, members []string, clock func() machine.Instant, create creator) (*Group, error) {
	if len(members) > 0 && !slices.Contains(members, c.Addr) {
		return nil, errors.Errorf("the members of a new group must include this host: %s is not in [%s]", c.Addr,
			listed(memberList(members)))
	}
	h, err := start(c, theGroup, clock)
	if err != nil {
		return nil, err
	}
	g := h.Group(theGroup)
	if len(members) > 0 {
		g, err = create(h, context.Background(), theGroup, members)
	} else {
		err = g.awaitReplica(context.Background())
	}
	if err != nil {
		_ = h.Close()
		return nil, err
	}
	return g, nil
}
