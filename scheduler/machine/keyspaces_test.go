package machine

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
)

// unused returns a cluster that holds no data yet, with one store.
func unused(t *testing.T) (durable, *Term) {
	d := durable{}
	m := d.load(t, now())
	s, err := m.Bootstrap(store(1), registration.Store{Level: feature.Latest}, first(), now())
	d.save(t, s, err)
	return d, m
}

// Clients look for the default keyspace before the first write.
func TestWhichClustersHaveKeyspaces(t *testing.T) {
	for kind, want := range map[registration.Data]int{
		"": 1, registration.KeyspaceData: 1, registration.RawData: 0, registration.TxnData: 0,
	} {
		d, m := unused(t)
		s, err := m.PutStore(store(1), registration.Store{Level: feature.Latest, Claims: kind}, now())
		if kind != "" {
			d.save(t, s, err)
		}
		require.Equal(t, kind, m.ClusterLevel().Data)
		require.Len(t, m.Keyspaces(), want, "%q", kind)
		require.Len(t, d.load(t, now()).Keyspaces(), want, "%q", kind)
	}
}

// A client that runs gc knows only the locks of its own keyspace. Its requests never let stores delete
// versions, and leave the others time to read. The scheduler's own runs raise both safe points.
func TestNoKeyspaceCollectsForOthers(t *testing.T) {
	d, _ := unused(t)
	d.write([]Op{dataOp(registration.KeyspaceData)})
	m := d.load(t, now())
	m.gcConfig = GCConfig{Enable: true, LifeTime: 5 * time.Minute}
	at := later(time.Hour)
	m.gcRun.due = at.Now
	limit := at.Timestamp - timestamp.Span(5*time.Minute)

	reached, _, s, err := m.AdvanceTxnSafePoint(at.Timestamp, at)
	d.save(t, s, err)
	require.Equal(t, limit, reached)
	s, err = m.AdvanceGCSafePoint(limit)
	require.NoError(t, err)
	require.Nil(t, s)
	require.Nil(t, m.RaiseSafePoint(at.Timestamp, at))
	d.save(t, m.SetServiceBarrier(api.GCWorker, 1<<62, at.Timestamp, at), nil)
	require.Equal(t, [2]uint64{limit, 0}, points(t, d, m))
	require.Nil(t, m.Collector(), "the scheduler still runs gc")

	at = later(2 * time.Hour)
	d.save(t, m.RaiseSafePoint(at.Timestamp-timestamp.Span(time.Minute), at), nil)
	limit = at.Timestamp - timestamp.Span(5*time.Minute)
	require.Equal(t, [2]uint64{limit, 0}, points(t, d, m))
	_, err = m.AdvanceGC(at)
	require.NoError(t, err)
	_, err = m.StoreHeartbeat(1, cluster.StoreStats{}, registration.Store{Level: feature.Latest, SafePoint: limit}, at)
	require.NoError(t, err)
	_, err = m.AdvanceGC(at)
	require.NoError(t, err)
	require.Equal(t, api.ResolveLocks, m.GCRun().Step)
	d.save(t, m.EndGC(0, nil), nil)
	require.Equal(t, [2]uint64{limit, limit}, points(t, d, m))
}

// create creates a keyspace, as far as the scheduler's data.
func create(t *testing.T, d durable, m *Term, name string) uint32 {
	id, s, err := m.CreateKeyspace(api.NewKeyspace{Name: name}, now())
	d.save(t, s, err)
	s, err = m.OpenKeyspace(id, now())
	d.save(t, s, err)
	return id
}

// The first keyspace determines what an unused cluster holds. An interrupted creation continues with the same
// ID, and IDs are never used again.
func TestKeyspacesAreCreated(t *testing.T) {
	d, m := unused(t)
	id, s, err := m.CreateKeyspace(api.NewKeyspace{Name: "shop", Config: map[string]string{"owner": "ann"}}, now())
	d.save(t, s, err)
	require.Equal(t, uint32(1), id)
	require.Equal(t, registration.KeyspaceData, m.ClusterLevel().Data)
	require.True(t, m.Keyspaces()[1].Creating)
	require.False(t, m.ClusterLevel().Keyspaces[0].Disabled, "its first client may be faster than the stores")

	m = d.load(t, now())
	id, s, err = m.CreateKeyspace(api.NewKeyspace{Name: "shop"}, now())
	require.NoError(t, err)
	require.Nil(t, s)
	require.Equal(t, uint32(1), id)
	_, err = m.SetKeyspaceState("shop", api.KeyspaceEnabled, now())
	require.ErrorContains(t, err, "still being created")
	s, err = m.OpenKeyspace(id, now())
	d.save(t, s, err)
	shop := m.Keyspaces()[1]
	require.Equal(t, api.KeyspaceEnabled, shop.State)
	require.False(t, shop.Creating)
	require.Equal(t, "ann", shop.Config["owner"])
	require.Equal(t, uint32(2), create(t, d, m, "bank"))

	s, err = m.SetKeyspaceState("shop", api.KeyspaceDisabled, now())
	d.save(t, s, err)
	s, err = m.SetKeyspaceState("shop", api.KeyspaceDisabled, now())
	require.NoError(t, err)
	require.Nil(t, s, "the same state again")
	require.Equal(t, []registration.Keyspace{{ID: 1, Name: "shop", Disabled: true}, {ID: 2, Name: "bank"}},
		d.load(t, now()).ClusterLevel().Keyspaces)
	city := "Rome"
	s, err = m.ConfigureKeyspace("shop", map[string]*string{"owner": nil, "city": &city})
	d.save(t, s, err)
	require.Equal(t, map[string]string{"city": "Rome"}, d.load(t, now()).Keyspaces()[1].Config)
}

