package region

import (
	"fmt"
	"strings"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/userdata"
)

// A region that could not serve a request *rejects* it: the request has had no effect and never will. Each
// type below is one reason; kv/server converts it into the errorpb field to which clients react correctly.
// ErrUndetermined is the only error that does not mean rejected.

// ErrUndetermined means that a write was proposed and its outcome is unknown: it may have been applied, may
// be applied later, or may never be applied.
var ErrUndetermined = errors.New("the outcome of the write is undetermined")

// NotLeaderError means that the peer is not the region's leader.
type NotLeaderError struct {
	RegionID uint64
	// Leader is the leader that this store knows, or nil.
	Leader *metapb.Peer
}

func (e *NotLeaderError) Error() string {
	if e.Leader == nil {
		return fmt.Sprintf("region %d: not leader, and the leader is unknown", e.RegionID)
	}
	return fmt.Sprintf("region %d: not leader, the leader is peer %d on store %d", e.RegionID, e.Leader.Id,
		e.Leader.StoreId)
}

// NotFoundError means that the store has no such region.
type NotFoundError struct{ RegionID uint64 }

func (e *NotFoundError) Error() string {
	return fmt.Sprintf("region %d is not found on this store", e.RegionID)
}

// NotInitializedError means that the peer exists but has not received its data yet.
type NotInitializedError struct{ RegionID uint64 }

func (e *NotInitializedError) Error() string {
	return fmt.Sprintf("region %d is not initialized on this store yet", e.RegionID)
}

// KeyNotInRegionError means that a key of the request is outside the region's range.
type KeyNotInRegionError struct {
	Key    []byte
	Region *metapb.Region
}

func (e *KeyNotInRegionError) Error() string {
	return fmt.Sprintf("%v is not in region %d %v", userdata.Key(e.Key), e.Region.GetId(),
		userdata.Range(e.Region.GetStartKey(), e.Region.GetEndKey()))
}

// EpochNotMatchError means that the request was made for another epoch of the region.
type EpochNotMatchError struct {
	RegionID uint64
	// Current are the regions that now cover the requested region's range, as far as this store knows.
	Current []*metapb.Region
}

// EpochNotMatch returns the error for a region, with the regions that were split off from it last.
func EpochNotMatch(r *metapb.Region, siblings []*metapb.Region) *EpochNotMatchError {
	return &EpochNotMatchError{RegionID: r.Id, Current: append([]*metapb.Region{r}, siblings...)}
}

func (e *EpochNotMatchError) Error() string {
	if len(e.Current) == 0 {
		return fmt.Sprintf("region %d: epoch does not match", e.RegionID)
	}
	return fmt.Sprintf("region %d: epoch does not match, current is %v", e.RegionID, e.Current[0].RegionEpoch)
}

// ServerIsBusyError means that a queue was full, or that the request waited in it for too long.
type ServerIsBusyError struct {
	Reason string
	// Code is errcode.Throttled for the limit of a keyspace, and otherwise zero.
	Code errcode.Code
}

func (e *ServerIsBusyError) Error() string { return "server is busy: " + e.Reason }

// ErrorCode implements errcode.Coder.
func (e *ServerIsBusyError) ErrorCode() errcode.Code { return e.Code }

// StaleCommandError means that leadership changed between the steps of the request.
type StaleCommandError struct{ RegionID uint64 }

func (e *StaleCommandError) Error() string {
	return fmt.Sprintf("region %d: stale command, the leader has changed", e.RegionID)
}

// MaxTimestampNotSyncedError means that the request needs a new timestamp from the scheduler, which has not
// answered.
type MaxTimestampNotSyncedError struct{ RegionID uint64 }

func (e *MaxTimestampNotSyncedError) Error() string {
	return fmt.Sprintf("region %d: the request needs a new timestamp, and the scheduler does not answer", e.RegionID)
}

