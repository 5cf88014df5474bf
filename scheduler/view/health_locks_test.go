package view_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/scheduler/api"
)

func TestHealthOfAnExpiredLock(t *testing.T) {
	c := threeStores()
	self := c.Term.Cluster.Store(2).Self
	self.ExpiredLockOwner = 4711
	c.Term.Cluster.DescribeStore(2, self)
	h := leader{c}.Health()
	require.Equal(t, api.Waits, h.Level)
	require.Equal(t, "an expired lock of transaction 4711 blocks other transactions in store 2", h.Findings[0].Text)
	require.Equal(t, "shoal ctl txn list", h.Next)
}
