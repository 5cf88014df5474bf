//go:build e2e

package compat

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/log"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/config"
	"github.com/tikv/client-go/v2/rawkv"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/rpc/authority"
	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/testkeys"
)

// requestTimeout limits each wait of a test; on an idle machine every wait takes only seconds.
const requestTimeout = 2 * time.Minute

// cluster is a scheduler and three stores, in the rig. Each is a separate process and may run its
// own build.
type cluster struct {
	*process.Cluster
	t *testing.T
	// certificates has those of "member" for the processes, "root" for the administrator and "shop" for a
	// client. It is empty without TLS.
	certificates map[string]rpc.Files
	security     rpc.Security // of the administrator
	// release is set while a release writes its test data.
	release feature.Release
}

// setup is what a cluster needs at each start, besides its data.
type setup struct {
	storeFlags []string
	// tls gives each start certificates of a new authority, so the test data has no key and never expires.
	tls bool
	// encrypted gives all processes a master key, which is the same at each start.
	encrypted bool
}

// start is setup.start for the default setup.
func start(t *testing.T, bin, dir string) *cluster { return setup{}.start(t, bin, dir) }

// start runs a cluster of bin on dir, which may be empty or have another cluster's data. The cluster listens
// on free ports and registers them, whatever addresses were registered before.
func (s setup) start(t *testing.T, bin, dir string) *cluster {
	c := &cluster{t: t}
	if s.tls {
		c.certificates = issue(t, "member", "root", "shop")
	}
	var err error
	c.security, err = rpc.NewSecurity(c.certificates["root"], zap.NewNop())
	require.NoError(t, err)
	var flags []string
	if s.encrypted {
		flags = []string{"--master-key", testkeys.File(t, "release")}
	}
	c.Cluster = process.Setup{
		Schedulers: 1, Unnamed: true, Stores: 3, Dir: dir, Flags: flags, StoreFlags: s.storeFlags,
		Members: c.certificates["member"], Client: c.certificates["root"],
		PrepareStore: func(i int, _ string) []string { return []string{"--labels", fmt.Sprintf("zone=z%d", i+1)} },
	}.Start(t, bin)
	return c
}

// issue returns certificates of a new authority, by name.
func issue(t *testing.T, names ...string) map[string]rpc.Files {
	a, err := authority.Open(filepath.Join(t.TempDir(), "authority"))
	require.NoError(t, err)
	certificates := map[string]rpc.Files{}
	for _, name := range names {
		certificates[name], err = a.Issue(name, "127.0.0.1")
		require.NoError(t, err)
	}
	return certificates
}

// flagsOf returns the flags that select a certificate; none without TLS.
func (c *cluster) flagsOf(name string) []string {
	f, ok := c.certificates[name]
	if !ok {
		return nil
	}
	return []string{"--cacert", f.CA, "--cert", f.Cert, "--key", f.Key}
}

// kill ends all processes without warning.
func (c *cluster) kill() {
	for _, p := range c.Processes() {
		p.Kill()
	}
}

func (c *cluster) wait(what string, holds func() bool) {
	c.t.Helper()
	require.Eventually(c.t, holds, requestTimeout, 50*time.Millisecond, what)
}

// get reads JSON from the scheduler. It returns false without a valid answer.
func (c *cluster) get(path string, into any) bool {
	body, code := c.Request(http.MethodGet, "http://"+c.PD()+"/pd/api/v1"+path, "")
	return code == http.StatusOK && json.Unmarshal(body, into) == nil
}

func (c *cluster) post(path, body string) {
	c.t.Helper()
	answer, code := c.Request(http.MethodPost, "http://"+c.PD()+"/pd/api/v1"+path, body)
	require.Equal(c.t, http.StatusOK, code, "%s %s: %s", path, body, answer)
}

// TestMain replaces the logger of the client library by one that writes nothing. The library needs a logger,
// because it reads the logger's level.
func TestMain(m *testing.M) {
	log.ReplaceGlobals(zap.NewNop(), &log.ZapProperties{Level: zap.NewAtomicLevel()})
	m.Run()
}

func (c *cluster) client() *rawkv.Client {
	client, err := rawkv.NewClient(context.Background(), c.Endpoints(), config.DefaultConfig().Security)
	require.NoError(c.t, err)
	c.t.Cleanup(func() { _ = client.Close() })
	return client
}

// ctl runs a command of bin against the cluster, as its administrator.
func (c *cluster) ctl(bin string, args ...string) (string, error) {
	return c.ctlAs("root", bin, args...)
}

// ctlJSON reads the answer to a command of the scheduler's build, which must succeed.
func (c *cluster) ctlJSON(into any, args ...string) {
	c.t.Helper()
	out, err := c.ctl(c.Scheduler.Bin, append(args, "-o", "json")...)
	require.NoError(c.t, err)
	require.NoError(c.t, json.Unmarshal([]byte(out), into), out)
}

// ctlAs is ctl with another certificate.
func (c *cluster) ctlAs(name, bin string, args ...string) (string, error) {
	var errs strings.Builder
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, bin, slices.Concat([]string{"ctl", "--pd", c.PD()}, c.flagsOf(name), args)...)
	cmd.Stderr = &errs
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("ctl %s: %w: %s", strings.Join(args, " "), err, errs.String())
	}
	return string(out), err
}
