//go:build e2e

package year

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// cluster has the processes and their files. Unlike in a process.Cluster, members come and go, and each start
// writes the present configuration.
type cluster struct {
	t         *testing.T
	bin       string // the installed release
	dir, logs string
	network   *network
	secrets   *secrets
	admin     *http.Client

	schedulers, stores     []*member
	gateway, spool, backup *member
	// everyone also has the members that were removed.
	everyone []*member
	// answered is the index of the scheduler that has answered last.
	answered int
}

// member is a scheduler, a store or a service.
type member struct {
	*process.Process
	kind, name, dir string
	// ports has the port for clients, and for a scheduler then the port for its peers.
	ports   []port
	proxies []io.Closer
	// url is that of its HTTP server, without a proxy. The backup service has none.
	url  string
	args func() []string
	// group is the flag with which a scheduler finds its group.
	group string
	// up is set while the process must run, and logChecked is the length of its log at the last check.
	up         bool
	logChecked int
}

func startCluster(t *testing.T, bin string) *cluster {
	c := &cluster{t: t, bin: bin, dir: t.TempDir(), logs: t.ArtifactDir(), network: newNetwork(t), secrets: newSecrets(t)}
	c.admin = c.secrets.httpClient("admin")
	for range 3 {
		c.addScheduler()
	}
	for range 4 {
		c.addStore()
	}
	c.found()
	for _, name := range []string{"admin", "gateway", "backup"} {
		c.ctl("access", "grant", name, "admin")
	}
	for _, keyspace := range []string{"bank", "cache", "web"} {
		c.awaitCtl("keyspace", "create", keyspace)
		c.ctl("keyspace", "limit", keyspace, "--space", "1GiB", "--requests", "5000")
		c.ctl("access", "grant", "program", "write", "--keyspace", keyspace)
		c.ctl("access", "grant", "watcher", "read", "--keyspace", keyspace)
	}
	c.ctl("access", "grant", "spool", "write", "--keyspace", "web")
	c.ctl("access", "audit")
	c.awaitCtl("access", "enforce")
	c.ctl("config", "set", "split-merge-interval", "30s")
	c.ctl("config", "set", "max-merge-region-keys", "60")
	c.ctl("backup", "--new-key", c.backupKey())
	c.addServices()
	c.start(c.services()...)
	return c
}

// found starts the schedulers and stores as a new cluster.
func (c *cluster) found() {
	var group []string
	for _, m := range c.schedulers {
		group = append(group, m.name+"=https://"+m.ports[1].advertised)
	}
	for _, m := range c.schedulers {
		m.group = "--initial-cluster=" + strings.Join(group, ",")
	}
	c.start(c.members()...)
	for _, m := range c.members() {
		c.awaitReady(m)
	}
	c.awaitCtl("store", "limit", "all", "600")
	c.awaitSettled()
}

func (c *cluster) members() []*member  { return slices.Concat(c.schedulers, c.stores) }
func (c *cluster) services() []*member { return []*member{c.gateway, c.spool, c.backup} }
func (c *cluster) backupKey() string   { return filepath.Join(c.dir, "backups.age") }

// pd returns the addresses of the present schedulers, separated by commas.
func (c *cluster) pd() string {
	var all []string
	for _, m := range c.schedulers {
		all = append(all, m.addr())
	}
	return strings.Join(all, ",")
}

func (m *member) addr() string { return m.ports[0].advertised }

func (c *cluster) add(kind string, ports int) *member {
	name := fmt.Sprintf("%s-%d", kind, len(c.everyone)+1)
	m := &member{kind: kind, name: name, dir: filepath.Join(c.dir, name)}
	for range ports {
		at := process.FreeAddresses(c.t, 2)
		m.ports = append(m.ports, port{at[0], at[1]})
	}
	c.everyone = append(c.everyone, m)
	return m
}

