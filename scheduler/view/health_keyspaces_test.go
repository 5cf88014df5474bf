package view_test

import (
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/schedsim"
	"github.com/shoal-kv/shoal/scheduler/view"
)

func TestHealthOfKeyspaces(t *testing.T) {
	c := schedsim.New(schedsim.Config{}, 3)
	c.Run(time.Minute, nil)
	l, whole := leader{c}, c.Term.Cluster.RegionOf(nil)
	id, save, err := c.Term.CreateKeyspace(api.NewKeyspace{Name: "shop"}, l.Now())
	require.NoError(t, c.Save(save, err))
	start, end := keyspace.Range(keyspace.Raw, id)
	for i, part := range [][2][]byte{{nil, start}, {start, end}, {end, nil}} {
		require.NoError(t, c.Report(&cluster.Region{Leader: whole.Leader, Load: cluster.Load{Size: 800}, Meta: &metapb.Region{
			Id: uint64(1000 + i), StartKey: part[0], EndKey: part[1], Peers: whole.Meta.Peers,
			RegionEpoch: &metapb.RegionEpoch{Version: 9, ConfVer: 9},
		}}))
	}
	for quota, want := range map[uint64]string{
		1001: "3 stores up", 1000: "keyspace shop is nearly full", 800: "keyspace shop is full and refuses writes",
	} {
		require.NoError(t, c.Save(c.Term.LimitKeyspace("shop", api.LimitKeyspace{Space: &quota})))
		require.Equal(t, "3 regions available; "+want, view.Examine(l, nil).Headline)
	}

	began := l.Now()
	began.Wall = began.Wall.Add(-6 * time.Minute)
	require.NoError(t, c.Save(c.Term.SetKeyspaceState("shop", api.KeyspaceArchived, began)))
	h := view.Examine(l, nil)
	require.Equal(t, "3 regions available; the deletion of keyspace shop is not finished", h.Headline)
	require.Contains(t, h.Findings[0].Do, "has not confirmed yet")
}
