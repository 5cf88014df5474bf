package backup

import (
	"context"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
)

// claim sets the kind of data that an empty cluster holds. Otherwise the first write of any client would set
// it, and a single raw key would prevent the restore of transactions. The request is a write that changes no
// key: before a store executes any write, it sets the cluster's kind of data.
func (c *Cluster) claim(ctx context.Context, kind registration.Data) error {
	first := keyrange.Range{End: []byte{0}}
	return c.serve(ctx, first, func() {}, func(ctx context.Context, at *replica) error {
		store, to := tikvpb.NewTikvClient(at.ClientConn), at.request.Context
		to.ReplicaRead, to.RequestSource = false, keyclient.Source(ctx)
		if kind == registration.KeyspaceData {
			to.ApiVersion = keyspace.V2
		}
		var answer interface {
			GetRegionError() *errorpb.Error
			GetError() string
		}
		var err error
		if kind == registration.TxnData {
			answer, err = store.KvDeleteRange(ctx, &kvrpcpb.DeleteRangeRequest{Context: to, NotifyOnly: true})
		} else {
			answer, err = store.RawBatchDelete(ctx, &kvrpcpb.RawBatchDeleteRequest{Context: to})
		}
		switch {
		case err != nil:
			return err
		case answer.GetRegionError() != nil:
			return status.Error(codes.Unavailable, answer.GetRegionError().String())
		case answer.GetError() != "":
			return errors.New(answer.GetError())
		}
		return nil
	})
}
