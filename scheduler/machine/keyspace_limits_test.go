package machine

import (
	"fmt"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/memcomparable"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/schedule/placement"
)

// reportSizes reports regions of keyspace 1 in one mode, with these sizes.
func reportSizes(t *testing.T, m *Term, mode keyspace.Mode, sizes ...uint64) {
	start, last := keyspace.Range(mode, 1)
	for i, size := range sizes {
		id, end := uint64(mode)<<16+uint64(i), last
		if i < len(sizes)-1 {
			end = memcomparable.Encode(nil, fmt.Appendf(keyspace.Prefix(mode, 1), "%04d", i))
		}
		r := report(&metapb.Region{
			Id: id, StartKey: start, EndKey: end, Peers: []*metapb.Peer{{Id: id << 8, StoreId: 1}},
			RegionEpoch: &metapb.RegionEpoch{Version: uint64(1 + len(sizes)), ConfVer: 1},
		}, 1)
		r.Load = cluster.Load{Size: size, Keys: size / 10}
		_, err := m.RegionHeartbeat(r, now())
		require.NoError(t, err)
		start = end
	}
}

// verdict returns keyspace 1 as stores receive it after the next upkeep.
func verdict(t *testing.T, d durable, m *Term) registration.Keyspace {
	s, err := m.JudgeKeyspaces(now())
	d.save(t, s, err)
	return m.ClusterLevel().Keyspaces[0]
}

func limit(t *testing.T, d durable, m *Term, name string, change api.LimitKeyspace) {
	s, err := m.LimitKeyspace(name, change)
	d.save(t, s, err)
}

func TestAQuota(t *testing.T) {
	d, m := unused(t)
	create(t, d, m, "shop")
	require.Equal(t, api.KeyspaceUsage{Partial: true}, m.KeyspaceUsage(1))
	reportSizes(t, m, keyspace.Raw, 400, 300)
	reportSizes(t, m, keyspace.Txn, 290)
	require.Equal(t, api.KeyspaceUsage{Size: 990, Keys: 99, Regions: 3}, m.KeyspaceUsage(1))
	limit(t, d, m, "shop", api.LimitKeyspace{Space: new(uint64(1000))})
	limit(t, d, m, "shop", api.LimitKeyspace{Requests: new(uint64(5))})
	require.Equal(t, registration.KeyspaceLimits{Space: 1000, Requests: 5}, verdict(t, d, m).Limits)
	for _, step := range []struct {
		size uint64
		full bool
	}{{299, false}, {300, true}, {250, true}, {249, false}, {299, false}, {900, true}} {
		reportSizes(t, m, keyspace.Txn, step.size)
		require.Equal(t, step.full, verdict(t, d, m).Full, "%d bytes", 700+step.size)
	}
	s, err := m.JudgeKeyspaces(now())
	require.NoError(t, err)
	require.Nil(t, s, "nothing is written while the verdict stands")

	m = d.load(t, now())
	require.True(t, verdict(t, d, m).Full, "a new leader knows no sizes")
	reportSizes(t, m, keyspace.Raw, 0, 0)
	require.True(t, verdict(t, d, m).Full, "a region has not reported")
	reportSizes(t, m, keyspace.Txn, 980)
	require.True(t, verdict(t, d, m).Full)
	for _, step := range []struct {
		quota uint64
		full  bool
	}{{1001, false}, {500, true}, {0, false}} {
		limit(t, d, m, "shop", api.LimitKeyspace{Space: &step.quota})
		require.Equal(t, step.full, m.ClusterLevel().Keyspaces[0].Full, "at once, with the quota %d", step.quota)
	}
}

func TestOnlyAKeyspaceWithLimitsIsFragmented(t *testing.T) {
	d, m := unused(t)
	create(t, d, m, "shop")
	reportSizes(t, m, keyspace.Raw, make([]uint64, spareRegions-1)...)
	reportSizes(t, m, keyspace.Txn, 0)
	require.False(t, verdict(t, d, m).Fragmented)
	limit(t, d, m, "shop", api.LimitKeyspace{Requests: new(uint64(5))})
	require.True(t, verdict(t, d, m).Fragmented)
	reportSizes(t, m, keyspace.Txn, smallRegion)
	require.False(t, verdict(t, d, m).Fragmented)
}

func TestTheDefaultKeyspaceCanHaveLimits(t *testing.T) {
	d, m := unused(t)
	create(t, d, m, "shop")
	limit(t, d, m, keyspace.DefaultName, api.LimitKeyspace{Requests: new(uint64(5))})
	m = d.load(t, now())
	require.Len(t, m.Keyspaces(), 2)
	want := registration.Keyspace{Name: keyspace.DefaultName, Limits: registration.KeyspaceLimits{Requests: 5}}
	require.Equal(t, want, m.ClusterLevel().Keyspaces[0])
	_, err := m.SetKeyspaceState(keyspace.DefaultName, api.KeyspaceArchived, now())
	require.ErrorContains(t, err, "cannot modify default keyspace")
}

func setState(t *testing.T, d durable, m *Term, name string, states ...api.KeyspaceState) {
	for _, state := range states {
		s, err := m.SetKeyspaceState(name, state, now())
		d.save(t, s, err)
	}
}

// confirm reports that a store rejects a keyspace, or has none of its keys, and performs all steps that this
// allows.
func confirm(t *testing.T, d durable, m *Term, store uint64, self registration.Store, at Now) {
	self.Level = feature.Latest
	s, err := m.StoreHeartbeat(store, cluster.StoreStats{}, self, at)
	for d.save(t, s, err); ; d.save(t, s, err) {
		if s, err = m.FinishDeleting(at); s == nil {
			require.NoError(t, err)
			return
		}
	}
}

