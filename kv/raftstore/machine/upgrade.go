package machine

import (
	"github.com/shoal-kv/shoal/proto/registration"
)

// These messages determine what builds of several releases may send and write while they run in one cluster
// (package feature). The scheduler sends the level to each store with every answer, and the store sends it to
// its machines by mail.

type (
	// ClusterLevel is the feature level of the cluster.
	ClusterLevel struct{ registration.Cluster }
	// RaiseDataLevel records in the store's data the level that a build needs to open it. It has no answer.
	RaiseDataLevel struct{ Level uint32 }
)

func (ClusterLevel) IsMail()             {}
func (RaiseDataLevel) JobRegion() uint64 { return 0 }

// handleClusterLevel raises the data level when the upgrade is finished. After that, earlier builds cannot
// open this store's data.
func (m *StoreMachine) handleClusterLevel(round *Effects, c registration.Cluster) {
	if c.Finished > m.level {
		m.level = c.Finished
		round.Jobs = append(round.Jobs, RaiseDataLevel{m.level})
	}
}
