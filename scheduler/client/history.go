package client

import (
	"cmp"
	"context"
	"encoding/json"
	"strconv"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/shoal-kv/shoal/scheduler/api"
)

// History describes how far back the versions of keys reach.
type History struct {
	api.Origin
	// SafePoint is the oldest timestamp at which gc keeps the data readable.
	SafePoint uint64
	// Held is the oldest timestamp from which a consumer can get the changes. It is at most SafePoint.
	Held uint64
}

// History returns the history of a keyspace, or of the cluster if the name is empty.
func (c *Client) History(ctx context.Context, keyspace string) (History, error) {
	return callOn(ctx, c, func(ctx context.Context, conn *grpc.ClientConn) (History, error) {
		return ReadHistory(ctx, conn, c.clusterID, keyspace)
	})
}

// ReadHistory is one attempt of Client.History, on any connection to the leader. It needs no grant.
func ReadHistory(ctx context.Context, leader *grpc.ClientConn, cluster uint64, keyspace string) (h History, _ error) {
	var answer metadata.MD
	req := &pdpb.GetGCStateRequest{Header: &pdpb.RequestHeader{ClusterId: cluster}, ExcludeGcBarriers: true}
	ctx = metadata.AppendToOutgoingContext(ctx, api.OriginMetadata, keyspace)
	res, err := pdpb.NewPDClient(leader).GetGCState(ctx, req, grpc.Header(&answer))
	if origin := answer.Get(api.OriginMetadata); err == nil && len(origin) > 0 {
		err = json.Unmarshal([]byte(origin[0]), &h.Origin)
	}
	h.SafePoint = max(res.GetGcState().GetTxnSafePoint(), res.GetGcState().GetGcSafePoint())
	h.Held = h.SafePoint
	if held := answer.Get(api.HeldMetadata); err == nil && len(held) > 0 {
		h.Held, err = strconv.ParseUint(held[0], 10, 64)
	}
	return h, cmp.Or(err, check(res.GetHeader()))
}
