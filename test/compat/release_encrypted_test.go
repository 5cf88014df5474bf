//go:build e2e

package compat

import (
	"fmt"
	"strings"

	"github.com/stretchr/testify/require"
)

// withEncryption is the setup of the cluster that fillEncrypted fills.
var withEncryption = setup{storeFlags: withKeyspaces.storeFlags, tls: true, encrypted: true}

// fillEncrypted writes keys to tables, blob files and logs. It also leaves limits, a deleted keyspace, a
// token and a revoked key, and the audit records of these changes.
func (c *cluster) fillEncrypted(bin string) {
	run := c.runner(bin)
	c.configure(run)
	for _, name := range []string{"shop", "gone"} {
		run("keyspace", "create", name)
		run("kv", "put", "small", "value", "--keyspace", name, "--txn=false")
		run("kv", "put", "large", strings.Repeat("value;", 2000), "--keyspace", name, "--txn")
	}
	run("keyspace", "limit", "shop", "--space", "1GiB", "--requests", "5000")
	run("keyspace", "disable", "gone")
	run("keyspace", "delete", "gone", "--confirm", "gone")
	run("access", "grant", "shop", "write", "--keyspace", "shop")
	run("access", "token", "create", "shop")
	run("access", "revoke-cert", c.certificates["shop"].Cert)
	run("store", "compact", fmt.Sprint(c.storeAt(0)))
	c.WaitWhole()
	run("kv", "put", "late", "only in the logs", "--keyspace", "shop", "--txn=false")
}

// describeEncrypted lists what fillEncrypted has left.
func (c *cluster) describeEncrypted() string {
	var keyspaces []struct {
		ID          uint32
		Name, State string
		Limits      struct{ Space, Requests uint64 }
	}
	c.ctlJSON(&keyspaces, "keyspace", "list")
	var tokens []struct{ ID, Name string }
	c.ctlJSON(&tokens, "access", "token", "list")
	var access struct {
		Revoked []string `json:"revoked_keys"`
	}
	c.ctlJSON(&access, "access", "list")
	return fmt.Sprintf("keyspaces %+v\ntokens %+v\nrevoked keys %v\n%s%s", keyspaces, tokens, access.Revoked,
		c.export("--keyspace", "shop", "--txn=false"), c.export("--keyspace", "shop", "--txn"))
}

// useEncrypted reads the release's audit records, and uses the name of the deleted keyspace again.
func (c *cluster) useEncrypted() {
	bin := c.Scheduler.Bin
	out, err := c.ctl(bin, "audit-log", "--since", "400000h", "-o", "json")
	require.NoError(c.t, err)
	require.Contains(c.t, out, "keyspaces/shop/limits")
	c.runner(bin)("keyspace", "create", "gone")
	require.Empty(c.t, c.export("--keyspace", "gone"))
}
