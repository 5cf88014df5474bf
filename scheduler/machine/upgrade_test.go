package machine

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/cluster"
)

func latest() registration.Store { return registration.Store{Level: feature.Latest} }

// begun returns a cluster that was bootstrapped by one store, with its durable data.
func begun(t *testing.T, self registration.Store) (durable, *Term) {
	d := durable{}
	m := d.load(t, now())
	s, err := m.Bootstrap(store(1), self, first(), now())
	d.save(t, s, err)
	return d, m
}

func TestANewClusterBeginsFinished(t *testing.T) {
	d, m := begun(t, latest())
	require.Equal(t, registration.Cluster{Known: feature.Latest, Finished: feature.Latest}, m.ClusterLevel())
	require.Equal(t, m.ClusterLevel(), d.load(t, now()).ClusterLevel())

	_, err := m.PutStore(store(2), registration.Store{}, now())
	var older *OlderBuildError
	require.ErrorAs(t, err, &older)
	require.Equal(t, OlderBuildError{StoreID: 2, Level: 0, Finished: feature.Latest}, *older)
	require.ErrorContains(t, err,
		"store 2 runs a build of feature level 0, and the upgrade of this cluster to level 10 is finished")
	require.ErrorContains(t, err, "Start the store with a build of level 10 or later")
	_, err = m.StoreHeartbeat(1, cluster.StoreStats{}, registration.Store{}, now())
	require.ErrorAs(t, err, &older)
	_, err = durable{}.load(t, now()).Bootstrap(store(1), registration.Store{Level: feature.Oldest - 1}, first(), now())
	require.ErrorAs(t, err, &older)
}

// The first save of a term raises the data of an old release to the oldest level that this build runs with.
func TestATermRaisesAnOldLevel(t *testing.T) {
	d, _ := begun(t, latest())
	d.write([]Op{finishedOp(3), selfOp(1, registration.Store{Level: 3})})
	oldStores := func() []*metapb.Store {
		l := NewLoader(cfg, t0)
		for _, key := range slices.Sorted(maps.Keys(d)) {
			require.NoError(t, l.Take(key, d[key]))
		}
		return l.OldStores()
	}
	require.Equal(t, []*metapb.Store{store(1)}, oldStores())

	m := d.load(t, now())
	require.Equal(t, registration.Cluster{Known: feature.Oldest, Finished: feature.Oldest}, m.ClusterLevel())
	require.Equal(t, finishedOp(feature.Oldest).Value, d[finishedKey])
	require.Empty(t, oldStores(), "the level is raised only once")
	_, err := m.PutStore(store(1), registration.Store{Level: 3}, now())
	require.ErrorContains(t, err, "Start the store with a build of level 9 or later")
}

func TestAClusterOfTheFirstReleaseHasRawData(t *testing.T) {
	d, _ := begun(t, latest())
	delete(d, dataKey)
	require.Equal(t, registration.RawData, d.load(t, now()).ClusterLevel().Data)
}

// During an upgrade, the known level is the lowest level of all stores, up or down, and a finished level
// remains finished.
func TestAnUpgrade(t *testing.T) {
	before := registration.Store{Level: feature.Latest - 1}
	d, m := begun(t, latest())
	m.finished = before.Level
	put := func(id uint64, self registration.Store) {
		t.Helper()
		s, err := m.PutStore(store(id), self, now())
		d.save(t, s, err)
	}
	put(2, before)
	require.Equal(t, registration.Cluster{Known: before.Level, Finished: before.Level}, m.ClusterLevel())
	_, err := m.FinishUpgrade([]string{"scheduler two does not answer"})
	require.EqualError(t, err,
		"the upgrade to feature level 10 cannot be finished yet: scheduler two does not answer; store 2 at c knows level 9. "+
			"Upgrade them, or remove those that will not come back")

	put(2, latest())
	require.Equal(t, registration.Cluster{Known: feature.Latest, Finished: before.Level}, m.ClusterLevel())
	put(2, before) // a downgrade is still possible
	require.Equal(t, before.Level, m.ClusterLevel().Known)
	put(2, latest())

	s, err := m.FinishUpgrade(nil)
	d.save(t, s, err)
	require.Equal(t, registration.Cluster{Known: feature.Latest, Finished: feature.Latest}, m.ClusterLevel())
	_, err = m.PutStore(store(2), before, now())
	require.ErrorContains(t, err, "store 2 runs a build of feature level 9")
	s, err = m.FinishUpgrade(nil)
	require.NoError(t, err)
	require.Nil(t, s, "it is finished")
}

// A store that cannot come back does not delay the upgrade.
func TestLostStoresDoNotCount(t *testing.T) {
	d, m := begun(t, latest())
	m.finished = 0
	s, err := m.PutStore(store(2), registration.Store{}, now())
	d.save(t, s, err)
	require.Zero(t, m.ClusterLevel().Known)
	s, err = m.DeleteStore(2, false)
	d.save(t, s, err)
	require.Zero(t, m.ClusterLevel().Known, "it still serves while it is drained")
	s, err = m.StoreHeartbeat(2, cluster.StoreStats{}, registration.Store{}, now())
	d.save(t, s, err)
	s, err = m.DeleteStore(2, true)
	d.save(t, s, err)
	require.Equal(t, feature.Latest, m.ClusterLevel().Known)
	require.Contains(t, m.MissingLevel(1), "store 2 at c knows level 0", "it still reports")
	later := now()
	later.Now = later.Now.Add(cluster.DisconnectedAfter + time.Second)
	m.Tick(later)
	require.NotContains(t, m.MissingLevel(1), "store 2 at c knows level 0")
}

// A scheduler whose build is older than the finished level does not lead.
func TestAnOlderSchedulerDoesNotLead(t *testing.T) {
	var older *OlderSchedulerError
	require.ErrorAs(t, NewLoader(cfg, t0).Take(finishedKey, []byte("11")), &older)
	require.ErrorContains(t, older,
		"this scheduler's build knows feature level 10, and the upgrade of the cluster to level 11 is finished")
	require.ErrorContains(t, NewLoader(cfg, t0).Take(finishedKey, []byte("two")), "decode raft/finished")
}
