//go:build e2e && linux

package kubernetes

import (
	"encoding/json"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// cluster is the pods of the manifests.
type cluster struct {
	*lab
	schedulers, stores []*pod
	// service is the backup service, or the follower of a standby.
	gateway, service *pod
}

func newCluster(t *testing.T) *cluster {
	l := newLab(t)
	return &cluster{l, l.replicas("shoal-scheduler"), l.replicas("shoal-store"), l.pod("shoal-http", 0), l.pod("shoal-backup", 0)}
}

func (c *cluster) all() []*pod {
	return slices.Concat(c.schedulers, c.stores, []*pod{c.gateway, c.service})
}

func (l *lab) replicas(owner string) (pods []*pod) {
	for n := range l.find(owner, "StatefulSet").Spec.Replicas {
		pods = append(pods, l.pod(owner, n))
	}
	return pods
}

// ctl runs the tool in a gateway's pod, as the manual does.
func (c *cluster) ctl(args ...string) (string, error) {
	return c.gateway.exec(append([]string{"/shoal", "ctl"}, args...)...)
}

func (c *cluster) must(args ...string) string {
	c.t.Helper()
	out, err := c.ctl(args...)
	require.NoError(c.t, err)
	return out
}

type listedStore struct {
	Store struct {
		ID      uint64
		Address string
		State   string `json:"state_name"`
	}
	Status struct {
		Regions int `json:"region_count"`
	}
}

func (c *cluster) listStores() (stores []listedStore) {
	out, _ := c.ctl("store", "-o", "json")
	_ = json.Unmarshal([]byte(out), &stores) // none without an answer
	return stores
}

// settle waits until all pods are ready, and every region has three replicas on running stores.
func (c *cluster) settle(what string) {
	c.t.Helper()
	c.await(what, c.all(), func() bool {
		if slices.ContainsFunc(c.all(), func(p *pod) bool { return !p.ready() }) {
			return false
		}
		up, replicas := 0, 0
		for _, s := range c.listStores() {
			if s.Store.State == "Up" {
				up, replicas = up+1, replicas+s.Status.Regions
			}
		}
		_, err := c.ctl("health")
		return up == len(c.stores) && replicas == 3*c.regions() && err == nil
	})
}

func (c *cluster) regions() int {
	var regions []any
	out, _ := c.ctl("region", "scan", "-o", "json")
	_ = json.Unmarshal([]byte(out), &regions) // none without an answer
	return max(1, len(regions))
}

func (c *cluster) startInAnyOrder() {
	pods := c.all()
	rand.Shuffle(len(pods), func(i, j int) { pods[i], pods[j] = pods[j], pods[i] })
	for _, p := range pods {
		c.t.Log("starting", p.name)
		p.start()
		<-time.After(2 * time.Second) // otherwise all would begin to look for each other at the same moment
	}
}

func (c *cluster) requireData() {
	c.t.Helper()
	require.Contains(c.t, c.must("kv", "get", "--timeout", "1m", "hello"), "world")
}

func TestPods(t *testing.T) {
	need(t, "kubectl", "ip")
	c := newCluster(t)
	c.startInAnyOrder()
	c.settle("a new cluster is ready")
	c.must("access", "grant", "admin", "admin")
	c.must("access", "audit")
	c.must("access", "enforce")
	c.must("debug", "zip", "/tmp/debug.zip")
	c.must("kv", "put", "--txn", "hello", "world")

	for _, p := range c.all() {
		p.stop(syscall.SIGKILL)
	}
	c.startInAnyOrder()
	c.settle("all pods have new addresses")
	c.requireData()

	c.restartUnderLoad()
	c.scale()
	c.loseAStore()
	c.loseTheFirstScheduler()
	c.await("there is a backup", c.all(), func() bool {
		out, _ := c.service.exec("/shoal", "ctl", "backup", c.service.env["URL"], "--list")
		return strings.Contains(out, time.Now().UTC().Format("2006-01-"))
	})
}

// restartUnderLoad updates both StatefulSets as their controller does. No transfer may fail.
func (c *cluster) restartUnderLoad() {
	var out, errs strings.Builder
	bench := c.gateway.command("/shoal", "bench", "txn", "--check", "--keys", "100", "--clients", "4", "--rate", "50",
		"--duration", "1h", "--quiet", "-o", "json")
	bench.Stdout, bench.Stderr = &out, &errs
	require.NoError(c.t, c.gateway.sandbox.do(bench.Start))
	for _, p := range slices.Backward(slices.Concat(c.stores, c.schedulers)) {
		p.stop(syscall.SIGTERM)
		p.start()
		c.await(p.name+" is ready again", c.all(), p.ready)
		<-time.After(time.Duration(p.owner.Spec.MinReadySeconds) * time.Second)
	}
	require.NoError(c.t, bench.Process.Signal(os.Interrupt))
	require.NoError(c.t, bench.Wait(), "%s%s", &out, &errs)
	var result struct {
		Total struct{ Operations, Errors int }
	}
	require.NoError(c.t, json.Unmarshal([]byte(out.String()), &result))
	require.Zero(c.t, result.Total.Errors, "%s", &out)
	require.Greater(c.t, result.Total.Operations, 1000, "%s", &out)
}

func (c *cluster) scale() {
	fourth := c.pod("shoal-store", 3)
	fourth.start()
	c.stores = append(c.stores, fourth)
	c.settle("a fourth store has joined")
	c.must("store", "delete", "shoal-store-3.shoal-store.shoal.svc:20160", "--wait", "--timeout", "2m")
	fourth.stop(syscall.SIGTERM)
	c.stores = c.stores[:3]
	c.settle("the fourth store has left")
}

func (c *cluster) loseAStore() {
	lost := c.stores[1]
	lost.stop(syscall.SIGKILL)
	require.NoError(c.t, os.RemoveAll(lost.path("data")))
	lost.start()
	c.settle("an empty store has replaced it")
	c.requireData()
}

func (c *cluster) loseTheFirstScheduler() {
	for _, p := range c.schedulers {
		p.stop(syscall.SIGKILL)
	}
	first := c.schedulers[0]
	require.NoError(c.t, os.RemoveAll(first.path("data")))
	before := len(first.log())
	first.start()
	c.await("the empty scheduler waits", []*pod{first}, func() bool { return strings.Contains(first.log()[before:], "start them") })
	require.False(c.t, first.ready())
	c.schedulers[1].start()
	c.schedulers[2].start()
	c.settle("it has joined its old group")
	require.NotContains(c.t, first.log()[before:], "founds a new cluster")
	c.requireData()
}
