package machine

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
)

func TestALeaderResignsOnlyForAMemberThatStoresReach(t *testing.T) {
	_, m := bootstrapped(t)
	at := now()
	require.False(t, m.Unreached(at), "the stores have time to find a new leader")
	at.Now = t0.Add(unreachedAfter)
	require.True(t, m.Unreached(at))
	beat(t, m, 2, cluster.StoreStats{}, at)
	require.False(t, m.Unreached(at), "one store is enough")

	var r Resignation
	others := []api.MemberHealth{{ID: 7, Health: true}, {ID: 8, Health: true}}
	after := func(d time.Duration, asked []api.MemberHealth) uint64 {
		at.Now = at.Now.Add(d)
		return r.Successor(asked, at.Now)
	}
	require.Zero(t, after(0, others))
	require.Zero(t, after(time.Hour, others), "the stores reach no scheduler")
	others[1].Sought = true
	require.Zero(t, after(0, others), "the store may be on its way to the leader")
	require.Zero(t, after(time.Second, nil), "it has arrived")
	require.Zero(t, after(time.Hour, others))
	require.EqualValues(t, 8, after(resignAfter, others))
}

func TestRefusedStoresHaveALimit(t *testing.T) {
	_, m := bootstrapped(t)
	for id := range uint64(10 * maxRefused) {
		m.NoteRefused(registration.Seeker{ClusterID: 1, StoreID: id}, now())
	}
	require.Len(t, m.RefusedStores(now()), maxRefused)
}