// Another scheduler leads after each step.
func TestAKeyspaceIsDeleted(t *testing.T) {
	d, m := unused(t)
	s, err := m.PutStore(store(2), latest(), now())
	d.save(t, s, err)
	create(t, d, m, "bank")
	id := create(t, d, m, "shop")
	kept := access.Grant{Certificate: "bank", Right: access.Write, Keyspace: "bank"}
	lost := access.Grant{Certificate: "shop", Right: access.Write, Keyspace: "shop"}
	var rules []*placement.Rule
	for i, g := range []access.Grant{kept, lost} {
		s, err = m.Grant(g)
		d.save(t, s, err)
		r := &placement.Rule{GroupID: "teams", ID: g.Keyspace, Role: placement.Learner, Count: 1}
		r.StartKey, r.EndKey = keyspace.Range(keyspace.Txn, uint32(i+1))
		rules = append(rules, r)
	}
	s, err = m.SetRules(Rules{Set: rules})
	d.save(t, s, err)
	_, err = m.SetKeyspaceState("shop", api.KeyspaceArchived, now())
	require.ErrorContains(t, err, "`shoal ctl keyspace disable shop` first")
	setState(t, d, m, "shop", api.KeyspaceDisabled, api.KeyspaceArchived, api.KeyspaceArchived)

	m = d.load(t, now())
	require.Equal(t, []access.Grant{kept}, m.Access().Grants)
	_, err = m.Grant(lost)
	require.ErrorContains(t, err, "keyspace does not exist")
	_, err = m.SetKeyspaceState("shop", api.KeyspaceEnabled, now())
	require.ErrorContains(t, err, "is being deleted, which cannot be undone")
	_, _, err = m.CreateKeyspace(api.NewKeyspace{Name: "shop"}, now())
	require.ErrorContains(t, err, "is being deleted")
	_, err = m.ForgetData(now())
	require.ErrorContains(t, err, "is being deleted")
	rejects, purged := registration.Store{Archived: []uint32{id}}, registration.Store{Purged: []uint32{id}}
	confirm(t, d, m, 1, rejects, now())
	require.Contains(t, m.DeletionWaitsFor(id, now()), "store 2 at c has not confirmed")
	confirm(t, d, m, 1, rejects, later(time.Minute))
	require.Contains(t, m.DeletionWaitsFor(id, later(time.Minute)), "store 2 at c does not report, and may still serve it")
	require.Empty(t, m.ClusterLevel().DeletedKeyspaces)
	confirm(t, d, m, 1, rejects, later(time.Hour))

	m = d.load(t, now())
	require.True(t, m.ClusterLevel().DeletedKeyspaces.Has(id))
	require.Equal(t, "no store reports", m.DeletionWaitsFor(id, later(time.Hour)))
	confirm(t, d, m, 2, rejects, now())
	confirm(t, d, m, 1, purged, now())
	require.Equal(t, "store 2 at c still has keys of it", m.DeletionWaitsFor(id, now()))
	confirm(t, d, m, 2, purged, now())

	m = d.load(t, now())
	require.Equal(t, []registration.Keyspace{{ID: 1, Name: "bank"}}, m.ClusterLevel().Keyspaces)
	require.Equal(t, []bool{true, false}, []bool{m.IsSet("teams/bank"), m.IsSet("teams/shop")})
	require.Equal(t, id+1, create(t, d, m, "shop"))
}

// The regions of deleted keyspaces merge with each other, and with no others.
func TestBoundariesOfDeletedKeyspaces(t *testing.T) {
	d, m := unused(t)
	for range 3 {
		id := create(t, d, m, "test")
		setState(t, d, m, "test", api.KeyspaceDisabled, api.KeyspaceArchived)
		confirm(t, d, m, 1, registration.Store{Archived: []uint32{id}}, now())
		confirm(t, d, m, 1, registration.Store{Purged: []uint32{id}}, now())
	}
	var want [][]byte
	for _, id := range []uint32{0, 1, 4} {
		start, _ := keyspace.Range(keyspace.Raw, id)
		want = append(want, start)
	}
	require.Equal(t, want, m.divisions(nil, []byte("s")))
	require.Equal(t, want, d.load(t, now()).divisions(nil, []byte("s")))
}

// The latest record is not known for sure, so no record undoes what another has.
func TestRecoveredKeyspaces(t *testing.T) {
	limited := registration.Keyspace{ID: 3, Name: "bank", Limits: registration.KeyspaceLimits{Space: 5}, Full: true}
	archived := registration.Keyspace{ID: 2, Name: "old", Disabled: true, Archived: true}
	d := durable{}
	d.write(recoveredKeyspaces([]registration.Record{
		{Heard: registration.Cluster{
			Keyspaces:        []registration.Keyspace{archived, limited},
			DeletedKeyspaces: registration.KeyspaceIDs{{First: 1, Last: 1}, {First: 4, Last: 4}},
		}},
		{Heard: registration.Cluster{Keyspaces: []registration.Keyspace{{ID: 1, Name: "shop"}, {ID: 2, Name: "old"}}}},
	}))
	m := d.load(t, now())
	require.Equal(t, []registration.Keyspace{archived, limited}, m.toldKeyspaces())
	require.Equal(t, uint32(5), m.spaces.nextID())
}
