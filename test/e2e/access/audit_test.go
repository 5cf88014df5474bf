//go:build e2e

package access

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/audit"
	"github.com/shoal-kv/shoal/kv/server/status"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/httpapi"
	"github.com/shoal-kv/shoal/test/testkit/process"
)

// mark is a user's key. marked finds it as text, in hexadecimal digits and in base64.
const mark = "zqzqzqzqzqzqzqzq"

var marked = regexp.MustCompile(`(?i)zqzq|7a717a71|enF6cXpx|cXpxenF6`)

// configured returns the flag for a configuration file.
func configured(t *testing.T, text string) []string {
	file := filepath.Join(t.TempDir(), "config.toml")
	require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
	return []string{"--config", file}
}

func (c *cluster) as(files rpc.Files) rpc.Security {
	s, err := rpc.NewSecurity(files, zap.NewNop())
	require.NoError(c.t, err)
	return s
}

// ctlAs runs a command of `shoal ctl` with a certificate.
func (c *cluster) ctlAs(files rpc.Files, command string) (string, error) {
	args := append([]string{"ctl", "--cert", files.Cert, "--key", files.Key}, strings.Fields(command)...)
	out, err := c.Command(args...).CombinedOutput()
	return string(out), err
}

// follower returns the address of a scheduler that does not lead.
func (c *cluster) follower() string {
	var leader api.Member
	require.True(c.t, c.Ask(api.Prefix+"/leader", &leader))
	at := c.Endpoints()
	return at[slices.IndexFunc(at, func(addr string) bool { return !strings.HasSuffix(leader.ClientURLs[0], addr) })]
}

// send sends a request of a route until a scheduler leads. The body is no JSON, so most changes are rejected.
func (c *cluster) send(client *http.Client, addr, pattern string, wildcards *strings.Replacer) (code int, text string) {
	method, path, found := strings.Cut(pattern, " ")
	if !found {
		method, path = http.MethodGet, pattern
	}
	path = regexp.MustCompile(`\{.*?\}`).ReplaceAllString(wildcards.Replace(strings.TrimSuffix(path, "{$}")), "999999")
	for deadline := time.Now().Add(testTimeout); ; <-time.After(50 * time.Millisecond) {
		req, err := http.NewRequestWithContext(c.t.Context(), method, "https://"+addr+path, strings.NewReader("{"))
		require.NoError(c.t, err)
		res, err := client.Do(req)
		require.NoError(c.t, err, pattern)
		body, err := io.ReadAll(res.Body)
		require.NoError(c.t, err, pattern)
		require.NoError(c.t, res.Body.Close())
		if res.StatusCode != http.StatusServiceUnavailable || time.Now().After(deadline) {
			return res.StatusCode, string(body)
		}
	}
}

func (c *cluster) auditLog(flags ...string) []audit.Record {
	var merged struct{ Records []audit.Record }
	require.NoError(c.t, json.Unmarshal([]byte(c.Run(append([]string{"ctl", "audit-log", "-o", "json"}, flags...)...)), &merged))
	return merged.Records
}

// Every route is requested by an administrator, by a monitor and without a grant. A scheduler that does not
// lead gets the requests.
func TestAuditTrailAndMonitor(t *testing.T) {
	const security = "[security]\nredact-info-log = \"on\"\nmember-names = [\"member\"]\n"
	c := start(t, process.Setup{
		Schedulers: 2, Stores: 1, SchedulerFlags: configured(t, security),
		StoreFlags: configured(t, security+"[raftstore]\npd-store-heartbeat-tick-interval = \"200ms\"\n"),
	})
	for _, command := range []string{
		"keyspace create shop --txn=false", "access grant root admin", "access grant ops monitor", "access audit",
		"access grant shop write --keyspace shop --prefix " + mark, "config set max-replicas 1",
		"kv put --txn=false --keyspace shop " + mark + " v",
	} {
		c.Run(append([]string{"ctl"}, strings.Fields(command)...)...)
	}
	var region api.Region
	require.NoError(t, json.Unmarshal([]byte(c.Run("ctl", "region", "--keyspace", "shop", "--at", mark, "-o", "json")), &region))
	c.Run("ctl", "region", "split", "--keyspace", "shop", fmt.Sprint(region.ID), mark)
	raw, err := c.raw("shop")
	require.NoError(t, err)
	defer raw.Close()
	require.NoError(t, raw.DeleteRange(t.Context(), []byte(mark+"a"), []byte(mark+"b")))
	txn, err := c.txn("shop")
	require.NoError(t, err)
	defer txn.Close()
	_, err = txn.DeleteRange(t.Context(), []byte(mark+"a"), []byte(mark+"b"), 1)
	require.NoError(t, err)
	require.Eventually(t, func() bool { return c.Command("ctl", "access", "enforce", "--force").Run() == nil }, testTimeout,
		100*time.Millisecond)
	require.Eventually(t, func() bool {
		out, _ := c.Command("ctl", "health", "--security").CombinedOutput()
		return strings.Contains(string(out), "ok    all follow the latest grants")
	}, testTimeout, 200*time.Millisecond)
	out, _ := c.Command("ctl", "health", "--security").CombinedOutput()
	require.NotRegexp(t, `FAIL  .*(TLS|members|grants|logs|audit)`, string(out))

	ports := map[string]audit.Classes{c.follower(): httpapi.Classes(), c.Status[0]: status.Classes()}
	ops := c.issue("ops")
	for addr, classes := range ports {
		c.testClasses(addr, classes, ops, region.ID)
	}
	for _, command := range []string{
		"health", "store", "member", "region", "region scan", "operator", "keyspace list", "gc", "config", "hot read",
		"explain balance", fmt.Sprint("explain region ", region.ID), "top --once --interval 100ms", "placement",
	} {
		out, err := c.ctlAs(ops, command)
		require.NoError(t, err, "%s: %s", command, out)
		require.NotRegexp(t, marked, out, command)
		require.NotContains(t, out, "permission denied", command)
	}
	shown, err := c.ctlAs(c.shop, "keyspace show shop")
	require.NoError(t, err, "a team sees its own keyspace: %s", shown)
	require.False(t, slices.ContainsFunc(c.auditLog(), func(r audit.Record) bool { return r.Caller == "ops" }))
	require.True(t, slices.ContainsFunc(c.auditLog("--refusals"), func(r audit.Record) bool {
		return r.Caller == "ops" && strings.HasPrefix(r.Action, "send POST /compact") && r.Outcome == audit.Refused
	}))
	c.testRecords(ports)

	c.Stores[0].Kill()
	out, err = c.Command("ctl", "audit-log").CombinedOutput()
	require.Error(t, err)
	require.Regexp(t, `(?s)POST /shoal/api/v1/access/grant.*store \d+ gives no records`, string(out))
}

