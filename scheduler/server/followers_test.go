//go:build e2e

package server_test

import (
	"context"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/meta_storagepb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/stretchr/testify/require"
	pd "github.com/tikv/pd/client"
	"github.com/tikv/pd/client/opt"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/scheduler/server"

	"github.com/shoal-kv/shoal/log"

	"github.com/shoal-kv/shoal/scheduler/schedulertest"
)

// A follower returns which member leads, rejects other requests, and forwards those that name the leader.
func TestFollowers(t *testing.T) {
	t.Parallel()
	g := newTrio(t)
	leader, followers := g.roles()
	f := followers[0]
	pdc := g.connect(f)

	_, err := pdc.AllocID(g.ctx, &pdpb.AllocIDRequest{Header: g.header()})
	requireCode(t, codes.Unavailable, "not leader", err)
	tso := func(ctx context.Context) (*pdpb.TsoResponse, error) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		stream, err := pdc.Tso(ctx)
		require.NoError(t, err)
		// A follower may refuse the stream before it is written to. Then Send fails, and Recv has the reason.
		_ = stream.Send(&pdpb.TsoRequest{Header: g.header(), Count: 1})
		return stream.Recv()
	}
	_, err = tso(g.ctx)
	requireCode(t, codes.Unavailable, "not leader", err)
	beats, err := pdc.RegionHeartbeat(g.ctx)
	require.NoError(t, err)
	_, err = beats.Recv()
	requireCode(t, codes.Unavailable, "not leader", err)

	// Forwards calls, error answers and streams; the target is a URL or only host:port.
	for i, to := range []string{leader.ClientURL(), strings.TrimPrefix(leader.ClientURL(), "http://")} {
		res, err := pdc.AllocID(g.forwarded(to), &pdpb.AllocIDRequest{Header: g.header()})
		require.NoError(t, err)
		require.Equal(t, uint64(i+1), res.GetId())
		ts, err := tso(g.forwarded(to))
		require.NoError(t, err)
		require.Equal(t, uint32(1), ts.GetCount())
		require.NotZero(t, ts.GetTimestamp().GetPhysical())
	}
	_, err = pdc.AllocID(g.forwarded(leader.ClientURL()), &pdpb.AllocIDRequest{Header: &pdpb.RequestHeader{ClusterId: 1}})
	require.ErrorContains(t, err, "mismatch cluster id")
	_, err = meta_storagepb.NewMetaStorageClient(dialURL(t, f.ClientURL())).
		Get(g.forwarded(leader.ClientURL()), &meta_storagepb.GetRequest{})
	require.NoError(t, err)

	store, region := firstStore(), firstRegion()
	_, err = g.connect(leader).Bootstrap(g.ctx, &pdpb.BootstrapRequest{
		Header: g.header(), Store: store,
		Region: region,
	})
	require.NoError(t, err)
	beats, err = pdc.RegionHeartbeat(g.forwarded(leader.ClientURL()))
	require.NoError(t, err)
	require.NoError(t, beats.Send(&pdpb.RegionHeartbeatRequest{
		Header: g.header(), Region: region, Leader: region.Peers[0],
		Term: 5,
	}))
	require.Eventually(t, func() bool {
		res, err := g.connect(leader).BatchScanRegions(g.ctx,
			&pdpb.BatchScanRegionsRequest{Header: g.header(), Ranges: []*pdpb.KeyRange{{}}})
		return err == nil && len(res.Regions) == 1 && res.Regions[0].Leader.GetId() != 0
	}, soon, poll)
	require.NoError(t, beats.CloseSend())
	_, err = beats.Recv()
	require.ErrorIs(t, err, io.EOF)

	// The target is a member that does not lead, this member itself, or an unknown host.
	for _, to := range []string{followers[1].ClientURL(), f.ClientURL()} {
		_, err = pdc.AllocID(g.forwarded(to), &pdpb.AllocIDRequest{Header: g.header()})
		requireCode(t, codes.Unavailable, "not leader", err)
	}
	_, err = pdc.AllocID(g.forwarded("http://127.0.0.1:1"), &pdpb.AllocIDRequest{Header: g.header()})
	require.ErrorContains(t, err, "not leader: http://127.0.0.1:1, to which to forward, is no member of this group")
}

