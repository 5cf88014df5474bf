package machine

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/registration"
)

// A store's data needs a higher level only when the upgrade to it is finished, and the level is written once.
func TestTheWayBackIsClosedWhenTheUpgradeIsFinished(t *testing.T) {
	g := newRig(t, threeRegion())
	tell := func(c registration.Cluster) []Job { return g.store.Handle([]Mail{ClusterLevel{c}}, g.now).Jobs }
	require.Empty(t, tell(registration.Cluster{}))
	require.Empty(t, tell(registration.Cluster{Known: 1}))
	require.Equal(t, []Job{RaiseDataLevel{1}}, tell(registration.Cluster{Known: 1, Finished: 1}))
	require.Empty(t, tell(registration.Cluster{Known: 1, Finished: 1}))
}
