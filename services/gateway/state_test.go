package gateway

import (
	"testing"

	"github.com/stretchr/testify/require"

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