// A follower forwards HTTP requests to the leader, except those that each member serves itself.
func TestFollowersPassHTTPOn(t *testing.T) {
	t.Parallel()
	g := newTrio(t)
	leader, followers := g.roles()
	_, err := g.connect(leader).Bootstrap(g.ctx, &pdpb.BootstrapRequest{
		Header: g.header(), Store: firstStore(),
		Region: firstRegion(),
	})
	require.NoError(t, err)
	for _, s := range append(followers, leader) {
		code, body := do(t, http.MethodGet, s.ClientURL()+"/pd/api/v1/store/1")
		require.Equal(t, http.StatusOK, code, body)
		require.Contains(t, body, "127.0.0.1:20160")
		code, body = do(t, http.MethodGet, s.ClientURL()+"/pd/api/v1/store/9")
		require.Equal(t, http.StatusNotFound, code, body)
		code, body = do(t, http.MethodGet, s.ClientURL()+"/pd/api/v1/members")
		require.Equal(t, http.StatusOK, code, body)
		require.Equal(t, 1, strings.Count(body, nameOf(g, leader)+`",`)-2, "listed once, beside leader and etcd leader")
	}
	for _, s := range append(followers, leader) {
		code, body := do(t, http.MethodGet, s.ClientURL()+"/dashboard/api/overview")
		require.Equal(t, http.StatusOK, code, body)
		require.Contains(t, body, `"leader":"`+nameOf(g, leader)+`"`)
		code, body = do(t, http.MethodGet, s.ClientURL()+"/dashboard")
		require.Equal(t, http.StatusOK, code)
		require.Contains(t, body, "<!doctype html>")
	}
	req, err := http.NewRequest(http.MethodGet, followers[0].ClientURL()+"/pd/api/v1/stores", nil)
	require.NoError(t, err)
	req.Header.Set("PD-Redirector", "pd9")
	res, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
	require.NoError(t, err)
	require.Equal(t, http.StatusServiceUnavailable, res.StatusCode, "a request is passed on once at most")
	require.NoError(t, res.Body.Close())
}

// The unmodified client cannot reach the leader, and gets its timestamps and answers through a follower.
func TestPDClientCutOffFromTheLeader(t *testing.T) {
	t.Parallel()
	g := newTrio(t)
	leader, followers := g.roles()
	_, err := g.connect(leader).Bootstrap(g.ctx, &pdpb.BootstrapRequest{
		Header: g.header(), Store: firstStore(),
		Region: firstRegion(),
	})
	require.NoError(t, err)
	w := &wire{to: strings.TrimPrefix(leader.ClientURL(), "http://")}
	c, err := pd.NewClientWithContext(g.ctx, []string{followers[0].ClientURL(), followers[1].ClientURL()},
		pd.SecurityOption{},
		opt.WithForwardingOption(true), opt.WithGRPCDialOptions(grpc.WithContextDialer(w.dial)))
	require.NoError(t, err)
	defer c.Close()
	w.cut()
	var last int64
	for range 3 {
		require.Eventually(t, func() bool { // the client first tries the leader for some seconds
			physical, logical, err := c.GetTS(g.ctx)
			if err != nil {
				return false
			}
			require.Greater(t, physical<<timestamp.LogicalBits|logical, last)
			last = physical<<timestamp.LogicalBits | logical
			return true
		}, 2*soon, poll)
	}
	require.Eventually(t, func() bool {
		store, err := c.GetStore(g.ctx, 1)
		return err == nil && store.GetId() == 1
	}, 2*soon, poll)
	require.True(t, leader.Leads(), "it was the same leader all the time")
}

// P1, P2: a transfer of leadership to a named member is fast and works through any member. Timestamps and ids
// continue to increase.
func TestLeadIsHandedOver(t *testing.T) {
	t.Parallel()
	g := newTrio(t)
	var lastTS, lastID uint64
	ask := func(leader *server.Server) {
		r := &rig{t: t, ctx: g.ctx, s: leader, pd: g.connect(leader)}
		ts, err := r.tso(1)
		require.NoError(t, err)
		require.Greater(t, ts, lastTS)
		id := r.allocID()
		require.Greater(t, id, lastID)
		lastTS, lastID = ts, id
	}
	leader, followers := g.roles()
	ask(leader)
	code, body := do(t, http.MethodPost, followers[0].ClientURL()+"/pd/api/v1/leader/transfer/"+nameOf(g, followers[1]))
	require.Equal(t, http.StatusOK, code, body)
	require.Equal(t, "The transfer command is submitted", body)
	require.Eventually(t, followers[1].Leads, soon, poll)
	leader, followers = g.roles()
	ask(leader)

	code, body = do(t, http.MethodPost, leader.ClientURL()+"/pd/api/v1/leader/resign")
	require.Equal(t, http.StatusOK, code, body)
	require.Equal(t, "The resign command is submitted", body)
	require.Eventually(t, func() bool { return followers[0].Leads() || followers[1].Leads() }, soon, poll)
	leader, followers = g.roles()
	ask(leader)

	code, body = do(t, http.MethodPost, leader.ClientURL()+"/pd/api/v1/leader/transfer/"+nameOf(g, leader))
	require.Equal(t, http.StatusOK, code, body)
	code, body = do(t, http.MethodPost, leader.ClientURL()+"/pd/api/v1/leader/transfer/nobody")
	require.Equal(t, http.StatusNotFound, code)
	require.Equal(t, "not found, pd: nobody", body)
	require.True(t, leader.Leads())

	// A stopped member cannot become the leader. After its removal it is no longer listed, and does not come
	// back.
	gone := slices.Index(g.all, followers[0])
	g.all[gone].Close()
	name := g.configs[gone].Name
	g.all = slices.Delete(g.all, gone, gone+1)
	code, body = do(t, http.MethodPost, leader.ClientURL()+"/pd/api/v1/leader/transfer/"+name)
	require.Equal(t, http.StatusInternalServerError, code)
	require.Equal(t, "member "+name+" is not up to lead", body)
	code, body = do(t, http.MethodDelete, leader.ClientURL()+"/pd/api/v1/members/name/"+g.leaderName(leader))
	require.Equal(t, http.StatusInternalServerError, code)
	require.Contains(t, body, "hand the lead over first")
	code, body = do(t, http.MethodDelete, followers[1].ClientURL()+"/pd/api/v1/members/name/"+name)
	require.Equal(t, http.StatusOK, code, body)
	require.Equal(t, "removed, pd: "+name, body)
	res, err := g.connect(leader).GetMembers(g.ctx, &pdpb.GetMembersRequest{})
	require.NoError(t, err)
	require.Len(t, res.GetMembers(), 2)
}

