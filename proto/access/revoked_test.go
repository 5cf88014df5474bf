package access

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRevokedKeys(t *testing.T) {
	key := strings.Repeat("ab", 32)
	var none Table
	table, err := none.WithRevoked(strings.Repeat("AB:", 31) + "AB")
	require.NoError(t, err)
	table, err = table.WithRevoked(key)
	require.NoError(t, err)
	require.Equal(t, []string{key}, table.RevokedKeys)
	require.NotEqual(t, none.Fingerprint(), table.Fingerprint(), "stores confirm a revocation in a cluster without grants")

	table, err = table.With(Grant{Certificate: "ann", Right: Admin})
	require.NoError(t, err)
	table, err = table.Without(Revocation{Certificate: "ann"})
	require.NoError(t, err)
	require.Equal(t, []string{key}, table.RevokedKeys, "it outlasts the last grant")

	undone, err := table.WithoutRevoked(key)
	require.NoError(t, err)
	require.True(t, undone.Empty())
	require.Equal(t, []string{key}, table.RevokedKeys, "a table is immutable")
	_, err = undone.WithoutRevoked(key)
	require.ErrorContains(t, err, "is not revoked")
	_, err = table.WithRevoked("abcd")
	require.ErrorContains(t, err, "64 hexadecimal digits")

	for i := range maxRevokedKeys {
		table, err = table.WithRevoked(fmt.Sprintf("%064x", i))
	}
	require.ErrorContains(t, err, "1000 revoked keys")
	require.Len(t, table.RevokedKeys, maxRevokedKeys)
}

// The right monitor is no grant for the keys without a keyspace, and replaces none.
func TestMonitorStandsBesideOtherGrants(t *testing.T) {
	table := Table{Mode: Enforced}
	for _, g := range []Grant{
		{Certificate: "ann", Right: Admin},
		{Certificate: "both", Right: Write},
		{Certificate: "both", Right: Monitor},
		{Certificate: "ops", Right: Monitor},
	} {
		var err error
		table, err = table.With(g)
		require.NoError(t, err)
	}
	rules := table.Rules(nil)
	require.NoError(t, rules.Of("both").CheckKey(Use{Write: true}, []byte("k")))
	require.NoError(t, rules.Of("both").CheckMonitor("look"))
	require.NoError(t, rules.Of("ann").CheckMonitor("look"))
	require.Error(t, rules.Of("nobody").CheckMonitor("look"))
	ops := rules.Of("ops")
	require.Error(t, ops.CheckKey(Use{}, []byte("k")))
	require.Error(t, ops.CheckAdmin("change"))
	require.False(t, table.Opens("ops", "") || ops.Opens(""))
	require.Empty(t, ops.Floor([]byte("k")), "it sees no boundary")

	table, err := table.Without(Revocation{Certificate: "both", Right: Monitor})
	require.NoError(t, err)
	require.Equal(t, Grant{Certificate: "both", Right: Write}, table.Grants[1])
	_, err = table.With(Grant{Certificate: "ops", Right: Monitor, Keyspace: "shop"})
	require.ErrorContains(t, err, "the right monitor is for the whole cluster")
}
