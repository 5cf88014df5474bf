package node

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/commands"
	"github.com/shoal-kv/shoal/proto/registration"
)

func TestAHeartbeatNamesTheMostThrottledKeyspace(t *testing.T) {
	var k keyspaces
	k.init()
	k.throttled.take(time.Minute)
	for range 100 {
		k.restrictions.Refused("shop", commands.LimitRequests)
		k.restrictions.Refused("bank", commands.LimitReadBandwidth)
		k.restrictions.Refused("full", commands.LimitSpace)
	}
	k.restrictions.Refused("shop", commands.LimitWriteBandwidth)
	require.Equal(t, registration.Refusals{Keyspace: "shop", PerSecond: 20}, k.throttled.take(time.Minute+10*time.Second))
	require.Zero(t, k.throttled.take(time.Minute+20*time.Second))
}
