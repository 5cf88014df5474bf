package machine

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/cluster"
)

// beat sends the heartbeat of a store whose description has not changed.
func beat(t *testing.T, m *Term, id uint64, stats cluster.StoreStats, at Now) {
	t.Helper()
	save, err := m.StoreHeartbeat(id, stats, m.Cluster.Store(id).Self, at)
	require.NoError(t, err)
	require.Nil(t, save)
}

// gone reports that store 2, which registered without a number, does not answer at its address.
var gone = []registration.Holder{{ID: 2, Address: store(2).Address}}

func TestWhatAStoreSaysOfItselfOutlivesTheTerm(t *testing.T) {
	d, m := bootstrapped(t)
	self := registration.Store{
		Starts: []uint64{4, 9}, Forgotten: 2, Progress: 3, Level: feature.Latest, TTL: true, Gone: gone,
	}
	self.Activity = &registration.Activity{Failed: 1} // not for etcd
	s, err := m.PutStore(store(2), self, now())
	d.save(t, s, err)
	// Only the last number is saved: after days of failed starts all of them would be too large for a record.
	require.Equal(t, registration.Store{Starts: []uint64{9}, Progress: 3, Level: feature.Latest, TTL: true},
		d.load(t, now()).Cluster.Store(2).Self)

	s, err = m.PutStore(store(2), self, now())
	require.NoError(t, err)
	require.Nil(t, s, "nothing is new")
}

func TestAHeartbeatTellsWhatTheRegistrationDidNot(t *testing.T) {
	d, m := bootstrapped(t)
	self := registration.Store{Starts: []uint64{4}, Level: feature.Latest}
	s, err := m.StoreHeartbeat(2, cluster.StoreStats{}, self, now())
	require.NotNil(t, s)
	d.save(t, s, err)
	require.Equal(t, self, d.load(t, now()).Cluster.Store(2).Self)

	self.Progress = progressSaved - 1
	s, err = m.StoreHeartbeat(2, cluster.StoreStats{}, self, now())
	require.NoError(t, err)
	require.Nil(t, s, "a little progress is not worth a write")
	require.Equal(t, self, m.Cluster.Store(2).Self, "and is known all the same")
	self.Progress++
	s, err = m.StoreHeartbeat(2, cluster.StoreStats{}, self, now())
	d.save(t, s, err)
	require.Equal(t, self, d.load(t, now()).Cluster.Store(2).Self)
}

// A label that is removed from a store's configuration is removed when the store registers again. Labels that
// an administrator has set or changed remain.
func TestAStoreLosesALabelOfItsConfiguration(t *testing.T) {
	d, m := bootstrapped(t)
	register := func(labels ...*metapb.StoreLabel) []*metapb.StoreLabel {
		own := store(2)
		own.Labels = labels
		s, err := m.PutStore(own, latest(), now())
		d.save(t, s, err)
		beat(t, m, 2, cluster.StoreStats{}, now())
		m = d.load(t, now())
		return m.Cluster.Store(2).Meta.Labels
	}
	zone, host, disk := &metapb.StoreLabel{Key: "zone", Value: "z1"}, &metapb.StoreLabel{Key: "host", Value: "h1"},
		&metapb.StoreLabel{Key: "disk", Value: "ssd"}
	require.Equal(t, []*metapb.StoreLabel{zone, host, disk}, register(zone, host, disk))
	s, err := m.LabelStore(2, map[string]string{"disk": "nvme", "rack": "r1"}, false)
	d.save(t, s, err)
	require.Equal(t, []*metapb.StoreLabel{zone, {Key: "disk", Value: "nvme"}, {Key: "rack", Value: "r1"}}, register(zone))
	require.Equal(t, []*metapb.StoreLabel{{Key: "disk", Value: "nvme"}, {Key: "rack", Value: "r1"}}, register())
}

// The names of labels match in upper and lower case, as in placement rules. A store never has two labels of
// which a rule would use only one.
func TestLabelNamesMatchInAnyCase(t *testing.T) {
	d, m := bootstrapped(t)
	label := func(name, value string) []*metapb.StoreLabel {
		s, err := m.LabelStore(2, map[string]string{name: value}, false)
		d.save(t, s, err)
		return m.Cluster.Store(2).Meta.Labels
	}
	require.Equal(t, []*metapb.StoreLabel{{Key: "zone", Value: "z1"}}, label("zone", "z1"))
	require.Equal(t, []*metapb.StoreLabel{{Key: "Zone", Value: "z2"}}, label("Zone", "z2"))
	own := store(2)
	own.Labels = []*metapb.StoreLabel{{Key: "zone", Value: "z3"}}
	s, err := m.PutStore(own, latest(), now())
	d.save(t, s, err)
	require.Equal(t, own.Labels, m.Cluster.Store(2).Meta.Labels)
	require.Empty(t, label("ZONE", ""))
}

// Changes of labels by administrators do not change a store's TTL mode, whether the store reports it in its
// description or only by a label.
func TestTheTTLModeIsNoLabelOfOperators(t *testing.T) {
	marked := registration.MarkTTL(store(2), true)
	for _, self := range []registration.Store{latest(), {Level: feature.Latest, Starts: []uint64{4}, TTL: true}} {
		d, m := bootstrapped(t)
		self.Gone = gone
		s, err := m.PutStore(marked, self, now())
		d.save(t, s, err)
		s, err = m.LabelStore(2, map[string]string{"zone": "z2"}, true)
		d.save(t, s, err)
		s, err = m.PutStore(marked, latest(), now())
		d.save(t, s, err)
		beat(t, m, 2, cluster.StoreStats{}, now())

		for _, m := range []*Term{m, d.load(t, now())} {
			require.True(t, m.Cluster.Store(2).Self.TTL)
			require.Equal(t, []*metapb.StoreLabel{{Key: "zone", Value: "z2"}}, m.Cluster.Store(2).Meta.Labels)
		}
		kept := new(metapb.Store)
		require.NoError(t, kept.Unmarshal(d[storeKey(2)]))
		require.True(t, registration.MarkedTTL(kept))

		d[storeKey(2)] = mustMarshal(store(2)) // in the first release an administrator can remove the label
		if len(self.Starts) > 0 {
			require.True(t, d.load(t, now()).Cluster.Store(2).Self.TTL)
		}
	}
}
