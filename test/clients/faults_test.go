//go:build clients

package clients

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/process"
)

// cluster is three schedulers and three stores, and the clients that use them.
type cluster struct {
	*process.Cluster
	t         *testing.T
	spaces    []*space
	workloads []workload
	// noScheduler is set while there may be no leading scheduler.
	noScheduler atomic.Bool
}

func startCluster(t *testing.T, setup process.Setup) *cluster {
	setup.Schedulers, setup.Stores = 3, 3
	c := &cluster{Cluster: setup.Start(t, process.Binary(t)), t: t}
	c.ctl("balancer", "pause", "all", "1h") // only the faults move leaders
	return c
}

// ctl runs a command, and returns its output. The locks of a failed pessimistic commit can outlast a scan's
// retries.
func (c *cluster) ctl(args ...string) (out []byte) {
	var stderr strings.Builder
	err := retry(func() (err error) {
		stderr.Reset()
		cmd := c.Command(append([]string{"ctl", "--timeout", timeout.String()}, args...)...)
		cmd.Stderr = &stderr
		out, err = cmd.Output()
		if strings.Contains(stderr.String(), "resolve lock timeout") {
			return errTemporary
		}
		return err
	})
	require.NoError(c.t, err, "%v: %s", args, &stderr)
	return out
}

// awaitRegions waits until the regions that have reported to the scheduler leave no gap.
func (c *cluster) awaitRegions() {
	require.Eventually(c.t, func() bool {
		regions, next := c.Regions(), ""
		for _, r := range regions {
			if r.Start != next || r.Leader.ID == 0 {
				return false
			}
			next = r.End
		}
		return len(regions) > 0 && next == ""
	}, timeout, pace)
}

// fault happens while the clients work. They must all succeed again after inject has returned.
type fault struct {
	name           string
	inject         func(*cluster)
	stopsScheduler bool
}

// victim is the store that is killed.
const victim = 1

var faults = []fault{
	{name: "no fault", inject: func(*cluster) {}},
	{name: "splits", inject: func(c *cluster) {
		for _, s := range c.spaces {
			s.split(1)
		}
	}},
	{name: "merges", inject: func(c *cluster) {
		for _, s := range c.spaces {
			s.merge(1)
		}
	}},
	// This also connects each client to the victim. If their first connection to a leader fails, Python and Rust
	// never look for another leader, and Python's commits report success.
	{name: "moved leaders", inject: func(c *cluster) { c.Lead(victim) }},
	{name: "a killed store", inject: func(c *cluster) { c.Stores[victim].Kill() }},
	{name: "the store's return", inject: func(c *cluster) {
		c.Stores[victim].Start()
		c.awaitStores()
	}},
	{name: "a resigning scheduler", stopsScheduler: true, inject: func(c *cluster) {
		before := c.awaitScheduler(nil)
		c.ctl("member", "leader", "resign")
		c.awaitScheduler(before)
	}},
	{name: "a restart of everything", stopsScheduler: true, inject: func(c *cluster) {
		for _, p := range c.Processes() {
			p.Kill()
		}
		for _, p := range c.Processes() {
			p.Start()
		}
		c.awaitStores()
	}},
	{name: "a killed scheduler", stopsScheduler: true, inject: func(c *cluster) {
		before := c.awaitScheduler(nil)
		before.Kill()
		c.awaitScheduler(before)
	}},
}

func (c *cluster) awaitStores() {
	for i := range c.Stores {
		require.Eventually(c.t, func() bool { return c.CaughtUp(i) }, timeout, pace)
	}
}

// awaitScheduler waits until another scheduler than before leads, and returns it.
func (c *cluster) awaitScheduler(before *process.Process) *process.Process {
	var number int
	require.Eventually(c.t, func() bool {
		var leader struct{ Name string }
		c.Ask("/pd/api/v1/leader", &leader)
		_, err := fmt.Sscanf(leader.Name, "scheduler-%d", &number)
		return err == nil && c.Schedulers[number-1] != before && len(c.Regions()) > 0
	}, timeout, pace)
	return c.Schedulers[number-1]
}
