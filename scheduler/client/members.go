package client

import (
	"context"
	stderrors "errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/internal/wait"
)

// Schedulers may be replaced while a store runs for years. Therefore the client asks the leader for the
// members regularly, not only after a failure. When the last configured endpoint is gone, the client knows
// the others. With Remember it still knows them after a restart.

const membersEvery = 10 * time.Second

// Option configures a Client.
type Option func(*Client)

// Remember stores the schedulers' addresses in a file, one per line. The client tries the addresses in it
// after the endpoints that New receives. It writes the file only if the file's directory exists.
func Remember(file string) Option { return func(c *Client) { c.memory.file = file } }

// RefreshEvery sets the interval at which the client asks the leader for the members; the default is 10 s.
func RefreshEvery(d time.Duration) Option { return func(c *Client) { c.refreshEvery = d } }

// Share makes the client use addresses that other clients use too, instead of the endpoints of New.
func Share(a *Addresses) Option { return func(c *Client) { c.members, c.clusterID = a, a.Pinned() } }

// memory is the file of Remember.
type memory struct {
	file string
	// saved is the content of the file; only the goroutine that follows the members uses it.
	saved []string
}

// load reads the stored addresses. Without them the client uses only the configured ones, as at the first
// start.
func (m *memory) load(log *zap.Logger) []string {
	if m.file == "" {
		return nil
	}
	text, err := os.ReadFile(m.file)
	if err != nil && !stderrors.Is(err, os.ErrNotExist) {
		log.Warn("the schedulers' addresses of earlier are not known", zap.Error(err))
	}
	m.saved = strings.Fields(string(text))
	return m.saved
}

func (m *memory) save(members []string, log *zap.Logger) {
	if m.file == "" || slices.Equal(m.saved, members) {
		return
	}
	if _, err := os.Stat(filepath.Dir(m.file)); err != nil {
		return // the store has not created the directory yet
	}
	if err := files.Write(m.file, []byte(strings.Join(members, "\n")+"\n"), 0o600); err != nil {
		log.Warn("the schedulers' addresses are not written down", zap.Error(err))
		return
	}
	m.saved = members
}

// followMembers keeps the list of members up to date until Close.
func (c *Client) followMembers() {
	for wait.Sleep(c.ctx, c.refreshEvery) {
		if err := c.refreshMembers(c.ctx); err != nil && c.ctx.Err() == nil {
			c.log.Info("the schedulers' addresses were not refreshed", zap.Error(err))
		}
	}
}

// refreshMembers replaces the learned members by those in the leader's answer. It keeps the configured
// endpoints.
func (c *Client) refreshMembers(ctx context.Context) error {
	conn, l, err := c.leaderConn(ctx)
	if err != nil {
		return err
	}
	ctx, end := c.beginAttempt(ctx, l)
	defer end()
	res, err := pdpb.NewPDClient(conn).GetMembers(ctx, &pdpb.GetMembersRequest{Header: c.header()})
	if err != nil {
		c.forgetLeader(l)
		return err
	}
	listed := clientAddresses(res)
	if res.GetHeader().GetClusterId() != c.clusterID || !slices.Contains(listed, l.addr) {
		c.forgetLeader(l) // the member was removed, or another one has its address now
		return nil
	}
	c.members.Learn(c.clusterID, listed, true)
	c.memory.save(listed, c.log)
	return nil
}

// clientAddresses returns host:port of the members in an answer.
func clientAddresses(res *pdpb.GetMembersResponse) (list []string) {
	for _, m := range res.GetMembers() {
		list = appendNew(list, m.GetClientUrls())
	}
	slices.Sort(list)
	return list
}