// testClasses requires that callers get what the classes promise, and that a monitor sees no key.
func (c *cluster) testClasses(addr string, classes audit.Classes, ops rpc.Files, region uint64) {
	wildcards := strings.NewReplacer("region/{id}", fmt.Sprint("region/", region), "region/id/{id}",
		fmt.Sprint("region/id/", region), "sibling/{id}", fmt.Sprint("sibling/", region), "keyspace/id/{id}", "keyspace/id/1")
	admin, monitor, nobody := c.as(c.root).HTTPClient(), c.as(ops).HTTPClient(), c.as(c.issue("nobody")).HTTPClient()
	hidden := 0
	for pattern, class := range classes {
		code, text := c.send(nobody, addr, pattern, wildcards)
		require.Equal(c.t, class != audit.Open, code == http.StatusForbidden, "%s: %s", pattern, text)
		require.NotRegexp(c.t, marked, text, pattern)
		code, text = c.send(monitor, addr, pattern, wildcards)
		allowed := class == audit.Open || class == audit.Monitor || class == audit.Team
		require.Equal(c.t, !allowed, code == http.StatusForbidden, "%s: %s", pattern, text)
		require.NotRegexp(c.t, marked, text, pattern)
		if !allowed {
			continue
		}
		if _, text = c.send(admin, addr, pattern, wildcards); marked.MatchString(text) {
			hidden++
		}
	}
	require.Positive(c.t, hidden, "the same search finds the key in an administrator's answers")
}

// testRecords sends each change, and requires its record.
func (c *cluster) testRecords(ports map[string]audit.Classes) {
	admin, want := c.as(c.root), []string{
		"/tikvpb.Tikv/RawDeleteRange", "/tikvpb.Tikv/KvDeleteRange", "/pdpb.PD/Bootstrap", "/pdpb.PD/PutStore",
	}
	methods := c.callChangingMethods(admin)
	for addr, classes := range ports {
		for _, pattern := range slices.Sorted(maps.Keys(classes)) {
			if !strings.HasPrefix(pattern, "GET ") && strings.Contains(pattern, " ") {
				c.send(admin.HTTPClient(), addr, pattern, strings.NewReplacer())
				want = append(want, pattern)
			}
		}
	}
	require.Eventually(c.t, func() bool { return c.Command("ctl", "audit-log").Run() == nil }, testTimeout, 100*time.Millisecond)
	last := make(map[string]audit.Record)
	for _, r := range c.auditLog() {
		require.NotRegexp(c.t, marked, fmt.Sprint(r))
		if r.Caller == "root" {
			methods = slices.DeleteFunc(methods, func(method string) bool { return method == r.Action })
		}
		if r.Outcome == audit.Applied || last[r.Action].Outcome != audit.Applied {
			last[r.Action] = r
		}
	}
	require.Subset(c.t, slices.Collect(maps.Keys(last)), want)
	require.Empty(c.t, methods, "these calls have no record")
	setting := last["POST "+api.Prefix+"/config"]
	require.Contains(c.t, setting.Old, `"max-replicas":3`)
	require.Contains(c.t, setting.New, `"max-replicas":"1"`)
	forwarded := last["DELETE "+api.Prefix+"/operators"]
	require.Equal(c.t, []string{"root", admin.Keys()[0]}, []string{forwarded.Caller, forwarded.Key})
	require.NotEmpty(c.t, forwarded.Via)
}
