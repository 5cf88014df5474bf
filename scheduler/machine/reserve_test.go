package machine

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
)

// reserving returns a cluster with transactions and two stores that has begun to change to one with
// keyspaces.
func reserving(t *testing.T) (d durable, m *Term, number uint64) {
	d = durable{}
	m = d.load(t, now())
	s, err := m.Bootstrap(store(1), registration.Store{Level: feature.Latest}, first(), now())
	d.save(t, s, err)
	for id := range uint64(2) {
		s, err = m.PutStore(store(id+1), registration.Store{Level: feature.Latest, Claims: registration.TxnData}, now())
		d.save(t, s, err)
	}
	s, err = m.ReserveKeyspaces(now())
	d.save(t, s, err)
	number = m.ClusterLevel().Reserving
	require.NotZero(t, number)
	require.Equal(t, number, d.load(t, now()).ClusterLevel().Reserving, "the next leader continues")
	s, err = m.ReserveKeyspaces(now())
	require.NoError(t, err)
	require.Nil(t, s)
	_, err = m.ForgetData(now())
	require.ErrorContains(t, err, "try again in a minute")
	return d, m, number
}

// step advances the attempt, after reports of both stores.
func step(t *testing.T, d durable, m *Term, at Now, reports ...registration.Store) api.Data {
	for i, self := range reports {
		self.Level = feature.Latest
		_, err := m.StoreHeartbeat(uint64(i+1), cluster.StoreStats{}, self, at)
		require.NoError(t, err)
	}
	s, err := m.FinishReserving(at)
	require.NoError(t, err)
	if s != nil {
		d.save(t, s, nil)
	}
	require.Equal(t, m.ClusterLevel().Data, d.load(t, at).ClusterLevel().Data)
	return m.DataState()
}

// The stores look again only when all of them reject the keys, and the cluster has keyspaces when all of them
// have found none.
func TestAClusterWithTransactionsGetsKeyspaces(t *testing.T) {
	d, m, number := reserving(t)
	none, rejects := registration.Store{Reserves: number - 1}, registration.Store{Reserves: number}
	state := step(t, d, m, now(), rejects, none)
	require.Equal(t, registration.TxnData, state.Kind)
	require.Equal(t, registration.KeyspaceData, state.Becomes)
	require.Contains(t, state.WaitsFor, "has not reported yet")
	require.False(t, m.ClusterLevel().Reserved)
	step(t, d, m, now(), rejects, rejects)
	require.True(t, m.ClusterLevel().Reserved)

	checked := registration.Store{Reserves: number, Emptied: number}
	require.Equal(t, registration.TxnData, step(t, d, m, now(), checked, rejects).Kind)
	require.Equal(t, api.Data{Kind: registration.KeyspaceData}, step(t, d, m, now(), checked, checked))
	require.Zero(t, m.ClusterLevel().Reserving)
	require.NotEmpty(t, m.Keyspaces())
}

// If a store has a key that would belong to a keyspace, or does not answer, the cluster does not change.
func TestAClusterWithSuchKeysGetsNoKeyspaces(t *testing.T) {
	d, m, number := reserving(t)
	state := step(t, d, m, now(), registration.Store{}, registration.Store{Full: number, FullIn: `the key "x1" in region 7`})
	require.Equal(t, registration.TxnData, state.Kind)
	require.Contains(t, state.Failed, `store 2 has the key "x1" in region 7: `)
	require.Empty(t, state.Becomes)

	d, m, _ = reserving(t)
	state = step(t, d, m, later(emptyingTimeout+time.Second), registration.Store{}, registration.Store{})
	require.Equal(t, registration.TxnData, state.Kind)
	require.Contains(t, state.Failed, "has not reported yet")
}

// Raw data cannot change in place, and an unused cluster has keyspaces at once.
func TestOtherClustersGetKeyspaces(t *testing.T) {
	d := durable{}
	m := d.load(t, now())
	_, err := m.ReserveKeyspaces(now())
	require.ErrorIs(t, err, ErrNotBootstrapped)
	s, err := m.Bootstrap(store(1), registration.Store{Level: feature.Latest}, first(), now())
	d.save(t, s, err)
	s, err = m.ReserveKeyspaces(now())
	d.save(t, s, err)
	require.Equal(t, registration.KeyspaceData, m.DataState().Kind)

	d, m, _ = emptied(t)
	_, err = m.ReserveKeyspaces(now())
	require.ErrorContains(t, err, "about to forget")
	s = m.open(registration.RawData, "")
	d.save(t, s, nil)
	_, err = m.ReserveKeyspaces(now())
	require.ErrorContains(t, err, "raw keys of API version 1 cannot")
}

