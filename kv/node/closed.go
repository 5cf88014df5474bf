package node

import (
	"context"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/internal/userdata"
	"github.com/shoal-kv/shoal/kv/raftstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/server/closedts"
	"github.com/shoal-kv/shoal/proto/gc"
)

// closedOptions returns what the server needs for closed timestamps.
func (n *Node) closedOptions() *closedts.Options {
	return &closedts.Options{
		View: n.store.View, Led: n.kv.Led, LedOf: n.kv.LedOf, At: n.kv.ClosedAt,
		Transactions: func() bool { return n.holding().HasTransactions() },
		Clock:        raftstore.Boottime,
		Heard:        func() machine.Instant { return machine.Instant(n.scheduler.answeredAt.Load()) },
		Report: func(ctx context.Context, least uint64) error {
			return n.cp.ReportMinResolvedTS(ctx, n.identity.StoreId, least)
		},
		Ask: n.askStore, AdmitCall: n.transport.AdmitCall, End: n.endExpired,
	}
}

// askStore makes a call to another store, unless a test's filter drops the messages to that store.
func (n *Node) askStore(ctx context.Context, to uint64, call func(context.Context, ...grpc.CallOption) error) error {
	m := &raft_serverpb.RaftMessage{FromPeer: &metapb.Peer{StoreId: n.identity.StoreId}, ToPeer: &metapb.Peer{StoreId: to}}
	if n.filter != nil && !n.filter(m) {
		return errors.Errorf("a filter drops the messages to store %d", to)
	}
	return n.transport.Ask(ctx, to, call)
}

const (
	// endRetry is the pause after a request that no leader has answered, and endTries limits such requests of
	// one sweep.
	endRetry = 200 * time.Millisecond
	endTries = 20
)

// endExpired ends the transactions of a region whose clients have stopped, and returns their number. now is a
// timestamp of the present time.
func (n *Node) endExpired(ctx context.Context, regionID, now uint64) (int, error) {
	v := n.store.View(regionID)
	if v == nil {
		return 0, nil
	}
	sweep, err := gc.NewExpirySweep(now, v.Region.StartKey, v.Region.EndKey)
	if err != nil {
		return 0, err
	}
	err = n.sweep(ctx, sweep)
	return sweep.Ended(), err
}

// sweep sends the requests of a sweep until its end.
func (n *Node) sweep(ctx context.Context, sweep *gc.Sweep) error {
	for tries := 0; sweep.Next() != nil; {
		resp, r, err := n.askPrimary(ctx, sweep.Next())
		if err == nil {
			if err = sweep.Answer(resp, r.EndKey); err != nil {
				return err
			}
			continue
		}
		if tries++; tries > endTries {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(endRetry):
		}
		sweep.Again()
	}
	return nil
}

// askPrimary sends a request to the leader of the region with its key, as far as the scheduler knows it.
func (n *Node) askPrimary(ctx context.Context, q *gc.Request) (gc.Response, *metapb.Region, error) {
	r, leader, err := n.cp.GetRegion(ctx, q.Key)
	if err != nil {
		return nil, nil, err
	}
	if leader.GetStoreId() == 0 {
		return nil, nil, errors.Errorf("no leader is known for the region with the %v", userdata.Key(q.Key))
	}
	var resp gc.Response
	to := &kvrpcpb.Context{RegionId: r.Id, RegionEpoch: r.RegionEpoch, Peer: leader}
	err = n.sweepConns.Use(ctx, leader.StoreId, n.connect, func(conn *grpc.ClientConn) (err error) {
		resp, err = q.Send(ctx, tikvpb.NewTikvClient(conn), to)
		return err
	})
	if err != nil {
		return nil, nil, err
	}
	if refusal := resp.GetRegionError(); refusal != nil {
		return nil, nil, errors.Errorf("region %d: %s", r.Id, refusal.Message)
	}
	return resp, r, nil
}
