//go:build e2e

package compat

import (
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/oracle"

	"github.com/shoal-kv/shoal/test/testkit/process"
)

// withLeases is the setup of the cluster that fillLeases fills.
var withLeases = setup{storeFlags: withKeyspaces.storeFlags}

// longestTTL is the limit of a lease's TTL.
const longestTTL = 365 * 24 * time.Hour

// gateway is a process of `shoal http`, and the address of the transactions of the keyspace "shop" there.
type gateway struct {
	c   *cluster
	url string
}

func (c *cluster) startGateway(bin string) gateway {
	addr := process.FreeAddresses(c.t, 1)[0]
	process.Start(c.t, filepath.Join(c.t.TempDir(), "gateway.log"), bin, "http", "--pd", c.PD(), "--addr", addr)
	g := gateway{c, "http://" + addr + "/v1/keyspaces/shop/txn"}
	c.wait("the gateway serves", func() bool {
		_, code := c.Request(http.MethodGet, g.url+"/leases", "")
		return code == http.StatusOK
	})
	return g
}

// post sends JSON that must be accepted, and returns the ID in the answer, if there is one.
func (g gateway) post(path, format string, args ...any) string {
	res, err := http.Post(g.url+path, "application/json", strings.NewReader(fmt.Sprintf(format, args...)))
	require.NoError(g.c.t, err)
	defer res.Body.Close()
	var answer struct{ ID, Error string }
	require.NoError(g.c.t, json.NewDecoder(res.Body).Decode(&answer))
	require.Less(g.c.t, res.StatusCode, 300, "%s: %s", path, answer.Error)
	return answer.ID
}

// fillLeases leaves leases with and without keys, keys with their own TTL, and keys that were made permanent.
// A key of the keyspace "closed" cannot expire, because the keyspace is disabled.
func (c *cluster) fillLeases(bin string) {
	run := c.runner(bin)
	c.configure(run)
	run("keyspace", "create", "shop")
	run("keyspace", "create", "closed")
	c.WaitWhole()
	run("kv", "put", "kept", "permanent", "--keyspace", "closed", "--txn")
	run("kv", "put", "overdue", "soon", "--ttl", "1m", "--keyspace", "closed", "--txn")
	run("keyspace", "disable", "closed")
	c.skipCentury("closed")

	g := c.startGateway(bin)
	held := g.post("/leases", `{"ttl": %q}`, longestTTL)
	g.post("/leases", `{"ttl": %q}`, longestTTL/2)
	for _, key := range []string{"locks/report", "web/a", "web/permanent"} {
		g.post("/atomic", `{"ops": [{"op": "put", "key": %q, "value": "leased", "lease": %q}]}`, key, held)
	}
	g.post("/leases/"+held+"/renew", "")
	for _, key := range []string{"session/expires", "session/permanent"} {
		run("kv", "put", key, "with a TTL", "--ttl", longestTTL.String(), "--keyspace", "shop", "--txn")
	}
	for _, key := range []string{"session/permanent", "web/permanent"} {
		run("kv", "put", key, "overwritten", "--keyspace", "shop", "--txn")
	}
}

// skipCentury raises the timestamps, as the restore of a keyspace from a backup of the future does.
// Deadlines are timestamps, so without this the leases of the test data would end after a year.
func (c *cluster) skipCentury(keyspace string) {
	at := time.Now()
	for range 100 { // one request may add at most a year
		at = at.Add(longestTTL)
		body := fmt.Sprintf(`{"keyspaces": [%q], "above": %d}`, keyspace, oracle.GoTimeToTS(at))
		answer, code := c.Request(http.MethodPost, "http://"+c.PD()+"/shoal/api/v1/leases/suspend", body)
		require.Equal(c.t, http.StatusOK, code, "%s", answer)
	}
}

// shownLease is an answer of `shoal ctl lease show`.
type shownLease struct {
	ID         string
	TTLSeconds int64 `json:"ttl_seconds"`
	Restored   bool
	Keys       []struct{ Key string }
}

func (c *cluster) leases() (leases []shownLease) {
	c.ctlJSON(&leases, "lease", "list", "--keyspace", "shop")
	for i, l := range leases {
		c.ctlJSON(&leases[i], "lease", "show", l.ID, "--keyspace", "shop")
	}
	return leases
}

// heldLease returns the ID of the lease that has keys.
func (c *cluster) heldLease() string {
	for _, l := range c.leases() {
		if len(l.Keys) > 0 {
			return l.ID
		}
	}
	require.FailNow(c.t, "no lease has keys")
	return ""
}

// shopKeys lists the keys of the keyspace shop. An export would leave out those of leases.
func (c *cluster) shopKeys() string {
	var rows []json.RawMessage
	c.ctlJSON(&rows, "kv", "scan", "--keyspace", "shop", "--txn")
	var lines strings.Builder
	for _, row := range rows {
		lines.Write(row)
	}
	return listRows(c.t, lines.String())
}

// describeLeases lists the leases, the keys, and the remaining TTL of each key.
func (c *cluster) describeLeases() string {
	var w strings.Builder
	for _, l := range c.leases() {
		fmt.Fprintf(&w, "lease %+v\n", l)
	}
	w.WriteString(c.shopKeys())
	for _, key := range []string{"locks/report", "session/expires", "session/permanent", "web/a", "web/permanent"} {
		var ttl struct {
			Seconds int64 `json:"ttl_seconds"`
		}
		c.ctlJSON(&ttl, "kv", "ttl", key, "--keyspace", "shop", "--txn")
		fmt.Fprintf(&w, "%q expires in %v\n", key, (time.Duration(ttl.Seconds) * time.Second).Round(24*time.Hour))
	}
	return w.String()
}

// useLeases checks that the release's lock is still held, that its lease can be renewed and takes exactly its
// keys along, and that the overdue key expires.
func (c *cluster) useLeases() {
	bin, held := c.Scheduler.Bin, c.heldLease()
	run := c.runner(bin)
	run("keyspace", "enable", "closed")
	lock := []string{"lock", "locks/report", "--keyspace", "shop", "--wait", "0s", "--", "true"}
	_, err := c.ctl(bin, lock...)
	require.ErrorContains(c.t, err, "exit status 75")
	c.startGateway(bin).post("/leases/"+held+"/renew", "")

	run("lease", "revoke", held, "--keyspace", "shop")
	const left = `"session/expires" = "with a TTL"
"session/permanent" = "overwritten"
"web/permanent" = "overwritten"
`
	c.wait("the lease's keys are deleted", func() bool { return c.shopKeys() == left })
	run(lock...)
	c.wait("the overdue key has expired", func() bool {
		out, err := c.ctl(bin, "kv", "export", "-", "--format", "ndjson", "--keyspace", "closed", "--txn")
		return err == nil && listRows(c.t, out) == `"kept" = "permanent"`+"\n"
	})
}
