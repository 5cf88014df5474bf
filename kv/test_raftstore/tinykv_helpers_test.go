package test_raftstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_cmdpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/server"
	"github.com/shoal-kv/shoal/proto/region"
)

// These are the functions that only TinyKV's test files call. docs/internals/course.md describes how to run
// these files here.

// These are the column families, and the index and term at which the log of the first region begins.
const (
	CfDefault = engine.Default
	CfLock    = engine.Lock
	CfWrite   = engine.Write

	RaftInitLogIndex = logstore.InitIndex
	RaftInitLogTerm  = logstore.InitTerm
)

// ErrKeyNotFound means that a store has no data of a region.
var ErrKeyNotFound = errors.New("key not found")

// panics is used instead of a testing.T, which TinyKV's tests do not pass to the cluster. It panics if the
// cluster fails.
type panics struct{}

func (panics) Errorf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }
func (panics) FailNow()                          { panic("the cluster failed") }
func (panics) Helper()                           {}

// NewTestCluster returns a cluster of n stores that are not started. An error in the cluster causes a panic.
// It lowers RaftLogGcThreshold if RaftLogGcCountLimit is small, so that the log is compacted soon.
func NewTestCluster(n int, cfg *config.Config) *Cluster {
	own := *cfg
	log := &own.Raftstore.LogGC
	log.RaftLogGcThreshold = min(log.RaftLogGcThreshold, max(log.RaftLogGcCountLimit/2, 1))
	return newCluster(panics{}, n, &own)
}

// NewPeer returns a peer with these ids.
func NewPeer(storeID, peerID uint64) *metapb.Peer { return &metapb.Peer{StoreId: storeID, Id: peerID} }

// FindPeer returns the region's peer on this store, or nil.
func FindPeer(r *metapb.Region, storeID uint64) *metapb.Peer { return region.FindPeerOn(r, storeID) }

// GetRandomRegion waits until one of the regions has a leader, and returns it.
func (c *Cluster) GetRandomRegion() *metapb.Region {
	var r *metapb.Region
	c.Eventually(func() bool { r = c.randomRegion(); return r != nil }, "a region with a leader")
	return r
}

// dbPath returns a name for a store's disk, which is in memory.
func (c *Cluster) dbPath(storeID uint64) string { return fmt.Sprintf("%p", c.engines[storeID]) }

// MustGetCfEqual waits until a store's own engine has this value for key.
func MustGetCfEqual(e *Engines, cf engine.CF, key, value []byte) {
	mustHold(e, cf, key, func(v []byte) bool { return v != nil && bytes.Equal(v, value) }, fmt.Sprintf("%q", value))
}

// MustGetCfNone waits until a store's own engine does not have the key.
func MustGetCfNone(e *Engines, cf engine.CF, key []byte) {
	mustHold(e, cf, key, func(v []byte) bool { return v == nil }, "nothing")
}

// MustGetEqual is like MustGetCfEqual, for the default column family.
func MustGetEqual(e *Engines, key, value []byte) { MustGetCfEqual(e, CfDefault, key, value) }

// MustGetNone is like MustGetCfNone, for the default column family.
func MustGetNone(e *Engines, key []byte) { MustGetCfNone(e, CfDefault, key) }

func mustHold(e *Engines, cf engine.CF, key []byte, right func(value []byte) bool, what string) {
	require.Eventually(panics{}, func() bool { return right(e.value(panics{}, cf, key)) }, waitTimeout, pollInterval,
		"the engine holds %s under %q in %v", what, key, cf)
}

// GetApplyState returns a region's apply state on a store: the last applied index, and the start of the log.
func GetApplyState(kv engine.Engine, regionID uint64) (*raft_serverpb.RaftApplyState, error) {
	snap := kv.NewSnapshot()
	defer func() { _ = snap.Close() }()
	b, err := snap.Get(engine.Local, keys.ApplyState(regionID))
	if err != nil {
		return nil, err
	}
	if b == nil {
		return nil, ErrKeyNotFound
	}
	state := new(raft_serverpb.RaftApplyState)
	return state, state.Unmarshal(b)
}

// NewGetCfCmd returns a read for NewRequest.
func NewGetCfCmd(cf engine.CF, key []byte) *raft_cmdpb.Request {
	return &raft_cmdpb.Request{CmdType: raft_cmdpb.CmdType_Get, Get: &raft_cmdpb.GetRequest{Cf: cf.String(), Key: key}}
}

// NewRequest returns a request with reads of a region.
func NewRequest(regionID uint64, epoch *metapb.RegionEpoch, reads []*raft_cmdpb.Request) raft_cmdpb.RaftCmdRequest {
	header := &raft_cmdpb.RaftRequestHeader{RegionId: regionID, RegionEpoch: epoch}
	return raft_cmdpb.RaftCmdRequest{Header: header, Requests: reads}
}

// CallCommandOnLeader sends reads to the region's leader. A region error is in the header of the response.
func (c *Cluster) CallCommandOnLeader(req *raft_cmdpb.RaftCmdRequest, timeout time.Duration) (
	*raft_cmdpb.RaftCmdResponse, error,
) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	resp := &raft_cmdpb.RaftCmdResponse{Header: &raft_cmdpb.RaftResponseHeader{}}
	at := &kvrpcpb.Context{RegionId: req.Header.RegionId, RegionEpoch: req.Header.RegionEpoch}
	n := c.node(c.LeaderOfRegion(at.RegionId).GetStoreId())
	if n == nil {
		resp.Header.Error = &errorpb.Error{
			Message:   (&region.NotLeaderError{RegionID: at.RegionId}).Error(),
			NotLeader: &errorpb.NotLeader{RegionId: at.RegionId},
		}
		return resp, nil
	}
	srv := server.NewServer(n.storage, server.Dependencies{})
	for _, r := range req.Requests {
		got, err := srv.RawGet(ctx, &kvrpcpb.RawGetRequest{Context: at, Cf: r.Get.GetCf(), Key: r.Get.GetKey()})
		if err != nil {
			return nil, err
		}
		if got.RegionError != nil {
			resp.Header.Error, resp.Responses = got.RegionError, nil
			return resp, nil
		}
		resp.Responses = append(resp.Responses, &raft_cmdpb.Response{
			CmdType: raft_cmdpb.CmdType_Get, Get: &raft_cmdpb.GetResponse{Value: got.Value},
		})
	}
	return resp, nil
}
