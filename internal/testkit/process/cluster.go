package process

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/config"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/rpc"
)

// Setup defines the processes of a cluster, and how they are connected.
type Setup struct {
	Schedulers, Stores int
	// Flags are the flags of all processes, and the others those of the stores or the schedulers.
	Flags, StoreFlags, SchedulerFlags []string
	// Members is the certificate of all processes, and Client that of the test. Without them, the connections
	// are in plain text.
	Members, Client rpc.Files
	// Tap has proxies before all addresses that members advertise. It may be nil.
	Tap *Tap
	// PrepareStore is called with the index and the data directory of each store before its first start, and
	// returns more flags for this store. It may be nil.
	PrepareStore func(store int, dir string) []string
}

// Cluster is a group of schedulers and their stores. Each is a separate process.
type Cluster struct {
	Schedulers []*Process
	Scheduler  *Process // the first one
	Stores     []*Process
	Addrs      []string // the stores' host:port, in order
	Status     []string // the stores' status addresses
	Dir        string   // contains the data directory of each process, under its name

	t        testing.TB
	setup    Setup
	security rpc.Security // of the test
	http     *http.Client
	pd       []string
}

// StartCluster starts a scheduler and stores with their data below a directory of the test, and waits until
// each region has a leader and all its replicas. flags are for the stores.
func StartCluster(t testing.TB, bin string, stores int, flags ...string) *Cluster {
	t.Helper()
	return StartGroup(t, bin, 1, stores, flags...)
}

// StartGroup is like StartCluster, with several schedulers.
func StartGroup(t testing.TB, bin string, schedulers, stores int, flags ...string) *Cluster {
	t.Helper()
	return Setup{Schedulers: schedulers, Stores: stores, StoreFlags: flags}.Start(t, bin)
}

// Start is like StartCluster, for any setup.
func (s Setup) Start(t testing.TB, bin string) *Cluster {
	t.Helper()
	security, err := rpc.NewSecurity(s.Client, zap.NewNop())
	require.NoError(t, err)
	c := &Cluster{t: t, Dir: t.TempDir(), setup: s, security: security, http: security.HTTPClient()}
	c.startSchedulers(bin)
	at := FreeAddresses(t, 2*s.Stores)
	for i := range s.Stores {
		c.Addrs, c.Status = append(c.Addrs, at[2*i]), append(c.Status, at[2*i+1])
		name, flags := fmt.Sprintf("store-%d", i+1), s.StoreFlags
		if s.PrepareStore != nil {
			flags = append(s.PrepareStore(i, filepath.Join(c.Dir, name)), flags...)
		}
		c.Stores = append(c.Stores, c.start(name, bin, append([]string{
			"store", "--pd", c.PD(), "--addr", at[2*i], "--advertise-addr", c.advertised(StorePorts, at[2*i]), "--status-addr", at[2*i+1],
		}, flags...)...))
	}
	c.WaitWhole()
	return c
}

func (c *Cluster) startSchedulers(bin string) {
	n, url := c.setup.Schedulers, c.security.URL
	at := FreeAddresses(c.t, 2*n)
	clients, peers := at[:n], at[n:]
	names, group, peerURLs := make([]string, n), make([]string, n), make([]string, n)
	for i := range n {
		c.pd = append(c.pd, c.advertised(SchedulerPorts, clients[i]))
		names[i], peerURLs[i] = fmt.Sprintf("scheduler-%d", i+1), url(c.advertised(PeerPorts, peers[i]))
		group[i] = names[i] + "=" + peerURLs[i]
	}
	for i, name := range names {
		c.Schedulers = append(c.Schedulers, c.start(name, bin, append([]string{
			"scheduler", "--name", name,
			"--client-urls", url(clients[i]), "--advertise-client-urls", url(c.pd[i]),
			"--peer-urls", url(peers[i]), "--advertise-peer-urls", peerURLs[i], "--initial-cluster", strings.Join(group, ","),
		}, c.setup.SchedulerFlags...)...))
	}
	c.Scheduler = c.Schedulers[0]
}

// advertised returns the address at which others reach a member.
func (c *Cluster) advertised(ports, address string) string {
	if c.setup.Tap == nil {
		return address
	}
	return c.setup.Tap.Before(ports, address)
}

func (c *Cluster) start(name, bin string, args ...string) *Process {
	c.t.Helper()
	args = append(append(args, "--data-dir", filepath.Join(c.Dir, name)), c.setup.Flags...)
	if f := c.setup.Members; f.Enabled() {
		args = append(args, "--cacert", f.CA, "--cert", f.Cert, "--key", f.Key)
	}
	return Start(c.t, filepath.Join(c.Dir, name+".log"), bin, args...)
}

// PD returns the schedulers' host:port for clients, separated by commas.
func (c *Cluster) PD() string { return strings.Join(c.pd, ",") }

// WaitWhole waits until each region has a leader, and as many healthy replicas as there are stores, up to
// three.
func (c *Cluster) WaitWhole() {
	c.t.Helper()
	require.Eventually(c.t, c.whole, time.Minute, 50*time.Millisecond, "every region has its replicas")
}

func (c *Cluster) whole() bool {
	regions := c.regions()
	for _, r := range regions {
		if len(r.Peers) < min(3, len(c.Stores)) || r.Leader.Store == 0 || len(r.Down)+len(r.Pending) > 0 {
			return false
		}
	}
	return len(regions) > 0
}

