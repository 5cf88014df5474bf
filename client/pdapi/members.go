package pdapi

import (
	"cmp"
	"context"
	stderrors "errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// leaderPoll is the interval at which relieve asks for the leader.
const leaderPoll = 100 * time.Millisecond

// Members returns the group.
func (c *Client) Members(ctx context.Context) (res api.Members, err error) {
	err = c.get(ctx, "/members", &res)
	for _, m := range res.Members { // followers list them in no header
		c.addresses.Learn(res.Header.ClusterID, m.ClientURLs, false)
	}
	return res, err
}

// Leader returns the leader of the group.
func (c *Client) Leader(ctx context.Context) (api.Member, error) {
	var res api.Member
	return res, c.get(ctx, "/leader", &res)
}

// Health reports for each member whether it answers.
func (c *Client) Health(ctx context.Context) ([]api.MemberHealth, error) {
	var res []api.MemberHealth
	return res, c.get(ctx, "/health", &res)
}

// Defragment releases the unused space of a member's etcd database.
func (c *Client) Defragment(ctx context.Context, m api.Member) (res api.Defragmented, err error) {
	err = errors.Errorf("%s has no address for clients", m.Name)
	patient := *c // a large file takes minutes
	patient.http.Timeout = 0
	for _, at := range m.ClientURLs {
		err = patient.ask(ctx, http.MethodPost, c.security.URL(at)+api.OwnPrefix+"/defrag", nil, &res)
		if err == nil {
			return res, nil
		}
	}
	return res, err
}

// Resign makes the leader transfer leadership to another member. It returns the scheduler's message.
func (c *Client) Resign(ctx context.Context) (string, error) {
	return c.tell(ctx, http.MethodPost, "/leader/resign", nil)
}

// relieve transfers leadership if this matches the leader, and returns when another member leads, because a
// leader does not remove itself.
func (c *Client) relieve(ctx context.Context, this func(m api.Member) bool) error {
	poll := time.NewTicker(leaderPoll)
	defer poll.Stop()
	for resigned := false; ; {
		leader, err := c.Leader(ctx)
		leads := err == nil && this(leader)
		switch {
		case err == nil && !leads:
			return nil
		case err != nil && !resigned:
			return err
		case leads && !resigned:
			if _, err := c.Resign(ctx); err != nil {
				return err
			}
			resigned = true
		}
		select {
		case <-ctx.Done():
			return errors.New("the scheduler to remove still leads the group: perhaps no other can")
		case <-poll.C:
		}
	}
}

// TransferLeader makes the leader transfer leadership to the member with this name.
func (c *Client) TransferLeader(ctx context.Context, name string) (string, error) {
	return c.tell(ctx, http.MethodPost, "/leader/transfer/"+url.PathEscape(name), nil)
}

// SetPeerURLs registers other URLs at which the schedulers reach the member with this name.
func (c *Client) SetPeerURLs(ctx context.Context, name string, urls []string) (said string, err error) {
	path := api.OwnPrefix + "/members/name/" + url.PathEscape(name) + "/peer-urls"
	return said, c.doAt(ctx, http.MethodPost, path, urls, &said)
}

// RemoveMember removes a member from the group permanently.
func (c *Client) RemoveMember(ctx context.Context, name string) (string, error) {
	return c.removeMember(ctx, "/members/name/"+url.PathEscape(name), func(m api.Member) bool { return m.Name == name })
}

// RemoveMemberID is RemoveMember for a member that has no name yet.
func (c *Client) RemoveMemberID(ctx context.Context, id uint64) (string, error) {
	return c.removeMember(ctx, fmt.Sprintf("/members/id/%d", id), func(m api.Member) bool { return m.ID == id })
}

// removeMember repeats the request while there is no leader, or the members do not agree on one. It also does
// so after a lost answer, which is usual if the removed member has forwarded the request.
func (c *Client) removeMember(ctx context.Context, path string, this func(m api.Member) bool) (string, error) {
	for doubt := error(nil); ; {
		var said string
		err := c.relieve(ctx, this)
		if err == nil {
			said, err = c.requestRemoval(ctx, path)
		}
		refused, answered := stderrors.AsType[*Error](err)
		switch {
		case stderrors.Is(err, ErrUndetermined):
			doubt = err
		case err == nil, doubt != nil && answered && refused.Code == http.StatusNotFound:
			return said, nil
		case !answered || refused.Code != http.StatusServiceUnavailable:
			return "", cmp.Or(doubt, err)
		}
		if !wait.Sleep(ctx, leaderPoll) {
			return "", cmp.Or(doubt, err)
		}
	}
}

// countedWithin is a little more than the time for which a member must have been connected before etcd counts
// it for the majority that a removal leaves.
const countedWithin = 6 * time.Second

// requestRemoval repeats a removal that etcd may refuse only because another member has just started.
func (c *Client) requestRemoval(ctx context.Context, path string) (string, error) {
	for began := time.Now(); ; {
		said, err := c.tell(ctx, http.MethodDelete, path, nil)
		refused, answered := stderrors.AsType[*Error](err)
		early := answered && strings.Contains(refused.Message, "unhealthy cluster") && time.Since(began) < countedWithin
		if !early || !wait.Sleep(ctx, 250*time.Millisecond) {
			return said, err
		}
	}
}
