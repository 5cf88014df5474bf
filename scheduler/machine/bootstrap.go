package machine

import (
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/cluster"
)

// Bootstrap adds the first store, the first region and the cluster's meta atomically: after a crash, all of
// them exist or none. A repeated call also returns ErrAlreadyBootstrapped.
func (t *Term) Bootstrap(store *metapb.Store, self registration.Store, region *metapb.Region, at Now) (*Save, error) {
	if t.Bootstrapped() {
		return nil, ErrAlreadyBootstrapped
	}
	if err := cluster.CheckBootstrap(store, region); err != nil {
		return nil, err
	}
	if err := registration.CheckEngine(nil, store.Labels); err != nil {
		return nil, err
	}
	if self.Level < feature.Oldest {
		return nil, &OlderBuildError{StoreID: store.Id, Level: self.Level, Finished: feature.Oldest}
	}
	store, self = unmarked(store, self)
	first := &metapb.Cluster{Id: t.clusterID, MaxPeerCount: uint32(t.settings.config.MaxReplicas)}
	finished := min(feature.Latest, self.Level) // a new cluster has no earlier build that could come back
	return &Save{
		Ops: []Op{
			{clusterKey, mustMarshal(first)},
			{BootstrapTimeKey, bigEndian(uint64(at.Wall.UnixNano()))},
			storeOp(store, self),
			selfOp(store.Id, self),
			finishedOp(finished),
			dataOp(""),
			{regionKey(region.Id), mustMarshal(region)},
		},
		IfAbsent: clusterKey,
		take: func(now time.Time) {
			t.finished, t.data = finished, ""
			t.Cluster.SetCluster(first)
			t.Cluster.PutStore(store, now)
			t.Cluster.DescribeStore(store.Id, self)
			r := &cluster.Region{Meta: region}
			change, err := t.Cluster.CheckRegion(r)
			if err != nil {
				panic("the first region of the cluster is not the first: " + err.Error())
			}
			t.Cluster.PutRegion(r, change)
		},
	}, nil
}

// SetCluster replaces the cluster's meta. Its replica count is only a record: the configuration determines
// the number of replicas.
func (t *Term) SetCluster(next *metapb.Cluster) (*Save, error) {
	if !t.Bootstrapped() {
		return nil, ErrNotBootstrapped
	}
	if next.GetId() != t.clusterID {
		return nil, errors.Errorf("invalid cluster %v, mismatch cluster id %d", next, t.clusterID)
	}
	return &Save{
		Ops:  []Op{{clusterKey, mustMarshal(next)}},
		take: func(time.Time) { t.Cluster.SetCluster(next) },
	}, nil
}