func (c *cluster) addScheduler() *member {
	m := c.add("scheduler", 2)
	m.url = "https://" + m.ports[0].own
	m.args = func() []string {
		return append([]string{
			"scheduler", "--name", m.name, m.group, "--client-urls", m.url, "--advertise-client-urls", "https://" + m.addr(),
			"--peer-urls", "https://" + m.ports[1].own, "--advertise-peer-urls", "https://" + m.ports[1].advertised,
		}, c.configure(m, `gc.life-time = "2m"`)...)
	}
	c.schedulers = append(c.schedulers, m)
	return m
}

// storeConfig has small regions, so that a light load splits and merges them.
const storeConfig = `memory-usage-limit = "1GiB"
storage = { api-version = 2, reserve-space = "50MiB", ttl-check-poll-interval = "1m" }
raftstore = { consistency-check-interval = "5m", pd-store-heartbeat-tick-interval = %q }
coprocessor = { region-max-keys = 600, region-split-keys = 400, region-max-size = "192KiB", region-split-size = "128KiB" }`

func (c *cluster) addStore() *member {
	m, status := c.add("store", 1), process.FreeAddresses(c.t, 1)[0]
	m.url = "https://" + status
	m.args = func() []string {
		return append([]string{
			"store", "--pd", c.pd(), "--addr", m.ports[0].own, "--advertise-addr", m.addr(), "--status-addr", status,
			"--capacity", "8GiB", // or the health would depend on how full the machine's disk is
		}, c.configure(m, fmt.Sprintf(storeConfig, size.Pick("1s", "10s")))...)
	}
	c.stores = append(c.stores, m)
	return m
}

// configure writes the configuration of a scheduler or store, and returns the flags that both kinds have.
func (c *cluster) configure(m *member, config string) []string {
	file := m.dir + ".toml"
	require.NoError(c.t, files.Write(file, []byte(config+c.secrets.config()), 0o600))
	return append(c.secrets.flags("member"), "--config", file, "--data-dir", m.dir)
}

func (c *cluster) addServices() {
	at := process.FreeAddresses(c.t, 2)
	c.gateway, c.spool, c.backup = c.add("gateway", 0), c.add("spool", 0), c.add("backup", 0)
	c.gateway.url, c.spool.url = "https://"+at[0], "http://"+at[1]
	runs := func(m *member, args ...string) {
		m.args = func() []string { return slices.Concat(args, c.secrets.flags(m.kind), []string{"--pd", c.pd()}) }
	}
	runs(c.gateway, "http", "--addr", at[0], "--drain", "1s")
	runs(c.spool, "spool", "--addr", at[1], "--data-dir", c.spool.dir, "--keyspace", "web", "--retry-max-interval", "3s",
		"--master-key", c.secrets.newKey())
	runs(c.backup, "ctl", "backup", c.backup.dir, "--every", "1m", "--retain", "10m", "--log",
		"--crypter.key-file", c.backupKey())
}

func (c *cluster) start(members ...*member) {
	for _, m := range members {
		if m.Process == nil {
			m.Process = process.Start(c.t, filepath.Join(c.logs, m.name+".log"), c.bin, m.args()...)
		} else {
			m.Bin, m.Args = c.bin, m.args()
			m.Start()
		}
		m.up = true
		for _, p := range m.ports {
			m.proxies = append(m.proxies, c.network.serve(p, m.ID()))
		}
	}
}

func (c *cluster) kill(members ...*member) { c.end((*process.Process).Kill, members) }
func (c *cluster) stop(members ...*member) { c.end((*process.Process).Stop, members) }

func (c *cluster) end(how func(*process.Process), members []*member) {
	var ending sync.WaitGroup
	for _, m := range members {
		ending.Go(func() {
			how(m.Process)
			for _, proxy := range m.proxies {
				proxy.Close()
			}
			m.up, m.proxies = false, nil
		})
	}
	ending.Wait()
}

// destroy kills members, and empties their disks.
func (c *cluster) destroy(members ...*member) {
	c.kill(members...)
	for _, m := range members {
		require.NoError(c.t, os.RemoveAll(m.dir))
	}
}

// retire stops a member that was removed from the cluster.
func (c *cluster) retire(m *member) {
	c.stop(m)
	same := func(other *member) bool { return other == m }
	c.schedulers, c.stores = slices.DeleteFunc(c.schedulers, same), slices.DeleteFunc(c.stores, same)
}
