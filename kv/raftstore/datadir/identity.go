package datadir

import (
	"context"
	"fmt"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/keys"
)

// Registry contains the calls to the scheduler that a new directory needs.
type Registry interface {
	ClusterID() uint64
	AllocID(ctx context.Context) (uint64, error)
}

// Identity reads the store's identity, or creates it. A new identity is written to the raft log and to the
// data engine before anything else. A store whose disk was wiped gets a new ID.
//
// An identity is rejected if it belongs to another cluster, or if log and data belong to different stores
// (S19: no store runs under another one's identity). layout is the format of raw values, V1 or V1TTL: an
// identity keeps the layout that it was created with, and another one is rejected.
func (d Directory) Identity(ctx context.Context, reg Registry, layout kvrpcpb.APIVersion) (
	*raft_serverpb.StoreIdent, error,
) {
	inLog, _, err := readIdent(d.RaftLog)
	if err != nil {
		return nil, errors.Annotate(err, "raft log")
	}
	inState, _, err := readIdent(inEngine{d.DataEngine})
	if err != nil {
		return nil, errors.Annotate(err, "data engine")
	}
	switch {
	case inState != nil && inLog == nil:
		return nil, errors.Errorf("store %d: its raft log is missing or was wiped; without it the store has forgotten its votes "+
			"and must not start. %s", inState.StoreId, replaceAdvice)
	case inState != nil && (inState.StoreId != inLog.StoreId || inState.ClusterId != inLog.ClusterId):
		return nil, errors.Errorf("the data belongs to store %d and the raft log to store %d: two stores' directories were mixed up",
			inState.StoreId, inLog.StoreId)
	case inLog != nil && inLog.ClusterId != reg.ClusterID():
		return nil, &OtherClusterError{StoreID: inLog.StoreId, Own: inLog.ClusterId, Led: reg.ClusterID()}
	case inLog != nil && inLog.ApiVersion != layout:
		return nil, &LayoutError{StoreID: inLog.StoreId, Made: inLog.ApiVersion, Asked: layout}
	case inState != nil:
		return inState, nil
	case inLog == nil:
		id, err := reg.AllocID(ctx)
		if err != nil {
			return nil, errors.Annotate(err, "cannot get a store id")
		}
		inLog = &raft_serverpb.StoreIdent{ClusterId: reg.ClusterID(), StoreId: id, ApiVersion: layout}
		if err := writeIdent(d.RaftLog, inLog, 0); err != nil {
			return nil, err
		}
	// Only the raft log has an identity. Either a crash came between the two writes, or the data was removed.
	// In the second case the log still has regions.
	default:
		regions, err := d.RaftLog.Regions()
		if err != nil {
			return nil, err
		}
		if len(regions) > 0 {
			return nil, errors.Errorf("store %d: has a raft log but its data is missing. %s", inLog.StoreId, replaceAdvice)
		}
	}
	return inLog, writeIdent(inEngine{d.DataEngine}, inLog, 0)
}

// StoreID returns the ID of the store that owns the directory, or 0 for a new one.
func (d Directory) StoreID() (uint64, error) {
	ident, _, err := readIdent(d.RaftLog)
	return ident.GetStoreId(), errors.Annotate(err, "raft log")
}

// replaceAdvice is for a store that cannot continue with its data. The data may contain the last copy of a
// region, so the advice never says to delete it.
const replaceAdvice = "See first whether a disk is not mounted or a directory was moved. " +
	"If the missing part is lost, replace the store: when the regions that `shoal ctl region check down-peer` lists " +
	"lack no replica but this store's, move the data directory aside (do not delete it) " +
	"and start with an empty one to join as a new store"

// OtherClusterError means that the scheduler leads another cluster than the one to which a store belongs.
type OtherClusterError struct{ StoreID, Own, Led uint64 }

func (e *OtherClusterError) Error() string {
	return fmt.Sprintf("store %d belongs to cluster %d, but the scheduler leads cluster %d: check --pd and --data-dir. "+
		"If the schedulers have lost their data, keep this directory, and see `shoal scheduler recover --help`",
		e.StoreID, e.Own, e.Led)
}

// LayoutError means that a store is configured for another format of raw values than its data has.
type LayoutError struct {
	StoreID     uint64
	Made, Asked kvrpcpb.APIVersion
}

func (e *LayoutError) Error() string {
	return fmt.Sprintf("store %d: storage.enable-ttl is %t, but its data was made with %t and cannot be converted: "+
		"set storage.enable-ttl = %t. All stores of a cluster have the same setting; to change it, "+
		"export the keys and import them into a new cluster",
		e.StoreID, withTTL(e.Asked), withTTL(e.Made), withTTL(e.Made))
}

func withTTL(layout kvrpcpb.APIVersion) bool { return layout == kvrpcpb.APIVersion_V1TTL }

func writeIdent(in records, ident *raft_serverpb.StoreIdent, level uint32) error {
	b, err := encodeIdent(ident, level)
	if err != nil {
		return err
	}
	return in.PutRecord(keys.StoreIdent(), b)
}
