// Package service (internal) has what the gRPC services of a store share: the order in which they stop
// (Lifecycle), and the storage, rules and admission of the server that hosts them (Host). Package server
// fills in one Host, and passes it to the packages cdc, closedts, backup and importsst, which do not import
// it.
package service

import (
	"context"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/kv/commands"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/region"
)

// Host is the server, as its services see it.
type Host struct {
	*Lifecycle
	// ClusterID is 0 if requests for any cluster are served.
	ClusterID, StoreID uint64
	Storage            storage.Storage
	Rules              *request.Rules
	// Gate admits requests.
	Gate *commands.Gate
	// Rights returns the rights of a request's sender, or nil if it may do everything.
	Rights func(context.Context) *access.Rights
	// Grants returns the present grants, or nil if nothing is checked. The pointer changes when they change.
	Grants func() *access.Rules
	// GetTimestamp asks the scheduler for a timestamp, without a time limit. It is nil without a scheduler.
	GetTimestamp func(context.Context) (uint64, error)
	// HoldsNothing reports whether the cluster's kind of data is still undetermined.
	HoldsNothing func() bool
}

// CheckCluster returns a gRPC status if a request is for another cluster.
func (h *Host) CheckCluster(c *kvrpcpb.Context) error {
	if theirs := c.GetClusterId(); theirs != 0 && h.ClusterID != 0 && theirs != h.ClusterID {
		return status.Errorf(codes.InvalidArgument,
			"cluster id mismatch: the request is for cluster %d, this is cluster %d", theirs, h.ClusterID)
	}
	return nil
}

// ClientOf returns the sender of a request without a task, as its failures need it.
func (h *Host) ClientOf(ctx context.Context, c *kvrpcpb.Context, mode keyspace.Mode) request.Client {
	client := request.ClientOf(c, mode)
	client.Rights = h.Rights(ctx)
	return client
}

// AdmitIn admits a request without a task, which the leader of a region serves.
func (h *Host) AdmitIn(ctx context.Context, at storage.Target, q commands.Applicant) error {
	q.Rights, q.Leader = h.Rights(ctx), at.RegionID
	admitted, err := h.Gate.Admit(ctx, &q)
	if err != nil || !admitted.NeedsRegion {
		return err
	}
	r, err := h.RegionOf(ctx, at)
	if err != nil {
		return err
	}
	return h.Gate.CheckRegion(&q, r)
}

// RegionOf returns the region that would serve a request.
func (h *Host) RegionOf(ctx context.Context, at storage.Target) (*metapb.Region, error) {
	snap, err := storage.Snap(ctx, h.Storage, at)
	if err != nil {
		return nil, err
	}
	r := snap.Region()
	return r, request.Internal(snap.Close(), "closing a snapshot")
}

// timestampTimeout limits the wait for a timestamp. The next request may use another scheduler.
const timestampTimeout = time.Second

// Timestamp returns a new timestamp from the scheduler.
func (h *Host) Timestamp(ctx context.Context) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, timestampTimeout)
	defer cancel()
	return h.GetTimestamp(ctx)
}

// AwaitIssued returns when the scheduler has issued the timestamp of an ingest or a backup. It returns an
// error if the scheduler will not issue it soon. It tolerates no lead: later commits could fall below the
// timestamp of a backup that lacks them.
func (h *Host) AwaitIssued(ctx context.Context, ts uint64) error {
	for ts > 0 && h.GetTimestamp != nil && h.Rules.MustVerify != nil {
		issued, err := h.Timestamp(ctx)
		if err != nil {
			return errors.Annotatef(err, "cannot ask the scheduler about timestamp %d", ts)
		}
		wait, err := request.CheckAhead(ts, issued)
		if err != nil || wait == 0 {
			return err
		}
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// AddressOf returns the address of a client, or "" for the store itself.
func AddressOf(ctx context.Context) string {
	from, ok := peer.FromContext(ctx)
	if !ok || from.Addr == nil {
		return ""
	}
	return from.Addr.String()
}

// ErrReserved makes a client repeat its request, which is then rejected for good when it arrives.
var ErrReserved = &region.ServerIsBusyError{Reason: "the cluster has begun to reserve the request's keys for keyspaces"}

// UserBoundary returns a region's boundary as a user's key. A boundary that is not in memcomparable form is a
// raw key, which is returned as it is.
func UserBoundary(stored []byte) []byte {
	if key, err := keys.DecodeKey(stored); err == nil {
		return key
	}
	return stored
}