// DataIsNotReadyError means that a replica cannot serve a read of old versions, because its closed timestamp
// has not reached them.
type DataIsNotReadyError struct{ RegionID, PeerID, Closed uint64 }

func (e *DataIsNotReadyError) Error() string {
	return fmt.Sprintf("region %d: peer %d can read only versions up to %d", e.RegionID, e.PeerID, e.Closed)
}

// StoreNotMatchError means that the request was for another store.
type StoreNotMatchError struct{ Requested, Actual uint64 }

func (e *StoreNotMatchError) Error() string {
	return fmt.Sprintf("request for store %d reached store %d", e.Requested, e.Actual)
}

// MismatchPeerIDError means that the region's peer on this store has another id than the requested one.
type MismatchPeerIDError struct{ Requested, Actual uint64 }

func (e *MismatchPeerIDError) Error() string {
	return fmt.Sprintf("request for peer %d, but this store's peer is %d", e.Requested, e.Actual)
}

// RaftEntryTooLargeError means that a write does not fit into one raft entry.
type RaftEntryTooLargeError struct{ RegionID, Size, Limit uint64 }

func (e *RaftEntryTooLargeError) Error() string {
	return fmt.Sprintf("region %d: write of %d bytes exceeds the raft entry limit of %d bytes (raftstore.raft-entry-max-size)",
		e.RegionID, e.Size, e.Limit)
}

// ErrorCode implements errcode.Coder.
func (*RaftEntryTooLargeError) ErrorCode() errcode.Code { return errcode.TooLarge }

// DiskFullError means that too few of the region's stores have room for a write that adds data. Deletes and
// reads are still served.
type DiskFullError struct {
	RegionID uint64
	// StoreIDs are the region's stores whose disks are full.
	StoreIDs []uint64
}

func (e *DiskFullError) Error() string {
	stores := strings.ReplaceAll(strings.Trim(fmt.Sprint(e.StoreIDs), "[]"), " ", ", ")
	return fmt.Sprintf("region %d: the disk is full on store %s; delete data, free space there or start another store (reads and deletes are served)",
		e.RegionID, stores)
}

// ReadIndexNotReadyError means that a read could not be confirmed yet; it is safe to try again.
type ReadIndexNotReadyError struct {
	RegionID uint64
	Reason   string
}

func (e *ReadIndexNotReadyError) Error() string {
	return fmt.Sprintf("region %d: read index is not ready: %s", e.RegionID, e.Reason)
}

// StoppedError means that the store is stopping or has stopped, and that the request was not proposed.
type StoppedError struct{ StoreID uint64 }

func (e *StoppedError) Error() string { return fmt.Sprintf("store %d is stopping", e.StoreID) }

// NotForwardedError means that no other store of the cluster serves at the address to which the client wants
// its request forwarded.
type NotForwardedError struct{ Host string }

func (e *NotForwardedError) Error() string {
	return fmt.Sprintf("cannot forward the request: no other store of the cluster serves at %s", e.Host)
}

// DamagedError means that the engine cannot read the requested replica. Another replica, the leader if known,
// can serve the request.
type DamagedError struct {
	RegionID uint64
	// Leader may be nil.
	Leader *metapb.Peer
}

func (e *DamagedError) Error() string {
	return fmt.Sprintf("region %d: this replica is damaged on disk and must be rebuilt; another one serves", e.RegionID)
}

// ChangingError means that the region cannot be changed now because another change of it is in progress.
type ChangingError struct {
	RegionID uint64
	Change   string
	Index    uint64
}

func (e *ChangingError) Error() string {
	return fmt.Sprintf("region %d: a %s is on its way at index %d; one change at a time, try again when it is applied",
		e.RegionID, e.Change, e.Index)
}

// MergingError means that the region is being merged into a neighbour. It serves no requests until the merge
// is finished or rolled back.
type MergingError struct{ RegionID uint64 }

func (e *MergingError) Error() string {
	return fmt.Sprintf("region %d is merging into its neighbour, try again in a moment", e.RegionID)
}
