//go:build e2e

// Package robustness runs Shoal as users do: real processes, with the unmodified TiKV client, and kills them.
package robustness

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pingcap/log"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	binary "github.com/shoal-kv/shoal/internal/testkit/process"
	"github.com/shoal-kv/shoal/rpc"
)

// process is one child with the parameters for starting it again.
type process struct {
	name string
	args []string
	cmd  *exec.Cmd
	log  *os.File
}

// cluster is a scheduler and stores. Each is a separate process.
type cluster struct {
	t         *testing.T
	bin, dir  string
	pd        string
	scheduler *process
	stores    []*process
	status    []string
	// txn is set if the cluster holds transactions.
	txn bool
}

func buildBinary(t *testing.T) string { return binary.Binary(t) }

// freePorts returns ports on which no process listens.
func freePorts(t *testing.T, n int) (ports []int) {
	found, err := rpc.FreeAddresses("127.0.0.1", n)
	require.NoError(t, err)
	for _, addr := range found {
		_, port, err := net.SplitHostPort(addr)
		require.NoError(t, err)
		number, err := strconv.Atoi(port)
		require.NoError(t, err)
		ports = append(ports, number)
	}
	return ports
}

// startCluster starts n stores, with the given flags in addition to the necessary ones.
func startCluster(t *testing.T, bin string, n int, flags ...string) *cluster {
	c := &cluster{t: t, bin: bin, dir: t.TempDir()}
	ports := freePorts(t, 2+2*n)
	addr := func(i int) string { return fmt.Sprintf("127.0.0.1:%d", ports[i]) }
	c.pd = addr(0)
	t.Cleanup(c.stop)
	c.scheduler = c.start("scheduler", "scheduler", "--name", "pd1", "--data-dir", filepath.Join(c.dir, "pd"),
		"--client-urls", "http://"+c.pd, "--peer-urls", "http://"+addr(1))
	for i := range n {
		c.status = append(c.status, addr(3+2*i))
		args := append([]string{
			"store", "--pd", c.pd, "--addr", addr(2 + 2*i), "--status-addr", addr(3 + 2*i), "--data-dir",
			filepath.Join(c.dir, fmt.Sprintf("kv%d", i)),
		}, flags...)
		c.stores = append(c.stores, c.start(fmt.Sprintf("store%d", i), args...))
	}
	c.waitWhole(n)
	return c
}

func (c *cluster) start(name string, args ...string) *process {
	log, err := os.OpenFile(filepath.Join(c.dir, name+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	require.NoError(c.t, err)
	p := &process{name: name, args: args, log: log}
	c.spawn(p)
	return p
}

func (c *cluster) spawn(p *process) {
	p.cmd = exec.Command(c.bin, p.args...)
	p.cmd.Stdout, p.cmd.Stderr = p.log, p.log
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	require.NoError(c.t, p.cmd.Start())
}

// kill ends the process without warning, like a power failure.
func (p *process) kill() {
	_ = p.cmd.Process.Kill()
	_ = p.cmd.Wait()
}

func (c *cluster) stop() {
	for _, p := range append(c.stores, c.scheduler) {
		if p != nil && p.cmd != nil && p.cmd.ProcessState == nil {
			p.kill()
		}
	}
	if c.t.Failed() {
		for _, p := range append(c.stores, c.scheduler) {
			c.t.Logf("%s: %s", p.name, c.tail(p))
		}
	}
}

func (c *cluster) tail(p *process) string {
	b, _ := os.ReadFile(p.log.Name())
	lines := strings.Split(string(b), "\n")
	return strings.Join(lines[max(0, len(lines)-15):], "\n")
}

// get reads JSON; it returns false without a valid answer.
func (c *cluster) get(url string, into any) bool {
	body := c.page(url)
	return body != nil && json.Unmarshal(body, into) == nil
}

// page returns the body at an address, or nil without a valid answer.
func (c *cluster) page(url string) []byte {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	require.NoError(c.t, err)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		return nil
	}
	return body
}

// regions is the scheduler's answer about all regions.
type regions struct {
	Regions []struct {
		ID    uint64 `json:"id"`
		Peers []struct {
			StoreID uint64 `json:"store_id"`
		} `json:"peers"`
		Leader struct {
			StoreID uint64 `json:"store_id"`
		} `json:"leader"`
		DownPeers    []any `json:"down_peers"`
		PendingPeers []any `json:"pending_peers"`
	} `json:"regions"`
}

func (c *cluster) waitWhole(replicas int) {
	require.Eventually(c.t, func() bool {
		var r regions
		if !c.get("http://"+c.pd+"/pd/api/v1/regions", &r) || len(r.Regions) == 0 {
			return false
		}
		for _, one := range r.Regions {
			if len(one.Peers) != replicas || len(one.PendingPeers) > 0 || one.Leader.StoreID == 0 {
				return false
			}
		}
		return true
	}, time.Minute, 50*time.Millisecond, "every region has %d replicas", replicas)
}

// regionStatus is a store's report on a region.
type regionStatus struct {
	IsLeader bool `json:"is_leader"`
	Log      struct {
		Applied uint64 `json:"applied"`
	} `json:"log"`
}

func (c *cluster) regionOn(i int, region uint64) (regionStatus, bool) {
	var s regionStatus
	return s, c.get(fmt.Sprintf("http://%s/region/%d", c.status[i], region), &s)
}

// waitCaughtUp waits until a store has applied the present index of another one.
func (c *cluster) waitCaughtUp(i int, region uint64) {
	var goal uint64
	for j := range c.stores {
		if s, ok := c.regionOn(j, region); ok && j != i {
			goal = max(goal, s.Log.Applied)
		}
	}
	require.Eventually(c.t, func() bool {
		s, ok := c.regionOn(i, region)
		return ok && s.Log.Applied >= goal
	}, time.Minute, 50*time.Millisecond, "store %d catches up with index %d", i, goal)
}

// quietClient silences the client's global logger. The client reads the logger's level when it gives up, so
// there must be a logger.
func quietClient() {
	log.ReplaceGlobals(zap.NewNop(), &log.ZapProperties{Level: zap.NewAtomicLevel()})
}