// A client that waits for a timestamp while the leadership moves gets it from the next leader. The stream
// ends after the answer to the client's next request, or when there is no request.
func TestAFormerLeaderAnswersForTheNextOne(t *testing.T) {
	t.Parallel()
	g := newTrio(t)
	answered := false
	for try := 0; !answered; try++ {
		require.Less(t, try, 20, "each stream ended before its request was answered")
		leader, _ := g.roles()
		stream, err := g.connect(leader).Tso(g.ctx)
		require.NoError(t, err)
		var last uint64
		ask := func() bool {
			if stream.Send(&pdpb.TsoRequest{Header: g.header(), Count: 1}) != nil {
				return false
			}
			res, err := stream.Recv()
			if err != nil {
				requireCode(t, codes.Unavailable, "not leader", err)
				return false
			}
			require.Greater(t, compose(res.GetTimestamp()), last)
			last = compose(res.GetTimestamp())
			return true
		}
		require.True(t, ask())
		resigned := make(chan error, 1)
		go func() {
			res, err := http.Post(leader.ClientURL()+"/pd/api/v1/leader/resign", "", nil)
			if err == nil {
				err = res.Body.Close()
			}
			resigned <- err
		}()
		require.Eventually(t, func() bool { return !leader.Leads() }, soon, time.Millisecond)
		if waited := ask(); !waited || !ask() {
			continue // a stream without a request ends soon, and this machine was slower
		}
		_, err = stream.Recv()
		requireCode(t, codes.Unavailable, "not leader", err)
		require.NoError(t, <-resigned)
		answered = true
	}
}

// Every scheduler returns the same headline, which reports the one that does not answer.
func TestHealthOfTheGroup(t *testing.T) {
	t.Parallel()
	g := newTrio(t)
	_, followers := g.roles()
	followers[0].Close()
	g.all = slices.DeleteFunc(g.all, func(s *server.Server) bool { return s == followers[0] })
	for _, s := range g.all {
		require.Eventually(t, func() bool {
			code, page := send(t, "GET", s.ClientURL()+"/shoal/api/v1/health", "")
			return code == 200 && strings.Contains(page, "no store has joined yet; 1 of 3 schedulers does not answer")
		}, 2*soon, 10*poll)
	}
}

// A follower answers requests about its own process, and does not forward them to the leader.
func TestAFollowerSpeaksForItself(t *testing.T) {
	t.Parallel()
	levels := map[string]*log.Level{}
	g := newTrio(t, func(c *server.Config) {
		logger, _ := logTo(t)
		c.Logger, c.LogLevel, c.RecentLog, c.EnablePprof = logger.Logger, logger.Level, logger.Recent, true
		levels[c.ClientURLs[0]] = logger.Level
	})
	_, followers := g.roles()
	url := followers[0].ClientURL()
	code, _ := send(t, "POST", url+"/pd/api/v1/admin/log", `"warn"`)
	require.Equal(t, 200, code)
	for member, level := range levels {
		if member == url {
			require.Equal(t, "warn", level.Name())
		} else {
			require.Equal(t, "info", level.Name())
		}
	}
	for path, want := range map[string]string{
		"/pd/api/v1/debug/pprof/cmdline": "test",
		"/shoal/api/v1/debug/log":        "[from=info] [to=warn]",
		"/shoal/api/v1/debug/config":     strings.TrimPrefix(url, "http://"),
		"/shoal/api/v1/debug/stacks":     "goroutine ",
	} {
		code, body := send(t, "GET", url+path, "")
		require.Equal(t, 200, code)
		require.Contains(t, body, want)
	}
}

// The settings of one leader apply to the next (P10), and a follower forwards these requests.
func TestConfigOutlivesItsLeader(t *testing.T) {
	t.Parallel()
	g := newTrio(t)
	leader, followers := g.roles()
	code, answer := send(t, "POST", followers[0].ClientURL()+"/pd/api/v1/config", `{"leader-schedule-limit":11}`)
	require.Equal(t, 200, code, answer)
	code, answer = send(t, "POST", leader.ClientURL()+"/pd/api/v1/leader/resign", "")
	require.Equal(t, 200, code, answer)
	require.Eventually(t, func() bool { return !leader.Leads() }, 2*soon, poll)
	next := schedulertest.Leader(t, g.all...)
	_, answer = send(t, "GET", next.ClientURL()+"/pd/api/v1/config/schedule", "")
	require.Contains(t, answer, `"leader-schedule-limit": 11`)
}
