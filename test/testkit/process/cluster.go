package process

import (
	"cmp"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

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
	// StoreEnv is added to the environment of the stores.
	StoreEnv []string
	// Members is the certificate of all processes, and Client that of the test. Without them, the connections
	// are in plain text.
	Members, Client rpc.Files
	// Tap has proxies before all addresses that members advertise. It may be nil.
	Tap *Tap
	// PrepareStore is called with the index and the data directory of each store before its first start, and
	// returns more flags for this store. It may be nil.
	PrepareStore func(store int, dir string) []string
	// Dir contains the data directories, which an earlier cluster may have written. The default is a new one.
	Dir string
	// Unnamed starts the only scheduler without a name, with its data in the folder "scheduler".
	Unnamed bool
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
	logs     string       // the directory of the processes' output
	security rpc.Security // of the test
	http     *http.Client
	pd       []string
}

// StartCluster starts a scheduler and stores with their data below a directory of the test, and waits until
// the cluster has settled. flags are for the stores.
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
	c := &Cluster{t: t, logs: t.TempDir(), setup: s, security: security, http: security.HTTPClient()}
	c.Dir = cmp.Or(s.Dir, c.logs)
	t.Cleanup(c.keepAfterFailure) // it runs after the processes have ended, and before the directories are deleted
	c.startSchedulers(bin)
	for range s.Stores {
		c.AddStore()
	}
	switch {
	case s.Stores == 0:
	case s.Dir == "":
		c.WaitSettled()
	default: // the data may have placement rules
		c.WaitWhole()
	}
	return c
}

// keepAfterFailure saves the logs and the data of a failed test, because another run may not fail.
func (c *Cluster) keepAfterFailure() {
	if !c.t.Failed() {
		return
	}
	kept, err := os.MkdirTemp("", "shoal-failed-")
	if err == nil {
		err = os.Rename(c.logs, filepath.Join(kept, "cluster"))
	}
	if err == nil && c.Dir != c.logs {
		err = os.CopyFS(filepath.Join(kept, "data"), os.DirFS(c.Dir)) // a later cluster of the test may use it
	}
	c.t.Logf("%s has the cluster's logs and data (error: %v)", kept, err)
}

// AddStore starts one more store, with flags in addition to those of the setup. It does not wait.
func (c *Cluster) AddStore(flags ...string) *Process {
	c.t.Helper()
	i, at := len(c.Stores), FreeAddresses(c.t, 2)
	c.Addrs, c.Status = append(c.Addrs, at[0]), append(c.Status, at[1])
	args := []string{
		"store", "--pd", c.PD(), "--addr", at[0], "--advertise-addr", c.advertised(StorePorts, at[0]), "--status-addr", at[1],
	}
	if c.setup.PrepareStore != nil {
		args = append(args, c.setup.PrepareStore(i, c.StoreDir(i))...)
	}
	p := c.start(filepath.Base(c.StoreDir(i)), c.Scheduler.Bin, slices.Concat(args, c.setup.StoreFlags, flags)...)
	c.Stores = append(c.Stores, p)
	return p
}

// StoreDir returns the data directory of a store.
func (c *Cluster) StoreDir(store int) string {
	return filepath.Join(c.Dir, fmt.Sprintf("store-%d", store+1))
}

// Processes returns the stores and the schedulers.
func (c *Cluster) Processes() []*Process { return slices.Concat(c.Stores, c.Schedulers) }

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
		args := []string{
			"scheduler", "--client-urls", url(clients[i]), "--advertise-client-urls", url(c.pd[i]),
			"--peer-urls", url(peers[i]), "--advertise-peer-urls", peerURLs[i],
		}
		if c.setup.Unnamed {
			name = "scheduler"
		} else {
			args = append(args, "--name", name, "--initial-cluster", strings.Join(group, ","))
		}
		c.Schedulers = append(c.Schedulers, c.start(name, bin, append(args, c.setup.SchedulerFlags...)...))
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
	var env []string
	if args[0] == "store" {
		env = c.setup.StoreEnv
	}
	return startIn(c.t, env, filepath.Join(c.logs, name+".log"), bin, args)
}

// PD returns the schedulers' host:port for clients, separated by commas.
func (c *Cluster) PD() string { return strings.Join(c.pd, ",") }

// Endpoints is PD as a list.
func (c *Cluster) Endpoints() []string { return slices.Clone(c.pd) }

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
