//go:build e2e

package access

import (
	"context"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/rawkv"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/usage"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/test/testkit/process"
)

// The certificate "shop" may use only some prefixes of a keyspace. Processes that restart while the
// schedulers have no majority do not allow it more.
func TestPrefixesAndRestarts(t *testing.T) {
	c := start(t, process.Setup{Schedulers: 2, Stores: 1, StoreFlags: quickHeartbeats(t)})
	ctx, cancel := context.WithTimeout(t.Context(), 2*testTimeout)
	defer cancel()
	for _, command := range []string{
		"keyspace create shop", "access grant root admin", "access grant shop write --keyspace shop --prefix img/",
		"access grant shop read --keyspace shop --prefix doc/", "access audit", "access enforce",
	} {
		c.Run(append([]string{"ctl"}, strings.Fields(command)...)...)
	}
	raw, err := c.raw("shop")
	require.NoError(t, err)
	defer raw.Close()
	require.Eventually(t, func() bool {
		_, err := raw.Get(ctx, []byte("a"))
		return err != nil && strings.Contains(err.Error(), "permission denied")
	}, testTimeout, 50*time.Millisecond, "the store enforces the grants after its next heartbeat")
	c.testPrefixes(ctx, raw)
	shop, err := rpc.NewSecurity(c.shop, zap.NewNop())
	require.NoError(t, err)
	c.testStatusPort(shop)

	// Only a scheduler that knows the grants can follow them alone. It saves what it knows every 100 ms, and
	// when it stops.
	peers := c.Scheduler.Args[slices.Index(c.Scheduler.Args, "--peer-urls")+1]
	require.Eventually(t, func() bool {
		code, _ := c.page(shop, peers+"/members")
		return code == http.StatusForbidden
	}, testTimeout, 20*time.Millisecond)
	c.Stores[0].Kill()
	c.Scheduler.Stop()
	c.Schedulers[1].Kill()
	c.Stores[0].Start() // it opens no port before a scheduler answers
	c.Scheduler.Start() // it waits for the other one
	code, text := c.page(shop, peers+"/members")
	require.Equal(t, http.StatusForbidden, code, text)
	require.Contains(t, text, "belongs to none")
	c.Schedulers[1].Start()
	c.testFirstAnswer(ctx, shop)
	c.testStatusPort(shop)
}

func (c *cluster) testPrefixes(ctx context.Context, raw *rawkv.Client) {
	scan := func(start, end string) error {
		_, _, err := raw.Scan(ctx, []byte(start), []byte(end), 10)
		return err
	}
	value := []byte("v")
	require.NoError(c.t, raw.Put(ctx, []byte("img/1"), value))
	require.NoError(c.t, scan("img/", "img0"))
	require.NoError(c.t, scan("doc/", "doc0"))
	_, batch := raw.BatchGet(ctx, [][]byte{[]byte("img/1"), []byte("other")})
	for name, err := range map[string]error{
		"put where it may read": raw.Put(ctx, []byte("doc/1"), value),
		"put beside":            raw.Put(ctx, []byte("img0"), value),
		"batch get":             batch,
		"scan to the end":       scan("img/", ""),
		"scan over both":        scan("doc/", "img0"),
		"delete range":          raw.DeleteRange(ctx, []byte("img/"), []byte("img1")),
	} {
		require.ErrorContains(c.t, err, "permission denied: certificate 'shop' may not ", name)
	}
	got, err := raw.Get(ctx, []byte("img/1"))
	require.NoError(c.t, err)
	require.Equal(c.t, value, got)
}

// page returns the first answer to a request for a page, as soon as its port is open.
func (c *cluster) page(as rpc.Security, url string) (code int, text string) {
	client := as.HTTPClient()
	defer client.CloseIdleConnections()
	require.Eventually(c.t, func() bool {
		resp, err := client.Get(url)
		if err != nil {
			return false
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		code, text = resp.StatusCode, string(body)
		return err == nil
	}, testTimeout, 20*time.Millisecond, url)
	return code, text
}

// testStatusPort requires that a client gets only the metrics of a store.
func (c *cluster) testStatusPort(shop rpc.Security) {
	status := "https://" + c.Status[0]
	code, text := c.page(shop, status+usage.Path)
	require.Equal(c.t, http.StatusForbidden, code, text)
	require.Contains(c.t, text, "permission denied: certificate 'shop' may not send GET /usage")
	code, text = c.page(shop, status+"/metrics")
	require.Equal(c.t, http.StatusOK, code, text)
	require.True(c.t, c.Get(status+usage.Path, new(usage.Report)), "the administrator gets it")
}

// testFirstAnswer requires that a store that starts follows the grants from its first answer on.
func (c *cluster) testFirstAnswer(ctx context.Context, shop rpc.Security) {
	get := func(key string) string {
		for { // a store that is starting answers Unavailable, for as long as the connection lasts
			conn, err := rpc.Dial(c.Addrs[0], shop)
			require.NoError(c.t, err)
			resp, err := tikvpb.NewTikvClient(conn).RawGet(ctx, &kvrpcpb.RawGetRequest{
				Context: &kvrpcpb.Context{ApiVersion: keyspace.V2}, Key: append(keyspace.Prefix(keyspace.Raw, 1), key...),
			}, grpc.WaitForReady(true))
			require.NoError(c.t, conn.Close())
			if status.Code(err) != codes.Unavailable {
				require.NoError(c.t, err)
				return resp.String()
			}
		}
	}
	require.Contains(c.t, get("other"), "permission denied: certificate 'shop' may not ")
	require.NotContains(c.t, get("img/1"), "permission denied")
}
