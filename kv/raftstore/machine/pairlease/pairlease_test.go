package pairlease

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func configOf(worker uint64) Config {
	return Config{BootID: 7, Worker: worker, RequestTicks: 2, UnusedTicks: 30, OverdueTicks: 5, Hold: 900, Duration: 3000}
}

func TestAnExtensionNeedsAMajorityOfVoters(t *testing.T) {
	lease := new(Lease)
	lease.end.Store(1000)
	e := &Extension{needed: 2, followers: []coveredFollower{
		{1, lease, 300, true}, {2, lease, 2000, true}, {3, lease, 500, true}, {4, lease, 2000, false},
	}}
	require.EqualValues(t, 500, e.End())
}

func TestEachPairOfWorkersHasItsOwnLease(t *testing.T) {
	requesters := []*Requester{NewRequester(configOf(0)), NewRequester(configOf(1))}
	grantors := []*Grantor{NewGrantor(configOf(0)), NewGrantor(configOf(1))}
	renewAll := func(tick uint64) (leases []*Lease) {
		for i, r := range requesters {
			request := r.Request(2, true, 100, tick)
			for j, g := range grantors {
				_, grant := g.Grant(Party{1, uint64(i)}, request, 100, tick)
				require.Nil(t, requesters[1-i].Accept(Party{2, uint64(j)}, grant, 900), "the grant is for another worker")
				leases = append(leases, r.Accept(Party{2, uint64(j)}, grant, 900))
			}
		}
		return leases
	}
	first := renewAll(1)
	requesters[0].Release()
	grantors[0].EndAll()
	for i, lease := range renewAll(2) {
		require.NotNil(t, lease)
		require.Equal(t, i == 3, lease == first[i], "only the lease between the other two workers continues")
	}
}

func TestRequestsEndWhenNoLeaderUsesTheStore(t *testing.T) {
	r, last := NewRequester(configOf(0)), uint64(0)
	r.Request(2, true, 0, 0)
	for tick := range uint64(100) {
		if due, _ := r.Tick(0, tick); len(due) > 0 {
			r.Request(due[0], false, 0, tick)
			last = tick
		}
	}
	require.EqualValues(t, 28, last)
}

// The duration is the follower's choice, and may be longer than the leader's own.
func TestFormerFollowersAreBoundForTheLongestGrantedDuration(t *testing.T) {
	long := configOf(0)
	long.Duration *= 4
	r := NewRequester(configOf(0))
	_, grant := NewGrantor(long).Grant(Party{}, r.Request(2, true, 0, 0), 0, 0)
	r.Accept(Party{StoreID: 2}, grant, 900)
	former := r.FollowersAt(0)
	require.True(t, r.Binds(former, 9000))
	require.False(t, r.Binds(former, 12000))
	r.Release()
	require.False(t, r.Binds(former, 0))
}

func TestASessionNamesItsWorker(t *testing.T) {
	for _, bootID := range []uint64{1 << 63, 1<<64 - 1, 0xDEADBEEF12345678} {
		for worker := range uint64(200) {
			r := NewRequester(Config{BootID: bootID, Worker: worker})
			for range 3 {
				require.Equal(t, worker, WorkerOf(bootID, r.Request(2, true, 1, 1).Session))
				r.Release()
			}
		}
	}
}
