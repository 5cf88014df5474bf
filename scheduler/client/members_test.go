//go:build e2e

package client_test

import (
	"context"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/scheduler/client"
	"github.com/shoal-kv/shoal/scheduler/schedulertest"
	"github.com/shoal-kv/shoal/scheduler/server"
)

// All configured schedulers are replaced without any failure, the leader last. The client continues, and so
// does a restarted one.
func TestReplacedSchedulersAreFollowed(t *testing.T) {
	group := schedulertest.Group(t, 3)
	for i := range group {
		group[i].Logger = zap.NewNop()
	}
	all := schedulertest.RunGroup(t, group)
	leader := schedulertest.Leader(t, all...)
	var endpoints []string
	for _, s := range all {
		endpoints = append(endpoints, s.ClientURL())
	}
	ctx, cancel := context.WithTimeout(context.Background(), 6*soon)
	defer cancel()
	memory := filepath.Join(t.TempDir(), "SCHEDULERS")
	open := func() *client.Client {
		c, err := client.New(ctx, endpoints, dial, zap.NewNop(), client.Remember(memory),
			client.RefreshEvery(20*time.Millisecond))
		require.NoError(t, err)
		return c
	}
	c := open()
	defer c.Close()
	before, err := c.AllocID(ctx)
	require.NoError(t, err)

	remove := func(name string) bool {
		req, err := http.NewRequestWithContext(ctx, http.MethodDelete, leader.ClientURL()+"/pd/api/v1/members/name/"+name,
			nil)
		require.NoError(t, err)
		res, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
		require.NoError(t, err)
		require.NoError(t, res.Body.Close())
		return res.StatusCode == http.StatusOK
	}
	for i, old := range all {
		if old == leader {
			continue
		}
		// etcd allows this only after all members have been up for some seconds.
		require.Eventually(t, func() bool { return remove(group[i].Name) }, soon, 100*time.Millisecond)
		old.Close()
		cfg := schedulertest.Config(t)
		cfg.Name, cfg.Join, cfg.Logger = "new-"+group[i].Name, leader.ClientURL(), zap.NewNop()
		s, err := server.New(cfg)
		require.NoError(t, err)
		require.NoError(t, s.Start(ctx))
		defer s.Close()
		require.Eventually(t, func() bool {
			known, _ := os.ReadFile(memory)
			return strings.Contains(string(known), strings.TrimPrefix(s.ClientURL(), "http://"))
		}, soon, poll)
	}
	leader.Close()
	after, err := c.AllocID(ctx)
	require.NoError(t, err)
	require.Greater(t, after, before)

	next := open()
	defer next.Close()
	_, err = next.AllocID(ctx)
	require.NoError(t, err)
}