// rejecting models a store's part in the change to keyspaces (kv/datakind).
type rejecting struct {
	self  registration.Store
	heard registration.Cluster
	// rejects is set while the store rejects writes of the keys that will belong to keyspaces.
	rejects bool
}

// start is the store's next start. It registers before it serves.
func (s *rejecting) start(c registration.Cluster) {
	s.self = registration.Store{Level: feature.Latest, Reserves: c.Reserving}
	s.heard, s.rejects = c, c.Reserving != 0 || c.Data == registration.KeyspaceData
}

// look performs the store's next step.
func (s *rejecting) look(t *testing.T, all []*rejecting) {
	switch number := s.heard.Reserving; {
	case number == 0 || s.self.Emptied == number:
	case s.self.Reserves != number:
		s.rejects, s.self.Reserves = true, number
	case s.heard.Reserved:
		for i, other := range all {
			require.True(t, other.rejects, "store %d accepts such keys during the last look", i+1)
		}
		s.self.Emptied = number
	}
}

// changing is a cluster that changes to keyspaces, in which a process dies after one of the steps.
type changing struct {
	t       *testing.T
	d       durable
	m       *Term
	stores  []*rejecting
	victim  string
	step, k int // victim dies after the k-th step
}

const (
	leader      = "leader"
	leaderWrite = "leader before it has written" // the write is lost
)

// done ends a step. s is what the leader saves, or nil.
func (c *changing) done(s *Save, err error) {
	require.NoError(c.t, err)
	c.step++
	dies := c.step == c.k
	if !dies || c.victim != leaderWrite {
		c.d.save(c.t, s, nil)
	}
	if !dies {
		return
	}
	for i, s := range c.stores {
		if c.victim == store(uint64(i+1)).Address {
			saved, err := c.m.PutStore(store(uint64(i+1)), registration.Store{Level: feature.Latest}, now())
			c.d.save(c.t, saved, err)
			s.start(c.m.ClusterLevel())
			return
		}
	}
	c.m = c.d.load(c.t, now())
}

// The leading scheduler or a store dies after any step of the change. The cluster has transactions or
// keyspaces then, and the same command completes the change.
func TestCrashesDuringTheChangeToKeyspaces(t *testing.T) {
	for _, victim := range []string{leader, leaderWrite, store(1).Address, store(2).Address} {
		for k, died := 1, true; died; k++ {
			c := &changing{t: t, d: durable{}, victim: victim, k: k, stores: []*rejecting{{}, {}}}
			c.m = c.d.load(t, now())
			s, err := c.m.Bootstrap(store(1), registration.Store{Level: feature.Latest}, first(), now())
			c.d.save(t, s, err)
			for i, r := range c.stores {
				self := registration.Store{Level: feature.Latest, Claims: registration.TxnData}
				s, err = c.m.PutStore(store(uint64(i+1)), self, now())
				c.d.save(t, s, err)
				r.start(c.m.ClusterLevel())
			}
			for c.m.DataState().Kind != registration.KeyspaceData {
				require.Less(t, c.step, 100, "%s dies after step %d: %+v", victim, k, c.m.DataState())
				if c.m.DataState().Becomes == "" {
					require.Equal(t, api.Data{Kind: registration.TxnData}, c.m.DataState())
					c.done(c.m.ReserveKeyspaces(now()))
				}
				for i, r := range c.stores {
					r.look(t, c.stores)
					c.done(c.m.StoreHeartbeat(uint64(i+1), cluster.StoreStats{}, r.self, now()))
					r.heard = c.m.ClusterLevel()
				}
				c.done(c.m.FinishReserving(now()))
			}
			require.Equal(t, registration.KeyspaceData, c.d.load(t, now()).DataState().Kind)
			died = c.step >= k
		}
	}
}