// region is a region in the schedulers' answer.
type region struct {
	ID     uint64 `json:"id"`
	Peers  []any  `json:"peers"`
	Leader struct {
		Store uint64 `json:"store_id"`
	} `json:"leader"`
	Down    []any `json:"down_peers"`
	Pending []any `json:"pending_peers"`
}

// regions returns all regions, or none while no scheduler answers.
func (c *Cluster) regions() []region {
	var list struct {
		Regions []region `json:"regions"`
	}
	c.Ask("/pd/api/v1/regions", &list)
	return list.Regions
}

// Split splits the first region at keys.
func (c *Cluster) Split(keys ...string) {
	c.t.Helper()
	regions := c.regions()
	require.NotEmpty(c.t, regions)
	c.Run(append([]string{"ctl", "region", "split", strconv.FormatUint(regions[0].ID, 10)}, keys...)...)
}

// Ask reads a page from the first scheduler that returns it.
func (c *Cluster) Ask(path string, into any) bool {
	for _, pd := range c.pd {
		if c.Get("http://"+pd+path, into) {
			return true
		}
	}
	return false
}

// Get reads JSON. It returns false without a valid answer.
func (c *Cluster) Get(url string, into any) bool {
	body, ok := c.get(url)
	return ok && json.Unmarshal(body, into) == nil
}

// Page returns a page of the first scheduler.
func (c *Cluster) Page(path string) string {
	c.t.Helper()
	body, ok := c.get("http://" + c.pd[0] + path)
	require.True(c.t, ok, path)
	return string(body)
}

func (c *Cluster) get(url string) ([]byte, bool) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.security.URL(url), nil)
	require.NoError(c.t, err)
	resp, err := c.http.Do(req)
	if err != nil {
		return nil, false
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return body, err == nil && resp.StatusCode == http.StatusOK
}

// regionStatus is a store's report on its replica of a region.
type regionStatus struct {
	IsLeader bool `json:"is_leader"`
	Log      struct {
		Applied uint64 `json:"applied"`
	} `json:"log"`
}

func (c *Cluster) regionOn(store int, region uint64) (s regionStatus, ok bool) {
	ok = c.Get(fmt.Sprintf("http://%s/region/%d", c.Status[store], region), &s)
	return s, ok
}

// Leading returns a store that leads a region, or other if none reports that.
func (c *Cluster) Leading(other int) int {
	for _, r := range c.regions() {
		for i := range c.Stores {
			if s, ok := c.regionOn(i, r.ID); ok && s.IsLeader {
				return i
			}
		}
	}
	return other
}

// Lead makes a store lead every region.
func (c *Cluster) Lead(store int) {
	c.t.Helper()
	var list struct {
		Stores []struct {
			Store struct {
				ID      uint64 `json:"id"`
				Address string `json:"address"`
			} `json:"store"`
		} `json:"stores"`
	}
	require.True(c.t, c.Ask("/pd/api/v1/stores", &list))
	for _, s := range list.Stores {
		for _, r := range c.regions() {
			if s.Store.Address == c.Addrs[store] {
				c.Run("ctl", "region", "transfer-leader", strconv.FormatUint(r.ID, 10), strconv.FormatUint(s.Store.ID, 10))
			}
		}
	}
}

// CaughtUp reports whether a store has applied, in all regions, what the others have applied.
func (c *Cluster) CaughtUp(store int) bool {
	if !c.whole() {
		return false
	}
	for _, r := range c.regions() {
		var applied, goal uint64
		for i := range c.Stores {
			switch status, ok := c.regionOn(i, r.ID); {
			case i != store: // this status may be slightly older or newer, so a small difference is allowed
				goal = max(goal, status.Log.Applied)
			case !ok:
				return false
			default:
				applied = status.Log.Applied
			}
		}
		if applied+catchingUp < goal {
			return false
		}
	}
	return true
}

// catchingUp is how many entries a store may be behind under load.
const catchingUp = 1000

// AllSchedulersUp reports whether the leader reaches as many schedulers as there were at the start.
func (c *Cluster) AllSchedulersUp() bool {
	var members []struct {
		Health bool `json:"health"`
	}
	up := 0
	for _, pd := range c.pd {
		if !c.Get("http://"+pd+"/pd/api/v1/health", &members) {
			return false
		}
		for _, m := range members {
			if m.Health {
				up++
			}
		}
	}
	return up == len(c.pd)*len(c.pd)
}

// ClientSecurity returns the certificate of the test in the form of the client library.
func (c *Cluster) ClientSecurity() config.Security {
	return config.NewSecurity(c.setup.Client.CA, c.setup.Client.Cert, c.setup.Client.Key, nil)
}

// Command returns another command of the binary for this cluster, with the certificate of the test.
func (c *Cluster) Command(args ...string) *exec.Cmd {
	cmd := exec.Command(c.Schedulers[0].Bin, args...)
	cmd.Env = append(os.Environ(), "SHOAL_PD="+c.PD())
	if f := c.setup.Client; f.Enabled() {
		cmd.Env = append(cmd.Env, "SHOAL_CACERT="+f.CA, "SHOAL_CERT="+f.Cert, "SHOAL_KEY="+f.Key)
	}
	return cmd
}

// Run runs another command of the binary for this cluster, and returns its output.
func (c *Cluster) Run(args ...string) string {
	c.t.Helper()
	out, err := c.Command(args...).CombinedOutput()
	require.NoError(c.t, err, string(out))
	return string(out)
}
