package machine

import (
	"strings"
	"testing"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/schedule/placement"
)

// The first claim permanently determines the kind of data.
func TestTheFirstClaimDecidesTheKindOfData(t *testing.T) {
	d := durable{}
	m := d.load(t, now())
	self := registration.Store{Level: feature.Latest}
	s, err := m.Bootstrap(store(1), self, first(), now())
	d.save(t, s, err)
	require.Empty(t, m.ClusterLevel().Data)
	self.Claims = registration.TxnData
	s, err = m.PutStore(store(1), self, now())
	d.save(t, s, err)
	require.Equal(t, registration.TxnData, m.ClusterLevel().Data)
	self.Claims = registration.RawData
	s, err = m.PutStore(store(1), self, now())
	require.NoError(t, err)
	require.Nil(t, s)
	require.Equal(t, registration.TxnData, d.load(t, now()).ClusterLevel().Data)
}

// A cluster cannot begin to hold transactions while it may have raw split points, or stores that do not know
// transactions.
func TestTransactionsWaitForTheCluster(t *testing.T) {
	for _, c := range []struct {
		boundary string
		want     string
	}{
		{"m", `region 2 begins at the raw key "m"`},
		{"mmmmmmmmm", `region 2 begins at the raw key`},
		{"mmmmmmmm\xffmm\x00\x00\x00\x00\x00\x00\xf9", ""},
	} {
		d := durable{}
		m := d.load(t, now())
		s, err := m.Bootstrap(store(1), registration.Store{Level: feature.Latest}, first(), now())
		d.save(t, s, err)
		if c.boundary != "" {
			epoch := &metapb.RegionEpoch{Version: 2, ConfVer: 1}
			for _, part := range []*metapb.Region{
				{Id: 90, EndKey: []byte(c.boundary), RegionEpoch: epoch, Peers: first().Peers},
				{Id: first().Id, StartKey: []byte(c.boundary), RegionEpoch: epoch, Peers: first().Peers},
			} {
				_, err := m.RegionHeartbeat(report(part, 6), now())
				require.NoError(t, err)
			}
		}
		_, err = m.PutStore(store(1), registration.Store{Level: feature.Latest, Claims: registration.TxnData}, now())
		if c.want == "" {
			require.NoError(t, err)
		} else {
			require.ErrorContains(t, err, c.want)
		}
	}
}

// Clients of transactions cannot read a raw boundary, so neither a rule nor an operator divides a region
// there.
func TestRegionsOfTransactionsHaveNoRawBoundaries(t *testing.T) {
	rule := func(start string) Rules {
		return Rules{Set: []*placement.Rule{{
			GroupID: "pd", ID: "orders", StartKey: []byte(start), Role: placement.Voter, Count: 1,
		}}}
	}
	const encodedKey = "orders/\x00\xfe"
	d, m := transactional(t)
	_, err := m.SetRules(rule("orders/"))
	require.ErrorContains(t, err, `placement rule pd/orders: regions cannot be divided at the raw key "orders/"`)
	s, err := m.SetRules(rule(encodedKey))
	d.save(t, s, err)
	_, err = m.RegionHeartbeat(report(first(), 6), now())
	require.NoError(t, err)
	require.Equal(t, 1, m.Schedule.Operators().Count())
	require.ErrorContains(t, m.Schedule.SplitRegion(first().Id, [][]byte{[]byte("orders/")}, now().Now), "raw key")

	// A scheduler of an earlier release has accepted a rule with such a boundary.
	d.write([]Op{{rulePrefix + "pd/orders", mustJSON(rule("orders/").Set[0])}})
	l := NewLoader(cfg, now().Now)
	for key, value := range d {
		if !strings.HasPrefix(key, "/") {
			require.NoError(t, l.Take(key, value))
		}
	}
	m, _ = l.Term(now())
	require.ErrorContains(t, l.Outdated[0], "raw key")
	_, err = m.RegionHeartbeat(report(first(), 6), now())
	require.NoError(t, err)
	require.Zero(t, m.Schedule.Operators().Count())

	// A rule of an unused cluster would divide regions as soon as there are transactions.
	d = durable{}
	m = d.load(t, now())
	s, err = m.Bootstrap(store(1), registration.Store{Level: feature.Latest}, first(), now())
	d.save(t, s, err)
	s, err = m.SetRules(rule("orders/"))
	d.save(t, s, err)
	_, err = m.PutStore(store(1), registration.Store{Level: feature.Latest, Claims: registration.TxnData}, now())
	require.ErrorContains(t, err, "placement rule pd/orders")
}
