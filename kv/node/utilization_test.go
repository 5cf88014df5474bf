package node

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/registration"
)

func TestUtilization(t *testing.T) {
	const s = time.Second
	before := busyTimes{registration.RaftWorker: {5 * s, 0}, registration.Compactions: {0}}
	after := busyTimes{registration.RaftWorker: {6 * s, 9 * s}, registration.Compactions: {25 * s}}
	require.Equal(t, map[registration.WorkerKind]registration.Utilization{
		registration.RaftWorker: {Busiest: 90, Mean: 50}, registration.Compactions: {Busiest: 100, Mean: 100},
	}, after.since(before, 10*s))
}
