package client

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"
)

// leader is a member for as long as the client sends its calls there.
type leader struct {
	addr string
	// ctx ends when the client has found another leader, or is closed.
	ctx    context.Context
	cancel context.CancelFunc
	// slow counts the slow attempts, and stopAsking is not nil while there is one. Client.mu guards both.
	slow       int
	stopAsking context.CancelFunc
}

// leaderConn returns a connection to the last known leader, or finds the leader first.
func (c *Client) leaderConn(ctx context.Context) (conn *grpc.ClientConn, l *leader, err error) {
	if l = c.trustedLeader(); l == nil {
		if l, err = c.findLeader(ctx); err != nil {
			return nil, nil, err
		}
	}
	conn, err = c.conn(l.addr)
	return conn, l, err
}

// trustedLeader returns nil if the client must search for the leader.
func (c *Client) trustedLeader() *leader {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.trusted {
		return nil
	}
	return c.leader
}

// follow sends all later calls to a member, and abandons the attempts at another one. The caller holds c.mu.
func (c *Client) follow(addr string) {
	c.trusted = true
	if old := c.leader; old != nil {
		if old.addr == addr {
			return
		}
		old.cancel()
		c.members.Failed(old.addr)
	}
	c.leader = &leader{addr: addr}
	c.leader.ctx, c.leader.cancel = context.WithCancel(c.ctx)
}

// forgetLeader makes the next call look for the leader again, unless another leader was found in the
// meantime. Running attempts continue, because the failure may concern only one call.
func (c *Client) forgetLeader(l *leader) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.leader == l && c.trusted {
		c.trusted = false
		c.members.Failed(l.addr)
	}
}

// findLeader searches for the leader. Concurrent callers share one search.
func (c *Client) findLeader(ctx context.Context) (*leader, error) {
	c.finding.Lock()
	defer c.finding.Unlock()
	if l := c.trustedLeader(); l != nil {
		return l, nil
	}
	addr, err := c.search(ctx)
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.trusted { // otherwise a member has said meanwhile that it leads, which counts more
		if err != nil {
			return nil, err
		}
		c.follow(addr)
	}
	return c.leader, nil
}

// membersAnswer is the result of asking one member.
type membersAnswer struct {
	addr string
	res  *pdpb.GetMembersResponse
	err  error
}

// search returns the first leader that a member names. It asks the next member when the previous one has
// named none, or is slow. It waits for slow members only if no member has answered: otherwise the next search
// learns the result of an election sooner.
func (c *Client) search(ctx context.Context) (_ string, err error) {
	members := c.members.All()
	answers := make(chan membersAnswer, len(members))
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var open []string // the members that have not answered
	defer func() {
		for _, member := range open {
			c.members.Failed(member)
		}
	}()
	for answered := false; len(open)+len(members) > 0; {
		if len(members) > 0 {
			member, header := members[0], c.header()
			members, open = members[1:], append(open, member)
			asking.Go(func() { answers <- c.askMember(ctx, member, header) })
		}
		select {
		case a := <-answers:
			open = slices.DeleteFunc(open, func(member string) bool { return member == a.addr })
			addr, askErr := c.leaderIn(a)
			if addr != "" {
				return addr, nil
			}
			if askErr == nil {
				answered, err = true, errors.New("no member names a leader")
				continue
			}
			c.members.Failed(a.addr)
			// A scheduler's own answer explains more than the silence of another one.
			if code := status.Code(askErr); err == nil || code != codes.Unavailable && code != codes.DeadlineExceeded {
				err = errors.Annotatef(askErr, "ask %s", a.addr)
			}
		case <-time.After(slowAfter):
			if answered && len(members) == 0 {
				return "", err
			}
		}
	}
	return "", err
}

// askMember asks one member for the members and their leader.
func (c *Client) askMember(ctx context.Context, addr string, header *pdpb.RequestHeader) membersAnswer {
	conn, err := c.conn(addr)
	if err != nil {
		return membersAnswer{addr, nil, err}
	}
	if conn.GetState() == connectivity.TransientFailure {
		conn.ResetConnectBackoff() // it may have been down for a long time, and may be back now
	}
	ctx, cancel := context.WithTimeout(ctx, askMemberBy)
	defer cancel()
	res, err := pdpb.NewPDClient(conn).GetMembers(c.identity.seeking(ctx), &pdpb.GetMembersRequest{Header: header})
	return membersAnswer{addr, res, err}
}

// leaderIn returns the leader that an answer names, or "". It also records the other members in the answer.
// The first answer determines the cluster's id; later, an answer from another cluster is an error.
func (c *Client) leaderIn(a membersAnswer) (string, error) {
	if a.err != nil {
		return "", a.err
	}
	addr, res := a.addr, a.res
	id := res.GetHeader().GetClusterId()
	switch {
	case id == 0:
		return "", errors.New("the member names no cluster id")
	case c.clusterID == 0:
		c.clusterID = id // safe: the caller holds finding, and New has not returned yet
	case c.clusterID != id:
		logged, _ := c.strangers.Swap(addr, id)
		if logged != id {
			c.log.Error("an endpoint belongs to another cluster", zap.String("addr", addr),
				zap.Uint64("its-cluster-id", id), zap.Uint64("cluster-id", c.clusterID))
		}
		return "", errors.Errorf("it belongs to cluster %d, not to %d", id, c.clusterID)
	}
	c.members.Learn(id, clientAddresses(res), false)
	for _, url := range res.GetLeader().GetClientUrls() {
		if named := address(url); named != "" {
			return named, nil
		}
	}
	return "", nil
}

func (c *Client) conn(addr string) (*grpc.ClientConn, error) {
	conn, err := c.conns.Get(addr, func(addr string) (*grpc.ClientConn, error) { return c.dial(c.ctx, addr) })
	return conn, errors.Annotatef(err, "dial %s", addr)
}

// address reduces a URL to host:port.
func address(url string) string {
	if _, rest, ok := strings.Cut(url, "://"); ok {
		url = rest
	}
	return strings.TrimSuffix(strings.TrimSpace(url), "/")
}
