package gateway

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/proto/registration"
)

func TestTheSpaceOfADeletedKeyspaceIsGone(t *testing.T) {
	s := &state{id: 7}
	s.Cluster.Keyspaces = []registration.Keyspace{{ID: 2, Name: "shop"}}
	require.True(t, s.has(space{cluster: 7}))
	require.True(t, s.has(space{cluster: 7, keyspace: "shop", id: 2}))
	require.False(t, s.has(space{cluster: 7, keyspace: "shop", id: 1}))
	require.False(t, s.has(space{cluster: 6}))
}

// A write of the old kind would make a cluster choose that kind again after `shoal ctl data forget`.
func TestAGatewayCannotMissThatTheKindIsGivenUp(t *testing.T) {
	require.Less(t, readAtMost+readEvery, registration.MinEmptying)
	s := new(state)
	s.Cluster.Data = registration.RawData
	require.False(t, s.kindMayChange())
	s.Cluster.Emptying = 1
	require.True(t, s.kindMayChange())
	_, err := s.space("", "")
	require.Equal(t, errcode.Unavailable, kvclient.AsError(err).Code)
}
