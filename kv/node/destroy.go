package node

import (
	"context"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"

	"github.com/shoal-kv/shoal/kv/datakind"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
)

// destroyPause is the delay before a failed step of destroyRange is repeated.
const destroyPause = 50 * time.Millisecond

// destroyRange deletes the data of transactions in a range of encoded keys, and returns when the store's
// replicas have applied the deletion. The deletions go through the regions' logs, so replicas stay equal, and
// a replica that is behind does not restore the data.
//
// It deletes each part of the range once. Waiting until the range is empty would never end beside a writer,
// and would delete the writer's later commits again and again.
func (n *Node) destroyRange(ctx context.Context, in engine.Range) error {
	var deleted []engine.Range
	err := n.eachPart(ctx, []engine.Range{in}, func(v *machine.RegionView, part engine.Range) error {
		err := n.destroyIn(ctx, v, part)
		if err == nil && !v.IsLeader { // a leader answers after it has applied the deletion
			deleted = append(deleted, part)
		}
		return err
	})
	if err != nil {
		return err
	}
	return n.eachPart(ctx, deleted, func(v *machine.RegionView, _ engine.Range) error {
		// A follower's read waits until it has applied what the leader has committed.
		snap, err := storage.Snap(ctx, n.kv, storage.Target{
			RegionID: v.Region.Id, Epoch: v.Region.RegionEpoch, Replica: true,
		})
		if err != nil {
			return err
		}
		return snap.Close()
	})
}

// eachPart calls do for each replica of this store that has data in the ranges, with its part of them. It
// repeats a part until do succeeds, with the regions that contain the part by then.
func (n *Node) eachPart(ctx context.Context, ranges []engine.Range,
	do func(v *machine.RegionView, part engine.Range) error,
) error {
	for {
		var again []engine.Range
		var failure error
		for _, p := range n.partsOf(ranges) {
			snap := n.engines.dataEngine.NewSnapshot()
			_, key, err := datakind.FirstKey(snap, p.Range)
			_ = snap.Close() // only read from
			if err != nil {
				return err
			}
			if key == nil {
				continue
			}
			if err := do(p.view, p.Range); err != nil {
				again = append(again, p.Range)
				failure = errors.Annotatef(err, "region %d still has keys of the range", p.view.Region.Id)
			}
		}
		if ranges = again; failure == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return failure
		case <-time.After(destroyPause):
		}
	}
}

// rangePart is the part of a range that is in one replica.
type rangePart struct {
	engine.Range
	view *machine.RegionView
}

// partsOf divides ranges among the store's replicas. Those that the store leads come first: clients send the
// same request to all stores, so the other parts are usually empty when they are reached.
func (n *Node) partsOf(ranges []engine.Range) []rangePart {
	var led, others []rangePart
	n.store.Views(func(_ uint64, v *machine.RegionView) bool {
		if !v.Initialized && !v.Expected { // a split has already given an expected peer its data
			return true
		}
		for _, in := range ranges {
			switch part := datakind.Overlap(v.Region, in); {
			case part == nil:
			case v.IsLeader:
				led = append(led, rangePart{*part, v})
			default:
				others = append(others, rangePart{*part, v})
			}
		}
		return true
	})
	return append(led, others...)
}

// destroyIn asks a region's leader to delete a part of the region. After an error the region may have
// changed.
func (n *Node) destroyIn(ctx context.Context, v *machine.RegionView, part engine.Range) error {
	if v.Leader == nil {
		return errors.New("it has no leader")
	}
	req := &kvrpcpb.DeleteRangeRequest{
		Context: &kvrpcpb.Context{RegionId: v.Region.Id, RegionEpoch: v.Region.RegionEpoch, Peer: v.Leader},
	}
	for _, bound := range []struct {
		user    *[]byte
		encoded []byte
	}{{&req.StartKey, part.Start}, {&req.EndKey, part.End}} {
		if len(bound.encoded) == 0 {
			continue
		}
		var err error
		if *bound.user, _, err = keys.DecodeBytes(nil, bound.encoded); err != nil {
			return err
		}
	}
	if _, ok := keyspace.ModeOf(req.StartKey); ok && n.holding() == registration.KeyspaceData {
		req.Context.ApiVersion = keyspace.V2
	}
	resp, err := n.askLeader(ctx, v.Leader.StoreId, req)
	switch {
	case err != nil:
		return err
	case resp.RegionError != nil:
		return errors.New(resp.RegionError.Message)
	case resp.Error != "":
		return errors.New(resp.Error)
	}
	return nil
}

func (n *Node) askLeader(ctx context.Context, store uint64, req *kvrpcpb.DeleteRangeRequest) (
	*kvrpcpb.DeleteRangeResponse, error,
) {
	if store == n.identity.StoreId {
		return n.server.KvDeleteRange(ctx, req)
	}
	conn, err := n.connect(ctx, store)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }() // no call is in progress
	return tikvpb.NewTikvClient(conn).KvDeleteRange(ctx, req)
}
