package client_test

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/schedulertest"
)

func TestAStoreThatDescribesItselfHearsOfTheCluster(t *testing.T) {
	s := schedulertest.Start(t, schedulertest.Config(t))
	c := connect(t, s.ClientURL())
	ctx := withDeadline(t)
	var asked, heard int
	c.Describe(func() registration.Store {
		asked++
		return registration.Store{Level: feature.Latest, Starts: []uint64{7}}
	}, func(c *registration.Cluster) {
		require.Equal(t, registration.SchedulerCollects, c.Collector)
		heard++
	})
	require.NoError(t, c.Bootstrap(ctx, store(1), region(2, 1)))
	require.NoError(t, c.PutStore(ctx, store(1)))
	require.NoError(t, c.StoreHeartbeat(ctx, &pdpb.StoreStats{StoreId: 1}))
	require.Equal(t, 3, heard)
	require.GreaterOrEqual(t, asked, 3)
}
