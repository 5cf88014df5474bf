package client

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/metadata"

	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/proto/registration"
)

// The first release's scheduler sends no metadata, and later ones send their cluster's level.
func TestAStoreRefusesTheAnswerOfAnOldCluster(t *testing.T) {
	i := identity{hear: func(*registration.Cluster) { t.Error("the store must not act on this answer") }}
	unfinished := registration.Cluster{Known: feature.Oldest, Finished: feature.Oldest - 1}
	later := metadata.Pairs(registration.ClusterHeader, registration.Encode(unfinished))
	for _, answer := range []metadata.MD{nil, later} {
		require.ErrorContains(t, i.received(answer, nil), feature.UpgradeAdvice)
	}
}
