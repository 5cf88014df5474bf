package machine

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
)

// fenceRig is a cluster with transactions and the stores 1 and 2.
type fenceRig struct {
	*Term
	t  *testing.T
	d  durable
	at Now
}

var follow = api.ChangeFence{To: api.Following, Holder: "a", Source: api.StandbySource{Cluster: 9}}

func newFenceRig(t *testing.T) *fenceRig {
	r := &fenceRig{t: t, d: durable{}, at: now()}
	r.Term = r.d.load(t, r.at)
	s, err := r.Bootstrap(store(1), latest(), first(), r.at)
	r.d.save(t, s, err)
	for id := range uint64(2) {
		s, err = r.PutStore(store(id+1), registration.Store{Level: feature.Latest, Claims: registration.TxnData}, r.at)
		r.d.save(t, s, err)
	}
	return r
}

func (r *fenceRig) change(q api.ChangeFence) error {
	s, err := r.ChangeFence(q, r.at)
	r.d.save(r.t, s, nil)
	return err
}

func (r *fenceRig) progress(epoch uint64, p api.Progress) error {
	s, err := r.ReportFence(api.FenceReport{Epoch: epoch, Progress: &p}, r.at)
	r.d.save(r.t, s, nil)
	return err
}

func (r *fenceRig) heartbeat(id uint64, self registration.Store) {
	self.Level = feature.Latest
	s, err := r.StoreHeartbeat(id, cluster.StoreStats{}, self, r.at)
	r.d.save(r.t, s, err)
}

func TestLifeOfAStandby(t *testing.T) {
	r := newFenceRig(t)
	require.ErrorContains(t, r.change(api.ChangeFence{To: api.Promoting}), "no standby")
	require.NoError(t, r.change(follow))
	require.ErrorContains(t, r.change(follow), "is at work")
	require.ErrorContains(t, r.change(api.ChangeFence{To: api.Promoting}), "has loaded its backup")
	first, readAt := r.Fence().Epoch, r.at.Timestamp
	require.NoError(t, r.progress(first, api.Progress{Sequence: 2, Applied: 5, Target: 6, ReadAt: readAt}))
	require.NoError(t, r.progress(first, api.Progress{Sequence: 1, Target: 5}), "a delayed report")
	require.ErrorContains(t, r.change(api.ChangeFence{To: api.Lifted}), "is a standby")

	r.Term = r.d.load(t, r.at)
	require.Equal(t, api.Progress{Sequence: 2, Applied: 5, Target: 6, ReadAt: readAt}, r.Fence().Progress)
	require.Equal(t, readAt, r.Barriers(r.at)[0].SafePoint)
	require.False(t, r.FenceStatus(r.at).Vacant, "a new leader waits for the follower")
	r.at.Now = r.at.Now.Add(2 * api.FenceVacantAfter)
	require.NoError(t, r.change(follow))
	require.ErrorContains(t, r.progress(first, api.Progress{Sequence: 3}), "another process")

	require.NoError(t, r.change(api.ChangeFence{To: api.Promoting}))
	dead := r.Fence().Epoch
	require.NoError(t, r.progress(dead, api.Progress{}))
	require.ErrorContains(t, r.change(follow), "is at work")
	r.at.Now = r.at.Now.Add(2 * api.FenceVacantAfter)
	require.NoError(t, r.change(follow), "after the death of a promotion")
	require.EqualValues(t, 5, r.Fence().Progress.Applied)
	require.Error(t, r.change(api.ChangeFence{To: api.Promoted, Epoch: dead}))

	require.NoError(t, r.change(api.ChangeFence{To: api.Promoting}))
	end := api.ChangeFence{To: api.Promoted, Epoch: r.Fence().Epoch}
	require.Error(t, r.change(end), "the round is unfinished")
	require.NoError(t, r.progress(end.Epoch, api.Progress{Sequence: 3, Applied: 5, Target: 5, ReadAt: readAt}))
	require.Error(t, r.change(api.ChangeFence{To: api.Promoted, Epoch: first}))
	require.NoError(t, r.change(end))
	require.NoError(t, r.change(end), "after a lost answer")

	r.Term = r.d.load(t, r.at)
	require.Empty(t, r.Barriers(r.at))
	require.Equal(t, api.Origin{Cluster: 9, AsOf: 5, Since: r.at.Timestamp}, r.Origin(""))
	require.Equal(t, &registration.Fence{Epoch: end.Epoch + 1, StandbyOf: 9, Lifted: true}, r.ClusterLevel().Fence)
	require.Error(t, r.change(follow))
}

// A silent store may still serve. Only one that knows a fence has a lease.
func TestWhichStoresMustConfirmAFence(t *testing.T) {
	r := newFenceRig(t)
	r.finished = feature.Oldest
	require.ErrorContains(t, r.change(follow), "upgrade finish")
	r.finished = feature.Latest
	require.NoError(t, r.change(follow))
	epoch := r.Fence().Epoch
	require.Equal(t, []uint64{1, 2}, r.FenceStatus(r.at).Unconfirmed)

	r.at.Now = r.at.Now.Add(time.Minute)
	r.heartbeat(1, registration.Store{Condition: registration.Condition{Fence: epoch}})
	require.Equal(t, []uint64{2}, r.FenceStatus(r.at).Unconfirmed)
	require.NoError(t, r.progress(epoch, api.Progress{Sequence: 1, Applied: 5, Target: 5, ReadAt: r.at.Timestamp}))
	require.NoError(t, r.change(api.ChangeFence{To: api.Promoting}))
	require.Equal(t, []uint64{1}, r.FenceStatus(r.at).Unconfirmed)
	require.Less(t, registration.FenceLease, cluster.DisconnectedAfter)

	r = newFenceRig(t)
	r.at.Now = r.at.Now.Add(time.Minute)
	require.ErrorContains(t, r.change(api.ChangeFence{To: api.Fenced}), "may still accept writes")
}

// Old data of a scheduler may lack later rounds, and the record of a store has none.
func TestFenceOutlastsRecoveries(t *testing.T) {
	r := newFenceRig(t)
	require.NoError(t, r.change(follow))
	loaded := api.Progress{Sequence: 1, Applied: 5, Target: 5, ReadAt: r.at.Timestamp}
	require.NoError(t, r.progress(r.Fence().Epoch, loaded))
	forced := cfg
	forced.Forced = true
	p := r.d.loadWith(t, forced, r.at).Fence().Progress
	require.True(t, p.Unfinished())

	heard, d := r.ClusterLevel(), durable{}
	heard.IDBound = 100
	_, ops, err := Recovered([]registration.Record{{ClusterID: 7, StoreID: 1, Heard: heard}}, wall)
	require.NoError(t, err)
	d.write(ops)
	recovered := d.load(t, r.at)
	require.Equal(t, heard.Fence, recovered.ClusterLevel().Fence)
	require.Zero(t, recovered.Fence().Progress.Applied)
}
