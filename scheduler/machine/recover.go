package machine

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/oracle"
)

// Recovered returns the id and the durable data of a cluster whose schedulers have lost theirs, from the
// records of its stores. Regions are not part of it, because their leaders report them. Neither are the
// settings of the scheduler, the placement rules and the gc barriers, which no store knows.
//
// The stores learn the bounds of ids and timestamps with every heartbeat, and the lost group may have raised
// them since. The new bounds are as far above them as those of a scheduler that continues with old data
// (Config.Forced).
func Recovered(records []registration.Record, wall time.Time) (clusterID uint64, _ []Op, err error) {
	if len(records) == 0 {
		return 0, nil, errors.New("there is no record of a store")
	}
	// The latest record comes last. It determines the kind of data and who runs gc.
	records = slices.SortedFunc(slices.Values(records), func(a, b registration.Record) int {
		return cmp.Or(cmp.Compare(a.Heard.TimeBound, b.Heard.TimeBound), cmp.Compare(a.StoreID, b.StoreID))
	})
	latest := records[len(records)-1]
	clusterID = latest.ClusterID
	stores, selves := make(map[uint64]*metapb.Store), make(map[uint64]registration.Store)
	var ids, txnPoint, gcPoint uint64
	var finished uint32
	ms := uint64(wall.UnixMilli())
	issued := wall.UnixMilli()
	for _, r := range records {
		switch {
		case r.Heard.IDBound == 0:
			return 0, nil, errors.Errorf("store %d does not know how far ids had gone: its schedulers were of an earlier release",
				r.StoreID)
		case r.ClusterID != clusterID:
			return 0, nil, errors.Errorf("the stores %d and %d belong to two clusters, %d and %d", r.StoreID, latest.StoreID,
				r.ClusterID, clusterID)
		}
		for _, s := range r.Stores {
			stores[s.Id] = s
			ids = max(ids, s.Id)
		}
		selves[r.StoreID] = described(selves[r.StoreID], r.Self)
		ids, ms = max(ids, r.StoreID, r.Heard.IDBound), max(ms, r.Heard.TimeBound, r.Heard.Timestamp/oracle.MaxLogical)
		issued = max(issued, int64(r.Heard.Timestamp/oracle.MaxLogical))
		finished = max(finished, r.Heard.Finished)
		txnPoint = max(txnPoint, r.Heard.TxnSafePoint, r.Self.SafePoint)
		gcPoint = max(gcPoint, r.Heard.GCSafePoint)
	}
	ms += uint64(forcedAhead.Milliseconds())
	marks := leaseMarks{Lost: true}
	marks.skip(issued, int64(ms))
	ops := []Op{
		{clusterKey, mustMarshal(&metapb.Cluster{Id: clusterID})},
		{BootstrapTimeKey, bigEndian(uint64(wall.UnixNano()))},
		{idKey, bigEndian(ids + forcedIDs)},
		{timestampKey, bigEndian(ms)},
		finishedOp(finished),
		dataOp(latest.Heard.Data),
		marks.op(),
		{gcKey, mustJSON(gcPoint)},
		{clientCollectsKey, mustJSON(wall.Unix())}, // leaves clients the time to set their barriers again
	}
	ops = append(append(ops, txnPointOps(txnPoint)...), recoveredCollector(latest.Heard, wall)...)
	ops = append(append(ops, recoveredKeyspaces(records)...), recoveredAccess(latest.Heard)...)
	ops = append(append(ops, recoveredFence(latest.Heard.Fence)...), recoveredHeld(records)...)
	for _, id := range slices.Sorted(maps.Keys(stores)) {
		store, self := unmarked(stores[id], selves[id])
		ops = append(ops, storeOp(store, self), selfOp(id, self))
	}
	return clusterID, ops, nil
}
