package machine

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/cluster"
)

// Grants are durable, and every store receives them.
func TestGrantsAreSaved(t *testing.T) {
	d, m := unused(t)
	require.Nil(t, m.ClusterLevel().Access)
	create(t, d, m, "shop")
	s, err := m.Grant(access.Grant{Certificate: "shop", Right: access.Write, Keyspace: "shop", Prefix: access.Prefix("a")})
	d.save(t, s, err)
	want := access.Table{Grants: []access.Grant{
		{Certificate: "shop", Right: access.Write, Keyspace: "shop", Prefix: access.Prefix("a")},
	}}
	require.Equal(t, &want, d.load(t, now()).ClusterLevel().Access)
	s, err = m.Revoke(access.Revocation{Certificate: "shop"})
	d.save(t, s, err)
	require.Nil(t, d.load(t, now()).ClusterLevel().Access)
}

func TestGrantsAreRefused(t *testing.T) {
	d, m := unused(t)
	_, err := m.Grant(access.Grant{Certificate: "shop", Right: access.Write, Keyspace: "shop"})
	require.ErrorContains(t, err, `keyspace does not exist: "shop"`)
	_, err = m.Grant(access.Grant{Certificate: "shop"})
	require.ErrorContains(t, err, "is no right")
	_, err = m.Revoke(access.Revocation{Certificate: "shop"})
	require.ErrorContains(t, err, "has no such grant")

	d.write([]Op{dataOp(registration.TxnData)})
	m = d.load(t, now())
	_, err = m.Grant(access.Grant{Certificate: "shop", Right: access.Write, Prefix: access.Prefix("a")})
	require.ErrorContains(t, err, "only raw keys can be granted by prefix")
}

// Grants are only enforced if that locks out neither the administrator nor a member, and if no client has the
// rights of members.
func TestGrantsAreEnforced(t *testing.T) {
	d, m := unused(t)
	at := now()
	group := Schedulers{Members: []string{"scheduler", "store"}, Others: []string{"scheduler"}}
	report := func(self registration.Store) {
		self.Level = feature.Latest
		s, err := m.StoreHeartbeat(1, cluster.StoreStats{}, self, at)
		require.NoError(t, err)
		if s != nil {
			d.save(t, s, err)
		}
	}
	enforce := func(admin string) (*Save, error) { return m.SetAccessMode(access.Enforced, admin, group, at) }
	refused := func(admin, want string) {
		t.Helper()
		_, err := enforce(admin)
		require.ErrorContains(t, err, want)
	}
	for _, name := range []string{"ann", "store"} {
		s, err := m.Grant(access.Grant{Certificate: name, Right: access.Admin})
		d.save(t, s, err)
	}
	refused("ann", "`shoal ctl access audit` first")
	s, err := m.SetAccessMode(access.Audit, "bob", group, at)
	d.save(t, s, err)
	refused("bob", "'bob' has no grant for admin")
	report(registration.Store{})
	refused("ann", "store 1 has not reported the name in its certificate")
	report(registration.Store{Members: []string{""}})
	refused("ann", "the certificate of store 1 has no common name")
	report(registration.Store{Members: []string{"store"}})
	refused("ann", "store 1 would refuse the member with certificate 'scheduler'")
	report(registration.Store{Members: []string{"other", "scheduler", "store"}})
	refused("ann", "the scheduler would refuse the member with certificate 'other'")
	members := []string{"store", "scheduler"}
	asMember := access.Refusal{Certificate: "store", AsMember: true, Last: at.Wall.Unix()}
	report(registration.Store{Members: members, Refusals: []access.Refusal{asMember}})
	refused("ann", "a client of store 1 uses certificate 'store'")
	asMember.Last -= 61
	report(registration.Store{Members: members, Refusals: []access.Refusal{asMember}})
	refused("store", "is that of the stores and schedulers")

	s, err = enforce("ann")
	d.save(t, s, err)
	require.Equal(t, access.Enforced, d.load(t, now()).ClusterLevel().Access.Mode)
}

func TestEnforcementLocksOutNoRunningProgram(t *testing.T) {
	d, m := unused(t)
	at := now()
	check := func(secondsAgo int64) error {
		return m.CheckNoLockout([]access.Refusal{{Certificate: "app", May: "write", Last: at.Wall.Unix() - secondsAgo}}, at)
	}
	grant := func(right access.Right) {
		s, err := m.Grant(access.Grant{Certificate: "app", Right: right})
		d.save(t, s, err)
	}
	require.ErrorContains(t, check(1800), "'app' would be locked out")
	grant(access.Read)
	require.NoError(t, check(61))
	require.Error(t, check(5), "the grant may not be the missing one")
	grant(access.Admin)
	require.NoError(t, check(5))
}

// A store is listed until it has confirmed the present grants.
func TestStoresConfirmGrants(t *testing.T) {
	d, m := unused(t)
	report := func(table access.Table) {
		self := registration.Store{Level: feature.Latest, Grants: table.Fingerprint()}
		s, err := m.StoreHeartbeat(1, cluster.StoreStats{}, self, now())
		require.NoError(t, err)
		if s != nil {
			d.save(t, s, err)
		}
	}
	s, err := m.Grant(access.Grant{Certificate: "ann", Right: access.Admin})
	d.save(t, s, err)
	report(m.Access())
	require.Empty(t, m.Unconfirmed(now()))
	s, err = m.Revoke(access.Revocation{Certificate: "ann"})
	d.save(t, s, err)
	require.Equal(t, []uint64{1}, m.Unconfirmed(now()))
	report(access.Table{})
	require.Empty(t, m.Unconfirmed(now()))
}
