//go:build e2e

// Package tls runs clusters with TLS like an administrator: with real processes, certificates in files, and
// the unmodified client.
package tls

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/config"

	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/rpc/authority"
	"github.com/shoal-kv/shoal/test/testkit/process"
)

const patience = time.Minute

// cluster has a proxy before each port that its members advertise, so the tap sees all data between them.
type cluster struct {
	*process.Cluster
	t               *testing.T
	bin, dir        string
	tap             *process.Tap
	members, client rpc.Files // the files of all members, and of the clients
}

// onlyThese accepts members and clients, and no other name that the authority has signed. Clients cannot act
// as members.
const onlyThese = "[security]\ncert-allowed-cn = [\"member\", \"client\"]\nmember-names = [\"member\"]\n"

func startCluster(t *testing.T, secret string) *cluster {
	c := &cluster{t: t, bin: process.Binary(t), dir: t.TempDir(), tap: process.NewTap(t, secret)}
	old := openAuthority(t, filepath.Join(c.dir, "old"))
	c.members, c.client = c.place("members"), c.place("client")
	copyFiles(t, issue(t, old, "member"), c.members)
	copyFiles(t, issue(t, old, "client"), c.client)
	settings := filepath.Join(c.dir, "security.toml")
	require.NoError(t, os.WriteFile(settings, []byte(onlyThese), 0o600))
	c.Cluster = process.Setup{
		Schedulers: 3, Stores: 3, Flags: []string{"--config", settings}, Members: c.members, Client: c.client, Tap: c.tap,
	}.Start(t, c.bin)
	return c
}

// place returns the names of files that are replaced during the test.
func (c *cluster) place(name string) rpc.Files {
	at := filepath.Join(c.dir, name)
	require.NoError(c.t, os.Mkdir(at, 0o700))
	return rpc.Files{
		CA: filepath.Join(at, "ca.pem"), Cert: filepath.Join(at, "cert.pem"),
		Key: filepath.Join(at, "key.pem"),
	}
}

// awaitChange waits until the schedulers accept a change, which requires that most of them are connected.
func (c *cluster) awaitChange() {
	c.t.Helper()
	require.Eventually(c.t, func() bool {
		_, err := c.ctl(c.client, "config", "set", "max-replicas", "3")
		return err == nil
	}, patience, 50*time.Millisecond, "the schedulers agree")
}

func openAuthority(t *testing.T, dir string) *authority.Authority {
	t.Helper()
	a, err := authority.Open(dir)
	require.NoError(t, err)
	return a
}

func issue(t *testing.T, a *authority.Authority, name string) rpc.Files {
	t.Helper()
	f, err := a.Issue(name, "127.0.0.1")
	require.NoError(t, err)
	return f
}

// copyFiles replaces a certificate, its key and its authority, one file after the other.
func copyFiles(t *testing.T, from, to rpc.Files) {
	t.Helper()
	concatenate(t, to.CA, from.CA)
	concatenate(t, to.Cert, from.Cert)
	concatenate(t, to.Key, from.Key)
}

func concatenate(t *testing.T, to string, from ...string) {
	t.Helper()
	var all []byte
	for _, name := range from {
		text, err := os.ReadFile(name)
		require.NoError(t, err)
		all = append(all, text...)
	}
	require.NoError(t, files.Write(to, all, 0o600))
}

// clientConfig returns a certificate in the form of the client library.
func clientConfig(f rpc.Files) config.Security { return config.NewSecurity(f.CA, f.Cert, f.Key, nil) }
