//go:build e2e

package tls

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pingcap/log"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/config"
	"github.com/tikv/client-go/v2/rawkv"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/test/testkit/process"
)

const secret = "a text that only members and clients may read"

// A cluster of processes with TLS on every port serves the unmodified client, explains each mistake, and
// accepts new certificates and a new authority under load, while an observer between its members can read no
// key and no value.
func TestClusterWithTLS(t *testing.T) {
	log.ReplaceGlobals(zap.NewNop(), &log.ZapProperties{Level: zap.NewAtomicLevel()}) // the client's logger is global
	c := startCluster(t, secret)
	t.Run("mistakes", func(t *testing.T) { testMistakes(t, c) })
	t.Run("shell", func(t *testing.T) { testShellClosesConnections(t, c) })
	t.Run("replacement", func(t *testing.T) { testReplacement(t, c) })
	c.tap.RequireHidden()
}

// ctl runs a command of `shoal ctl` with a client's certificate.
func (c *cluster) ctl(files rpc.Files, args ...string) (string, error) {
	cmd := exec.Command(c.bin, append([]string{"ctl", "--pd", c.PD()}, args...)...)
	if files.Enabled() {
		cmd.Args = append(cmd.Args, "--cacert", files.CA, "--cert", files.Cert, "--key", files.Key)
	}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// said waits until one of the processes has logged a text.
func said(t *testing.T, text string, processes ...*process.Process) {
	t.Helper()
	require.Eventually(t, func() bool {
		for _, p := range processes {
			if strings.Contains(p.Output(), text) {
				return true
			}
		}
		return false
	}, patience, 50*time.Millisecond, "no process says %q", text)
}

func testMistakes(t *testing.T, c *cluster) {
	at := process.FreeAddresses(t, 2)
	plain := process.Start(t, filepath.Join(c.dir, "plain.log"), c.bin, "store", "--pd", c.PD(), "--addr", at[0],
		"--status-addr", at[1], "--data-dir", t.TempDir())
	old := openAuthority(t, filepath.Join(c.dir, "old"))
	expired, err := old.IssueUntil(time.Now().Add(-time.Minute), "expired", "127.0.0.1")
	require.NoError(t, err)
	stranger := issue(t, openAuthority(t, t.TempDir()), "stranger")
	stranger.CA = filepath.Join(t.TempDir(), "both.pem") // it trusts the cluster, but not vice versa
	concatenate(t, stranger.CA, old.CA(), filepath.Join(filepath.Dir(stranger.Cert), "ca.pem"))
	for _, tc := range []struct {
		files             rpc.Files
		client, scheduler string
	}{
		{rpc.Files{}, "This port speaks TLS", "the client speaks plain text"},
		{stranger, "unknown certificate authority", "the client's certificate 'stranger' is refused"},
		{expired, "expired certificate", "certificate has expired"},
		{issue(t, old, "guest"), "does not allow its name", `the name \"guest\" of the client's certificate is not among`},
	} {
		out, err := c.ctl(tc.files, "store")
		require.Error(t, err, out)
		require.Contains(t, out, tc.client)
		logged := func(p *process.Process) bool { return strings.Contains(p.Output(), tc.scheduler) }
		require.Eventually(t, func() bool {
			_, _ = c.ctl(tc.files, "store") // after the first ten refusals, a process logs only one in a second
			return slices.ContainsFunc(c.Schedulers, logged)
		}, patience, 50*time.Millisecond, "no scheduler says %q", tc.scheduler)
	}

	said(t, "This port speaks TLS", plain)
	plain.Kill()

	at = process.FreeAddresses(t, 2)
	guest := process.Start(t, filepath.Join(c.dir, "guest.log"), c.bin, "store", "--pd", c.PD(), "--addr", at[0],
		"--status-addr", at[1], "--data-dir", t.TempDir(), "--cacert", c.client.CA, "--cert", c.client.Cert, "--key", c.client.Key)
	said(t, "is for the stores and schedulers of the cluster, and certificate 'client' belongs to none", guest)
	guest.Kill()
}

// load puts and gets until stop is called, and fails the test at the first error.
func load(t *testing.T, client *rawkv.Client) (done *atomic.Int64, stop func()) {
	done = new(atomic.Int64)
	ctx, cancel := context.WithCancel(context.Background())
	var working sync.WaitGroup
	for i := range 8 {
		working.Go(func() {
			for n := 0; ctx.Err() == nil && !t.Failed(); n++ {
				key, value := fmt.Appendf(nil, "%s %d", secret, i), fmt.Appendf(nil, "%d %s", n, secret)
				limited, end := context.WithTimeout(context.Background(), patience)
				err := client.Put(limited, key, value)
				var got []byte
				if err == nil {
					got, err = client.Get(limited, key)
				}
				end()
				if err != nil || string(got) != string(value) {
					t.Errorf("after %d writes: got %q, %v", n, got, err)
				}
				done.Add(1)
			}
		})
	}
	return done, func() { cancel(); working.Wait() }
}

// testReplacement replaces the authority in the order of the administrators' guide: all processes know the
// new authority before it signs anything, and the old one is removed last. After each step all connections
// are cut, so that the running members and the client connect again.
func testReplacement(t *testing.T, c *cluster) {
	old, next := openAuthority(t, filepath.Join(c.dir, "old")), openAuthority(t, filepath.Join(c.dir, "new"))
	concatenate(t, c.client.CA, old.CA(), next.CA()) // the client library reads this file only once
	defer config.UpdateGlobal(func(g *config.Config) { g.Security = clientConfig(c.client) })()
	client, err := rawkv.NewClient(context.Background(), strings.Split(c.PD(), ","), clientConfig(c.client))
	require.NoError(t, err)
	defer client.Close()
	done, stop := load(t, client)
	defer stop()
	connectAnew := func() {
		c.tap.Cut()
		c.awaitChange()
		before := done.Load()
		require.Eventually(t, func() bool { return done.Load() > before+200 || t.Failed() }, patience, 10*time.Millisecond,
			"the clients go on")
	}
	connectAnew()
	c.Split(secret + " 4") // now the schedulers also know a key

	concatenate(t, c.members.CA, old.CA(), next.CA())
	connectAnew()
	copyPair(t, issue(t, next, "member"), c.members)
	copyPair(t, issue(t, next, "client"), c.client)
	connectAnew()
	concatenate(t, c.members.CA, next.CA())
	connectAnew()
	stop()

	fresh := issue(t, next, "client")
	out, err := c.ctl(fresh, "kv", "get", secret+" 0")
	require.NoError(t, err, out)
	require.Contains(t, out, secret)
	former := issue(t, old, "client")
	former.CA = c.client.CA
	out, err = c.ctl(former, "store")
	require.Error(t, err)
	require.Contains(t, out, "unknown certificate authority")
}

func copyPair(t *testing.T, from, to rpc.Files) {
	t.Helper()
	concatenate(t, to.Cert, from.Cert)
	concatenate(t, to.Key, from.Key)
}
