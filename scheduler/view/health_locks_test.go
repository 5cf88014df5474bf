package view_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/registration"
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

func TestHealthOfAHotKey(t *testing.T) {
	c := threeStores()
	after := func(waits uint64, each time.Duration) api.Health {
		self := c.Term.Cluster.Store(2).Self
		self.Load.LongWaits = registration.HasLongWaits([]registration.ContendedKey{
			{Waits: waits, Waited: time.Duration(waits) * each},
		})
		c.Term.Cluster.DescribeStore(2, self)
		return leader{c}.Health()
	}
	h := after(20, 2*time.Second)
	require.Equal(t, api.Waits, h.Level)
	require.Equal(t, "shoal ctl txn contention", h.Next)
	require.NotEmpty(t, after(500, 700*time.Millisecond).Findings, "a transaction may wait at several keys")
	require.Empty(t, after(50_000, 10*time.Millisecond).Findings, "many short waits")
	require.Empty(t, after(1, 10*time.Second).Findings, "one long wait")
}

func TestHealthOfAThrottledKeyspace(t *testing.T) {
	c := threeStores()
	refusing := func(perSecond uint64) []api.Finding {
		for _, id := range []uint64{1, 2} {
			self := c.Term.Cluster.Store(id).Self
			self.Load.Throttled = registration.Refusals{PerSecond: perSecond, Keyspace: "shop"}
			c.Term.Cluster.DescribeStore(id, self)
		}
		return leader{c}.Health().Findings
	}
	findings := refusing(500)
	require.Len(t, findings, 1)
	require.Equal(t, "keyspace shop is slowed by its rate limits", findings[0].Text)
	require.Empty(t, refusing(1))
}
