package backup

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"testing"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/rpc/authority"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/schedule/placement"
)

func ruleOf(name string, id uint32) *placement.Rule {
	start, end := keyspace.Range(keyspace.Txn, id)
	return &placement.Rule{GroupID: "g", ID: name, StartKey: start, EndKey: end, Count: 1}
}

func TestRulesFollowTheirKeyspaces(t *testing.T) {
	part := func(id uint32) *placement.Rule {
		r := ruleOf("part", id)
		r.StartKey = keys.EncodeBytes(nil, append(keyspace.Prefix(keyspace.Txn, id), "orders"...))
		return r
	}
	everywhere := &placement.Rule{GroupID: "g", ID: "all"}
	saved := []*placement.Rule{everywhere, ruleOf("shop", 7), part(7), ruleOf("later", 8)}
	tr := &transfer{
		saved: &Settings{Keyspaces: []api.Keyspace{{ID: 7, Name: "shop"}, {ID: 8, Name: "later"}}},
		ids:   map[string]uint32{"shop": 2, "copy": 3},
	}
	require.Equal(t, []*placement.Rule{everywhere, ruleOf("shop", 2), part(2)}, tr.translateRules(saved))
	tr.from, tr.into = "shop", "copy"
	require.Equal(t, []*placement.Rule{ruleOf("shop-copy", 3)}, tr.translateRules([]*placement.Rule{saved[0], saved[1], saved[3]}))
}

func TestRuleNeedsStores(t *testing.T) {
	rule := ruleOf("fast", 1)
	rule.LabelConstraints = []placement.Constraint{{Key: "disk", Op: placement.In, Values: []string{"ssd"}}}
	tr := &transfer{
		saved:   &Settings{Placement: []api.RuleBundle{{ID: "g", Rules: []*placement.Rule{rule}}}},
		present: new(Settings), stores: make([]api.Store, 2),
	}
	require.ErrorContains(t, tr.placement().refusal, "rule g/fast needs 1 store, and 0 of this cluster fit it")
	tr.stores[1].Store.Labels = []*metapb.StoreLabel{{Key: "disk", Value: "ssd"}}
	require.NoError(t, tr.placement().refusal)
}

func TestGrantsOfOneKeyspace(t *testing.T) {
	grant := func(name, keyspace string) access.Grant {
		return access.Grant{Certificate: name, Right: access.Write, Keyspace: keyspace}
	}
	tr := &transfer{
		from: "shop", into: "copy",
		saved:   &Settings{Access: access.Table{Mode: access.Enforced, Grants: []access.Grant{grant("a", "shop"), grant("b", "bank")}}},
		present: &Settings{Access: access.Table{Mode: access.Audit, Grants: []access.Grant{grant("c", "copy"), grant("d", "shop")}}},
	}
	require.Equal(t, access.Table{Mode: access.Audit, Grants: []access.Grant{grant("d", "shop"), grant("a", "copy")}}, tr.wantedGrants())
	o := SettingsOptions{Saved: tr.saved, With: []string{grantsSection}}
	require.NoError(t, o.checkProtection(tr.present, true))
	require.Regexp(t, "access grant.*access audit.*access enforce", o.checkProtection(tr.present, false),
		"the scheduler refuses each step without the one before it")
}

// Whether the caller remains an administrator depends on the name that the cluster reads from its
// certificate.
func TestCallerHasTheClustersName(t *testing.T) {
	a, err := authority.Open(t.TempDir())
	require.NoError(t, err)
	files, err := a.IssueAs("admin", &x509.Certificate{
		Subject: pkix.Name{CommonName: "admin"}, DNSNames: []string{"ops.example.com"},
	})
	require.NoError(t, err)
	conn, err := client.New(client.Options{PD: "127.0.0.1:1", Files: files})
	require.NoError(t, err)
	refusal := func(admin string, kinds ...string) error {
		saved := access.Table{Mode: access.Enforced, Grants: []access.Grant{{Certificate: admin, Right: access.Admin}}}
		tr := &transfer{
			Cluster: &Cluster{conn: conn}, kinds: kinds,
			saved: &Settings{Access: saved}, present: new(Settings),
		}
		return tr.grants().refusal
	}
	require.NoError(t, refusal("admin"))
	require.NoError(t, refusal("dns:ops.example.com", "dns-san"))
	require.ErrorContains(t, refusal("admin", "dns-san"), `do not give admin to "dns:ops.example.com"`)
}
