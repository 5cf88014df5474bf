package machine

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
)

func reports(m *Term, s *registration.Safeguards) {
	for _, store := range m.Cluster.Stores() {
		self := store.Self
		self.Safeguards, self.Members = s, []string{"member"}
		m.Cluster.DescribeStore(store.ID(), self)
	}
}

// A revoked key is durable, and stores receive it also in a cluster without grants.
func TestKeysAreRevoked(t *testing.T) {
	d, m := unused(t)
	stolen, own, ofStores := strings.Repeat("a", 64), strings.Repeat("b", 64), strings.Repeat("c", 64)
	revoke := func(q api.KeyRevocation) (*Save, error) {
		return m.RevokeKey(q, []KeyUser{{"this request", []string{own}}}, now())
	}
	_, err := revoke(api.KeyRevocation{Fingerprint: stolen})
	require.ErrorContains(t, err, "has not reported its key yet")
	reports(m, &registration.Safeguards{Keys: []string{ofStores}})
	_, err = revoke(api.KeyRevocation{Fingerprint: own})
	require.ErrorContains(t, err, "in use, by this request")
	_, err = revoke(api.KeyRevocation{Fingerprint: strings.ToUpper(ofStores)})
	require.ErrorContains(t, err, "in use, by store ")

	for _, q := range []api.KeyRevocation{
		{Fingerprint: own, Force: true},
		{Fingerprint: stolen},
		{Fingerprint: ofStores, Force: true},
		{Fingerprint: own, Undo: true},
	} {
		s, err := revoke(q)
		d.save(t, s, err)
	}
	told := d.load(t, now()).ClusterLevel()
	require.Equal(t, &access.Table{RevokedKeys: []string{stolen, ofStores}}, told.Access)
	require.Nil(t, told.AccessRules())
}

func TestEnforcementNeedsTheSameKindsOfNames(t *testing.T) {
	_, m := unused(t)
	kinds := []string{"uri-san"}
	reports(m, &registration.Safeguards{NameKinds: kinds})
	require.ErrorContains(t, m.checkNameKinds(Schedulers{}, now()), "security.cert-name of store ")
	require.NoError(t, m.checkNameKinds(Schedulers{NameKinds: kinds}, now()))
	require.ErrorContains(t, m.checkNameKinds(Schedulers{NameKinds: kinds, OtherNameKinds: "s2"}, now()), "of scheduler s2")
}

func TestTheHashOfACertificateIsRefused(t *testing.T) {
	d, m := unused(t)
	printed := "AB" + strings.Repeat(":0C", 31)
	_, err := m.RevokeKey(api.KeyRevocation{Fingerprint: printed, Force: true}, nil, now())
	require.ErrorContains(t, err, "nothing is revoked")
	s, err := m.RevokeKey(api.KeyRevocation{Fingerprint: strings.ReplaceAll(printed, ":", ""), Force: true}, nil, now())
	d.save(t, s, err)
	s, err = m.RevokeKey(api.KeyRevocation{Fingerprint: printed, Undo: true}, nil, now())
	d.save(t, s, err)
}
