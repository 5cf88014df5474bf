//go:build e2e

package access

import (
	"bufio"
	"context"
	"crypto/tls"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"

	"github.com/shoal-kv/shoal/audit"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// copyOf returns files that stay when the authority issues the same name again.
func copyOf(t *testing.T, f rpc.Files) rpc.Files {
	for _, name := range []*string{&f.Cert, &f.Key} {
		text, err := os.ReadFile(*name)
		require.NoError(t, err)
		*name = filepath.Join(t.TempDir(), filepath.Base(*name))
		require.NoError(t, os.WriteFile(*name, text, 0o600))
	}
	return f
}

// request returns a connection on which a port has answered a request.
func request(as rpc.Security, addr string) (*tls.Conn, error) {
	conn, err := tls.Dial("tcp", addr, as.ClientConfig())
	if err != nil {
		return nil, err
	}
	_, _ = io.WriteString(conn, "GET /version HTTP/1.1\r\nHost: a\r\n\r\n") // reading shows the reason
	res, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		_ = conn.Close()
		return nil, err
	}
	return conn, res.Body.Close()
}

// refuses requires that a port serves one key, and not another one.
func (c *cluster) refuses(addr string, stolen, renewed rpc.Security) {
	require.Eventually(c.t, func() bool {
		conn, err := request(renewed, addr)
		return err == nil && conn.Close() == nil
	}, testTimeout, 20*time.Millisecond, addr)
	_, err := request(stolen, addr)
	require.ErrorContains(c.t, err, "bad certificate", addr)
}

// openEverywhere opens a connection or a stream on each port of the cluster, and on other ones. Each function
// returns when one has ended. Only the servers end them, which those of rpc.Dial would not show.
func (c *cluster) openEverywhere(ctx context.Context, as rpc.Security, others ...string) (waits []func() error) {
	for _, addr := range slices.Concat(c.Endpoints(), c.Status, others) {
		var conn *tls.Conn
		require.Eventually(c.t, func() bool { conn, _ = request(as, addr); return conn != nil }, testTimeout,
			20*time.Millisecond)
		context.AfterFunc(ctx, func() { _ = conn.Close() })
		waits = append(waits, func() error { _, err := conn.Read(make([]byte, 1)); return err })
	}
	secure := grpc.WithTransportCredentials(credentials.NewTLS(as.ClientConfig()))
	store, err := grpc.NewClient(c.Addrs[0], secure)
	require.NoError(c.t, err)
	follower, err := grpc.NewClient(c.follower(), secure)
	require.NoError(c.t, err)
	c.t.Cleanup(func() { _, _ = store.Close(), follower.Close() })
	watch, err := grpc_health_v1.NewHealthClient(store).Watch(ctx, &grpc_health_v1.HealthCheckRequest{})
	require.NoError(c.t, err)
	_, err = watch.Recv()
	require.NoError(c.t, err)

	var group api.Members
	require.True(c.t, c.Ask(api.Prefix+"/members", &group))
	tso, err := pdpb.NewPDClient(follower).Tso(
		metadata.AppendToOutgoingContext(ctx, "pd-forwarded-host", group.Leader.ClientURLs[0]))
	require.NoError(c.t, err)
	header := &pdpb.RequestHeader{ClusterId: group.Header.ClusterID}
	require.NoError(c.t, tso.Send(&pdpb.TsoRequest{Header: header, Count: 1}))
	_, err = tso.Recv()
	require.NoError(c.t, err)
	return append(waits, func() error { _, err := watch.Recv(); return err },
		func() error { _, err := tso.Recv(); return err })
}

// requireEnds waits until connections have ended. None may end before a moment, nor at full size more than 15
// seconds after it.
func (c *cluster) requireEnds(ctx context.Context, waits []func() error, from time.Time) {
	errs, ends := make([]error, len(waits)), make([]time.Time, len(waits))
	var waiting sync.WaitGroup
	for i, wait := range waits {
		waiting.Go(func() { errs[i], ends[i] = wait(), time.Now() })
	}
	waiting.Wait()
	require.NoError(c.t, ctx.Err(), "a connection stays open: %v", errs)
	for i, err := range errs {
		require.Error(c.t, err, "connection %d", i)
		require.WithinRange(c.t, ends[i], from, from.Add(size.Pick(time.Hour, 15*time.Second)), "connection %d", i)
	}
}

// A revocation holds without any grant, on every port, and after restarts while no scheduler leads.
func TestARevokedKeyIsRefusedEverywhere(t *testing.T) {
	c := start(t, process.Setup{Schedulers: 2, Stores: 1, StoreFlags: quickHeartbeats(t)})
	ctx, cancel := context.WithTimeout(t.Context(), 2*testTimeout)
	defer cancel()
	stolenFiles := copyOf(t, c.shop)
	stolen, renewed, own := c.as(stolenFiles), c.as(c.issue("shop")), c.issue("spool")
	spoolAddr, dir := process.FreeAddresses(t, 1)[0], t.TempDir()
	spool := process.Start(t, filepath.Join(dir, "log"), c.bin, "spool",
		"--config", configured(t, "[security]\nclient-names = [\"shop\"]\n")[1], "--addr", spoolAddr, "--pd", c.PD(),
		"--data-dir", dir, "--cacert", own.CA, "--cert", own.Cert, "--key", own.Key)
	waits := c.openEverywhere(ctx, stolen, spoolAddr)
	c.Run("spool", "status", "--addr", "https://"+spoolAddr, "--cert", c.shop.Cert, "--key", c.shop.Key)
	c.refuses(spoolAddr, c.as(c.root), renewed) // its name is not listed

	for file, user := range map[string]string{c.root.Cert: "this request", c.root.CA: "scheduler scheduler-2, store "} {
		out, err := c.Command("ctl", "access", "revoke-cert", file).CombinedOutput()
		require.Error(t, err)
		require.Contains(t, string(out), user)
	}
	revoked := time.Now()
	out := c.Run("ctl", "access", "revoke-cert", stolenFiles.Cert)
	require.Contains(t, out, stolen.Keys()[0])
	require.Contains(t, out, "these schedulers have not confirmed")
	c.requireEnds(ctx, waits, revoked)
	peers := strings.TrimPrefix(c.Scheduler.Args[slices.Index(c.Scheduler.Args, "--peer-urls")+1], "https://")
	for _, addr := range append(c.Endpoints(), c.Status[0], spoolAddr, peers) {
		c.refuses(addr, stolen, renewed)
	}
	require.Eventually(t, func() bool {
		return slices.ContainsFunc(c.auditLog("--refusals"), func(r audit.Record) bool {
			return r.Key == stolen.Keys()[0] && r.Action == "connect with a revoked key"
		})
	}, testTimeout, 100*time.Millisecond)

	spool.Stop()
	c.Stores[0].Kill()
	c.Scheduler.Stop()
	c.Schedulers[1].Kill()
	c.Scheduler.Start()
	spool.Start()
	c.Stores[0].Start()
	c.refuses(peers, stolen, renewed)
	c.refuses(spoolAddr, stolen, renewed)
	c.Schedulers[1].Start()
	c.refuses(c.Status[0], stolen, renewed)

	c.Run("ctl", "access", "revoke-cert", stolen.Keys()[0], "--undo")
	require.Eventually(t, func() bool {
		conn, err := request(stolen, c.Status[0])
		return err == nil && conn.Close() == nil
	}, testTimeout, 20*time.Millisecond)
}
