//go:build e2e

package access

import (
	"context"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/rawkv"

	"github.com/shoal-kv/shoal/audit"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// The parts share a cluster that takes names from URIs. Those after Expiry run with enforced grants.
func TestCertificatesAndRecords(t *testing.T) {
	const security = "[security]\ncert-name = [\"uri-san\", \"cn\"]\nmember-names = [\"member\"]\n"
	c := start(t, process.Setup{
		Schedulers: 2, Stores: 1, SchedulerFlags: configured(t, security),
		StoreFlags: configured(t, security+"[raftstore]\npd-store-heartbeat-tick-interval = \"200ms\"\n"),
	})
	c.testExpiry()
	c.testNames()
	c.testAFloodOfRefusals()
	c.testAKillWithinAChange()
}

// testExpiry requires that every port ends its connections when their certificate expires.
func (c *cluster) testExpiry() {
	ctx, cancel := context.WithTimeout(c.t.Context(), 2*testTimeout)
	defer cancel()
	renewed, began := c.as(c.shop), time.Now()
	c.openEverywhere(ctx, renewed) // shows how long the next certificate must live on this machine
	end := time.Now().Add(5*time.Second + min(10*time.Since(began), testTimeout/2)).Truncate(time.Second)
	files, err := c.authority.IssueUntil(end, "brief")
	require.NoError(c.t, err)
	brief := c.as(files)
	c.requireEnds(ctx, c.openEverywhere(ctx, brief), end)
	for _, addr := range append(c.Endpoints(), c.Status[0]) {
		_, err := request(brief, addr)
		require.ErrorContains(c.t, err, "expired certificate", addr)
		conn, err := request(renewed, addr)
		require.NoError(c.t, err, addr)
		require.NoError(c.t, conn.Close())
	}
	c.awaitRecord(func(r audit.Record) bool {
		return r.Caller == "brief" && r.Action == "stay connected with an expired certificate"
	}, "--refusals")
}

func (c *cluster) awaitRecord(is func(audit.Record) bool, flags ...string) {
	require.Eventually(c.t, func() bool {
		return c.Command("ctl", "audit-log").Run() == nil && slices.ContainsFunc(c.auditLog(flags...), is)
	}, testTimeout, 100*time.Millisecond)
}

// awaitGrants waits until the stores follow the latest grants.
func (c *cluster) awaitGrants() {
	require.Eventually(c.t, func() bool {
		return !strings.Contains(c.Run("ctl", "access", "list", "-o", "json"), "unconfirmed")
	}, testTimeout, 100*time.Millisecond)
}

// testNames requires that a URI counts for grants, for members and in the audit log, also through a scheduler
// that forwards. The common name beside it does not.
func (c *cluster) testNames() {
	const shop, ops = "spiffe://example.org/shop", "spiffe://example.org/ops"
	named := func(file, commonName string, uris ...string) rpc.Files {
		template := &x509.Certificate{Subject: pkix.Name{CommonName: commonName}}
		for _, uri := range uris {
			u, err := url.Parse(uri)
			require.NoError(c.t, err)
			template.URIs = append(template.URIs, u)
		}
		files, err := c.authority.IssueAs(file, template)
		require.NoError(c.t, err)
		return files
	}
	for _, command := range []string{
		"keyspace create shop", "access grant root admin", "access grant uri:" + ops + " admin",
		"access grant uri:" + shop + " write --keyspace shop", "access audit",
	} {
		c.Run(append([]string{"ctl"}, strings.Fields(command)...)...)
	}
	require.Eventually(c.t, func() bool { return c.Command("ctl", "access", "enforce").Run() == nil }, testTimeout,
		100*time.Millisecond)
	c.awaitGrants()

	for _, commonName := range []string{"root", "member"} {
		team := named("team", commonName, shop)
		out, err := c.ctlAs(team, "kv put --txn=false --keyspace shop a 1")
		require.NoError(c.t, err, out)
		for _, addr := range []string{c.follower(), c.Status[0]} {
			code, text := c.send(c.as(team).HTTPClient(), addr, "GET /debug/pprof/", strings.NewReplacer())
			require.Equal(c.t, http.StatusForbidden, code, addr)
			require.Contains(c.t, text, "uri:"+shop)
		}
	}
	code, text := c.send(c.as(named("ops", "", ops)).HTTPClient(), c.follower(), "DELETE "+api.Prefix+"/operators",
		strings.NewReplacer())
	require.Equal(c.t, http.StatusOK, code, text)
	c.awaitRecord(func(r audit.Record) bool { return r.Caller == "uri:"+ops && r.Via != "" })

	for _, ambiguous := range []rpc.Files{named("both", "root", shop, ops), named("poser", "uri:"+ops)} {
		for _, addr := range append(c.Endpoints(), c.Status[0]) {
			c.refuses(addr, c.as(ambiguous), c.as(c.root))
		}
	}
}

// testAFloodOfRefusals requires that refusals with long paths stop no heartbeats, and fill no disk.
func (c *cluster) testAFloodOfRefusals() {
	guest, long := c.as(c.issue("guest")).HTTPClient(), strings.Repeat("x", 2000)
	ports := append(c.Endpoints(), c.Status[0])
	for i := range size.Pick(600, 100_000) {
		code, text := c.send(guest, ports[i%len(ports)], fmt.Sprint("GET /debug/pprof/", i, long), strings.NewReplacer())
		require.Equal(c.t, http.StatusForbidden, code, text)
	}
	c.Run("ctl", "access", "grant", "later", "monitor")
	c.awaitGrants() // the store confirms them in a heartbeat
	c.awaitRecord(func(r audit.Record) bool { return r.Caller == "guest" }, "--refusals")
	info, err := os.Stat(filepath.Join(c.StoreDir(0), "audit", "refusals.log"))
	require.NoError(c.t, err)
	require.Less(c.t, info.Size(), int64(32<<10))
}

// testAKillWithinAChange kills a store whose handler waits for the end of a request.
func (c *cluster) testAKillWithinAChange() {
	conn, err := request(c.as(c.root), c.Status[0])
	require.NoError(c.t, err)
	defer conn.Close()
	const body = `{"raftstore.raft-log-gc-count-limit":"1234"}`
	_, err = io.WriteString(conn, "POST /config HTTP/1.1\r\nHost: a\r\nContent-Length: 1000\r\n\r\n"+body)
	require.NoError(c.t, err)
	require.Eventually(c.t, func() bool {
		text, _ := os.ReadFile(filepath.Join(c.StoreDir(0), "audit", "audit.log"))
		return strings.Contains(string(text), "count-limit")
	}, testTimeout, 10*time.Millisecond)
	c.Stores[0].Kill()
	c.Stores[0].Start()
	c.awaitRecord(func(r audit.Record) bool { return r.Caller == "root" && r.New == body && r.Outcome == audit.Unknown })
}

// The members' certificate is renewed, and the old one expires while a client writes.
func TestRenewedMembersLoseNoWrite(t *testing.T) {
	size.OnlyFull(t)
	c := start(t, process.Setup{Schedulers: 3, Stores: 3})
	end := time.Now().Add(30 * time.Second)
	_, err := c.authority.IssueUntil(end, "member", "127.0.0.1")
	require.NoError(t, err)
	for _, p := range c.Processes() {
		p.Kill()
	}
	for _, p := range c.Processes() {
		p.Start()
	}
	c.WaitWhole()
	ctx, cancel := context.WithTimeout(t.Context(), 3*testTimeout)
	defer cancel()
	client, err := rawkv.NewClient(ctx, c.Endpoints(), c.security())
	require.NoError(t, err)
	defer client.Close()
	key := func(i int) []byte { return fmt.Append(nil, i) }
	require.NoError(t, client.Put(ctx, key(0), key(0)))
	c.issue("member")
	require.True(t, time.Now().Before(end), "the machine is too slow for this test")

	written := 1
	for tick := time.Tick(20 * time.Millisecond); time.Since(end) < 10*time.Second; <-tick {
		require.NoError(t, client.Put(ctx, key(written), key(written)))
		written++
	}
	for i := range written {
		value, err := client.Get(ctx, key(i))
		require.NoError(t, err)
		require.Equal(t, key(i), value)
	}
	require.Contains(t, c.Stores[0].Output(), "the certificate files were replaced")
	c.WaitWhole()
}
