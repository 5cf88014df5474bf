package machine

import (
	"testing"
	"time"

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
		"store 2 runs a build of feature level 0, and the upgrade of this cluster to level 9 is finished")
	require.ErrorContains(t, err, "Start the store with a build of level 9 or later")
}

// During an upgrade, the known level is the lowest level of all stores, up or down, and a finished level
// remains finished.
func TestAnUpgrade(t *testing.T) {
	d, m := begun(t, registration.Store{})
	put := func(id uint64, self registration.Store) {
		t.Helper()
		s, err := m.PutStore(store(id), self, now())
		d.save(t, s, err)
	}
	put(2, registration.Store{})
	put(3, registration.Store{})
	require.Equal(t, registration.Cluster{Data: registration.RawData}, m.ClusterLevel())
	put(1, latest())
	put(2, latest())
	require.Equal(t, registration.Cluster{Data: registration.RawData}, m.ClusterLevel())

	_, err := m.FinishUpgrade([]string{"scheduler two does not answer"})
	require.EqualError(t, err,
		"the upgrade to feature level 9 cannot be finished yet: scheduler two does not answer; store 3 at d knows level 0. "+
			"Upgrade them, or remove those that will not come back")

	put(3, latest())
	require.Equal(t, registration.Cluster{Known: feature.Latest, Data: registration.RawData}, m.ClusterLevel())
	put(2, registration.Store{}) // a downgrade is still possible
	require.Equal(t, registration.Cluster{Data: registration.RawData}, m.ClusterLevel())
	put(2, latest())

	m = d.load(t, now())
	_, err = m.FinishUpgrade(nil)
	require.ErrorContains(t, err, "store 1 at b has not reported to this scheduler yet; store 2",
		"an earlier scheduler may have let it go back")
	for id := range uint64(3) {
		s, err := m.StoreHeartbeat(id+1, cluster.StoreStats{}, latest(), now())
		require.NoError(t, err)
		require.Nil(t, s)
	}

	s, err := m.FinishUpgrade(nil)
	d.save(t, s, err)
	m = d.load(t, now())
	require.Equal(t, registration.Cluster{Known: feature.Latest, Finished: feature.Latest, Data: registration.RawData},
		m.ClusterLevel())
	_, err = m.PutStore(store(2), registration.Store{}, now())
	require.ErrorContains(t, err, "store 2 runs a build of feature level 0")
	s, err = m.FinishUpgrade(nil)
	require.NoError(t, err)
	require.Nil(t, s, "it is finished")
}

// A cluster whose upgrade to an earlier level is finished accepts builds of that level, until the next
// upgrade is finished too.
func TestAFinishedClusterIsUpgradedAgain(t *testing.T) {
	before := registration.Store{Level: 1}
	d, m := begun(t, before)
	put := func(id uint64, self registration.Store) error {
		s, err := m.PutStore(store(id), self, now())
		if err == nil {
			d.save(t, s, err)
		}
		return err
	}
	require.NoError(t, put(2, before))
	require.Equal(t, registration.Cluster{Known: 1, Finished: 1, Data: registration.RawData},
		d.load(t, now()).ClusterLevel())
	require.ErrorContains(t, put(3, registration.Store{}), "Start the store with a build of level 1 or later")
	_, err := m.FinishUpgrade(nil)
	require.ErrorContains(t, err,
		"the upgrade to feature level 9 cannot be finished yet: store 1 at b knows level 1; store 2 at c knows level 1.")

	require.NoError(t, put(1, latest()))
	require.NoError(t, put(2, latest()))
	require.Equal(t, registration.Cluster{Known: feature.Latest, Finished: 1, Data: registration.RawData},
		m.ClusterLevel())
	require.NoError(t, put(2, before), "it may go back")
	require.Equal(t, registration.Cluster{Known: 1, Finished: 1, Data: registration.RawData}, m.ClusterLevel())
	require.NoError(t, put(2, latest()))
	s, err := m.FinishUpgrade(nil)
	d.save(t, s, err)
	require.ErrorContains(t, put(2, before), "Start the store with a build of level 9 or later")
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
	beat(t, m, 2, cluster.StoreStats{}, now())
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
	require.ErrorAs(t, NewLoader(cfg, t0).Take(finishedKey, []byte("10")), &older)
	require.ErrorContains(t, older,
		"this scheduler's build knows feature level 9, and the upgrade of the cluster to level 10 is finished")
	require.ErrorContains(t, NewLoader(cfg, t0).Take(finishedKey, []byte("two")), "decode raft/finished")
}