func TestKeyspacesAreRefused(t *testing.T) {
	d, m := unused(t)
	create(t, d, m, "shop")
	for name, want := range map[string]string{
		"": "1 to 20 letters", "a b": "1 to 20 letters", "abcdefghijklmnopqrstu": "1 to 20 letters",
		"shop": "already exists", "DEFAULT": "already exists",
	} {
		_, _, err := m.CreateKeyspace(api.NewKeyspace{Name: name}, now())
		require.ErrorContains(t, err, want, name)
	}
	_, _, err := m.CreateKeyspace(api.NewKeyspace{
		Name: "new", Config: map[string]string{"gc_management_type": "keyspace_level"},
	}, now())
	require.ErrorContains(t, err, "gc works on all keyspaces together")
	_, err = m.SetKeyspaceState("DEFAULT", api.KeyspaceDisabled, now())
	require.ErrorContains(t, err, "cannot modify default keyspace's state")
	_, err = m.SetKeyspaceState("none", api.KeyspaceDisabled, now())
	require.ErrorContains(t, err, "keyspace does not exist")
	_, err = m.SetKeyspaceState("shop", "TOMBSTONE", now())
	require.ErrorContains(t, err, "there are ENABLED, DISABLED and ARCHIVED")

	_, old := transactional(t)
	_, _, err = old.CreateKeyspace(api.NewKeyspace{Name: "shop"}, now())
	require.ErrorContains(t, err, "holds transactional data of API version 1")
}

// Regions must be divided where a keyspace begins or ends, and nowhere else.
func TestRegionsAreDividedBetweenKeyspaces(t *testing.T) {
	d, m := unused(t)
	require.Empty(t, m.divisions(nil, nil))
	create(t, d, m, "shop")
	var want [][]byte
	for _, mode := range []keyspace.Mode{keyspace.Raw, keyspace.Txn} {
		for id := range uint32(3) { // the end of the last one, too
			start, _ := keyspace.Range(mode, id)
			want = append(want, start)
		}
	}
	require.Equal(t, want, m.divisions(nil, nil))
	require.Equal(t, want, d.load(t, now()).divisions(nil, nil))
	require.Empty(t, m.divisions(want[0], want[1]))
	require.Equal(t, want[1:2], m.divisions(want[0], want[2]))
	require.Equal(t, want[4:], m.divisions(want[3], nil))
	require.Empty(t, m.divisions([]byte("y"), nil))
}

// Lost schedulers get the keyspaces back from the stores.
func TestKeyspacesAreRecovered(t *testing.T) {
	d, m := unused(t)
	create(t, d, m, "shop")
	heard := m.ClusterLevel()
	heard.IDBound = 100
	_, ops, err := Recovered([]registration.Record{{ClusterID: 7, StoreID: 1, Heard: heard}}, now().Wall)
	require.NoError(t, err)
	fresh := durable{}
	fresh.write(ops)
	require.Equal(t, "shop", fresh.load(t, now()).Keyspaces()[1].Name)
}

// Old data of schedulers lacks the latest keyspace, whose keys are still in the stores. No new keyspace gets
// its ID, also under the next leader.
func TestTheIDOfAForgottenKeyspaceIsNotReused(t *testing.T) {
	d, m := unused(t)
	create(t, d, m, "shop")
	forced, heard := maps.Clone(d), m.ClusterLevel()
	create(t, d, m, "bank")
	forgotten := m.ClusterLevel()

	l := NewLoader(Config{ClusterID: 7, TimestampWindow: time.Second, Forced: true}, now().Now)
	for _, key := range slices.Sorted(maps.Keys(forced)) {
		require.NoError(t, l.Take(key, forced[key]))
	}
	m, save := l.Term(now())
	forced.save(t, save, nil)
	require.EqualValues(t, 2+skippedKeyspaces, m.spaces.nextID())
	require.EqualValues(t, 2+skippedKeyspaces, forced.load(t, now()).spaces.nextID())

	recovered := durable{}
	recovered.write(recoveredKeyspaces([]registration.Record{{Heard: heard}}))
	require.EqualValues(t, 2+skippedKeyspaces, recovered.load(t, now()).spaces.nextID())

	// A store that was away still knows the forgotten keyspace. Its name belongs to the later one.
	create(t, forced, m, "bank")
	recovered = durable{}
	recovered.write(recoveredKeyspaces([]registration.Record{{Heard: forgotten}, {Heard: m.ClusterLevel()}}))
	require.Equal(t, m.toldKeyspaces(), recovered.load(t, now()).toldKeyspaces())
}
