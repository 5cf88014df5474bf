package machine

import (
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/oracle"
)

// A recovered term knows the stores, and allocates nothing that the lost schedulers may have allocated, even
// if their clock was ahead of this one.
func TestRecovered(t *testing.T) {
	at := now()
	ahead := uint64(at.Wall.Add(time.Hour).UnixMilli())
	stores := []*metapb.Store{{Id: 1, Address: "a"}, {Id: 4, Address: "b"}}
	records := []registration.Record{
		{
			ClusterID: 7, StoreID: 4, Stores: stores, Self: registration.Store{Level: feature.Latest, SafePoint: 90},
			Heard: registration.Cluster{
				IDBound: 3000, TimeBound: ahead, Finished: feature.Latest, Data: registration.TxnData, TxnSafePoint: 80,
				GCSafePoint: 70, Access: &access.Table{Grants: []access.Grant{{Certificate: "ann", Right: access.Admin}}},
			},
		},
		{ClusterID: 7, StoreID: 1, Stores: stores[:1], Heard: registration.Cluster{IDBound: 2000, TimeBound: 5}},
	}
	id, ops, err := Recovered(records, at.Wall)
	require.NoError(t, err)
	require.EqualValues(t, 7, id)
	l := NewLoader(Config{ClusterID: id, TimestampWindow: 3 * time.Second}, at.Now)
	for _, op := range ops {
		require.NoError(t, l.Take(op.Key, op.Value))
	}
	term, save := l.Term(at)
	save.Done(at.Now)
	require.True(t, term.Bootstrapped())
	require.Equal(t, "b", term.Cluster.Store(4).Meta.Address)
	require.Equal(t, registration.TxnData, term.ClusterLevel().Data)
	require.Equal(t, feature.Latest, term.ClusterLevel().Finished)
	require.Equal(t, "ann", term.Access().Grants[0].Certificate)
	require.EqualValues(t, 90, term.TxnSafePoint())
	require.EqualValues(t, 70, term.SafePoint())
	first, save, err := term.AllocIDs(1)
	require.NoError(t, err)
	require.Nil(t, save)
	require.Greater(t, first, uint64(3000+forcedIDs))
	physical, _, save, err := term.Timestamps.Next(1, at)
	require.NoError(t, err)
	require.Nil(t, save)
	require.GreaterOrEqual(t, uint64(physical), ahead+uint64(forcedAhead.Milliseconds()))
	require.Greater(t, term.Timestamps.Latest(at), ahead*oracle.MaxLogical)

	for want, wrong := range map[string][]registration.Record{
		"no record": nil,
		"belong to two": append(records,
			registration.Record{ClusterID: 8, StoreID: 2, Heard: registration.Cluster{IDBound: 1}}),
		"an earlier release": {{ClusterID: 7, StoreID: 1}},
	} {
		_, _, err := Recovered(wrong, at.Wall)
		require.ErrorContains(t, err, want)
	}
}

// After a recovery, the scheduler runs gc only if it did so before. A client that ran gc may have kept older
// versions, and so may a client that the records of an earlier release do not name.
func TestRecoveredCollector(t *testing.T) {
	const client = "10.0.0.5:4321"
	for heard, want := range map[string]*api.Collector{
		registration.SchedulerCollects: nil,
		client:                         {Client: client, Called: timestampAt(wall)},
		registration.UnknownClient:     {Called: timestampAt(wall)},
		"":                             {Called: timestampAt(wall)},
	} {
		_, ops, err := Recovered([]registration.Record{{ClusterID: 7, StoreID: 1, Heard: registration.Cluster{
			IDBound: 1, Data: registration.TxnData, Collector: heard,
		}}}, wall)
		require.NoError(t, err)
		l := NewLoader(Config{ClusterID: 7, GC: GCConfig{Enable: true, LifeTime: time.Minute}}, now().Now)
		for _, op := range ops {
			require.NoError(t, l.Take(op.Key, op.Value))
		}
		m, save := l.Term(now())
		save.Done(now().Now)
		require.Equal(t, want, m.Collector(), heard)
		require.Equal(t, want == nil, m.GCDue(later(48*time.Hour)), heard)
		if heard != "" {
			require.Equal(t, heard, m.CollectedBy())
		}
	}
}

// A damaged record and any other file are rejected with the reason. An accepted record is enough for a
// recovery.
func FuzzParseRecord(f *testing.F) {
	for text, want := range map[string]string{
		`{"cluster_id":7,"store_id":1,"heard":{"id_bound":9},"stores":[{"id":1}]}`: "",
		`{"cluster_id":7,"store_id":1,"stores":[null]}`:                            "entry 1 of its stores has no id",
		`{"cluster_id":7,"store_id":1,"stores":[{"id":1},{}]}`:                     "entry 2 of its stores has no id",
		`{"cluster_id":7}`:   "none of a store",
		`{}`:                 "no id of a cluster",
		`addr = "127.0.0.1"`: "not the record of a store",
	} {
		f.Add([]byte(text))
		_, err := registration.ParseRecord([]byte(text))
		if want == "" {
			require.NoError(f, err)
		} else {
			require.ErrorContains(f, err, want)
		}
	}
	f.Fuzz(func(_ *testing.T, text []byte) {
		if r, err := registration.ParseRecord(text); err == nil {
			_, _, _ = Recovered([]registration.Record{r}, now().Wall) // must not panic
		}
	})
}
