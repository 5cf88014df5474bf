package rawclient

import (
	"context"
	"net"
	"testing"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/tikvrpc/interceptor"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/shoal-kv/shoal/internal/errcode"
)

// answeringStore answers each put alike.
type answeringStore struct {
	tikvpb.UnimplementedTikvServer
	refusal *errorpb.Error
	err     error
}

func (s *answeringStore) RawPut(context.Context, *kvrpcpb.RawPutRequest) (*kvrpcpb.RawPutResponse, error) {
	return &kvrpcpb.RawPutResponse{RegionError: s.refusal}, s.err
}

func TestOnceRepeatsOnlyWhatCannotHaveBeenApplied(t *testing.T) {
	for name, c := range map[string]struct {
		store   *answeringStore
		inDoubt bool
	}{
		"lost answer":   {&answeringStore{err: status.Error(codes.Unavailable, "EOF")}, true},
		"stale command": {&answeringStore{refusal: &errorpb.Error{StaleCommand: &errorpb.StaleCommand{}}}, true},
		"not leader":    {&answeringStore{refusal: &errorpb.Error{NotLeader: &errorpb.NotLeader{}}}, false},
		"no connection": {nil, false},
	} {
		t.Run(name, func(t *testing.T) {
			listener, server := bufconn.Listen(1<<10), grpc.NewServer()
			defer server.Stop()
			if c.store == nil {
				require.NoError(t, listener.Close())
			} else {
				tikvpb.RegisterTikvServer(server, c.store)
				go func() { _ = server.Serve(listener) }()
			}
			conn, err := grpc.NewClient("passthrough:store", grpc.WithUnaryInterceptor(intercept),
				grpc.WithTransportCredentials(insecure.NewCredentials()),
				grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }))
			require.NoError(t, err)
			defer conn.Close()
			pass := func(next interceptor.RPCInterceptorFunc) interceptor.RPCInterceptorFunc { return next }
			ctx := interceptor.WithRPCInterceptor(t.Context(), interceptor.NewRPCInterceptor("pass", pass))
			err = Once(ctx, func(ctx context.Context) error {
				_, _ = tikvpb.NewTikvClient(conn).RawPut(ctx, &kvrpcpb.RawPutRequest{})
				return ctx.Err() // TiKV's client sends the request again unless its context has ended
			})
			if c.inDoubt {
				require.Equal(t, errcode.Undetermined, errcode.Of(err))
			} else {
				require.NoError(t, err)
			}
		})
	}
}
