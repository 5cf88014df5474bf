package view_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/view"
)

func TestAPeerThatANewLeaderHasNotHeardYetIsNoRisk(t *testing.T) {
	l := leader{threeStores()}
	r := l.c.Term.Cluster.Scan(nil, nil, 1)[0]
	underReplicated := func(term uint64, pending int, ago time.Duration) int {
		at := l.Now()
		at.Now = at.Now.Add(-ago)
		_, err := l.c.Term.RegionHeartbeat(&cluster.Region{
			Meta: r.Meta, Leader: r.Meta.Peers[2], Term: r.Term + term, Pending: r.Meta.Peers[:pending],
		}, at)
		require.NoError(t, err)
		return view.Examine(l, nil).UnderReplicated
	}
	require.Zero(t, underReplicated(1, 1, 0), "the first report of a leader")
	require.Zero(t, underReplicated(1, 1, 0), "a second report in the same moment")
	require.Zero(t, underReplicated(1, 0, 0))
	require.Equal(t, 1, underReplicated(1, 1, 0), "the peer falls behind under the same leader")
	require.Equal(t, 1, underReplicated(2, 1, 0), "it was behind before the election")
	require.Zero(t, underReplicated(2, 0, 0))
	require.Equal(t, 1, underReplicated(3, 1, 5*time.Second), "it does not answer the new leader")
}
