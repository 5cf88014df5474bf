package client

import (
	"context"
	"strings"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// leaderConn returns a connection to the last known leader, or finds the leader first.
func (c *Client) leaderConn(ctx context.Context) (*grpc.ClientConn, string, error) {
	c.mu.Lock()
	addr := c.leader
	c.mu.Unlock()
	if addr == "" {
		var err error
		if addr, err = c.findLeader(ctx); err != nil {
			return nil, "", err
		}
	}
	conn, err := c.conn(addr)
	return conn, addr, err
}

// forgetLeader makes the next call look for the leader again, unless another leader was found in the
// meantime.
func (c *Client) forgetLeader(addr string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.leader == addr {
		c.leader = ""
		c.members.Failed(addr)
	}
}

// findLeader asks one member at a time for the leader. Concurrent callers share one search.
func (c *Client) findLeader(ctx context.Context) (string, error) {
	c.finding.Lock()
	defer c.finding.Unlock()
	c.mu.Lock()
	found, members := c.leader, c.members.All()
	c.mu.Unlock()
	if found != "" {
		return found, nil
	}
	var err error
	for _, addr := range members {
		leader, askErr := c.requestLeader(ctx, addr)
		if askErr != nil {
			c.members.Failed(addr)
			// A scheduler's own answer explains more than the silence of another one.
			if code := status.Code(askErr); err == nil || code != codes.Unavailable && code != codes.DeadlineExceeded {
				err = errors.Annotatef(askErr, "ask %s", addr)
			}
			continue
		}
		err = errors.New("no member names a leader")
		if leader != "" {
			c.mu.Lock()
			c.leader = leader
			c.mu.Unlock()
			return leader, nil
		}
	}
	return "", err
}

// requestLeader asks one member for the leader; it returns "" if the member knows none. It also records the
// other members in the answer. The first answer determines the cluster's id; later, an answer from another
// cluster is an error.
func (c *Client) requestLeader(ctx context.Context, addr string) (string, error) {
	conn, err := c.conn(addr)
	if err != nil {
		return "", err
	}
	conn.ResetConnectBackoff() // it may have been down for a long time, and may be back now
	ctx, cancel := context.WithTimeout(ctx, askMemberBy)
	defer cancel()
	res, err := pdpb.NewPDClient(conn).GetMembers(c.identity.seeking(ctx), &pdpb.GetMembersRequest{Header: c.header()})
	if err != nil {
		return "", err
	}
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
		if a := address(url); a != "" {
			return a, nil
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
