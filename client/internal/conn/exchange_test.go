package conn

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

func TestOnlyTheCallerLimitsTheTimeForTheRecordsOfAKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slowStore := func(ctx context.Context, _ string, _, _ any, _ *grpc.ClientConn, _ grpc.UnaryInvoker,
			_ ...grpc.CallOption,
		) error {
			select {
			case <-time.After(2 * aloneTimeout):
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		conn, err := grpc.NewClient("passthrough:///never-dialed", grpc.WithUnaryInterceptor(slowStore),
			grpc.WithTransportCredentials(insecure.NewCredentials()))
		require.NoError(t, err)
		defer func() { require.NoError(t, conn.Close()) }()
		st := &stream{conn: conn}
		_, err = st.callAlone(t.Context(), &kvrpcpb.MvccGetByKeyRequest{})
		require.NoError(t, err)
		_, err = st.callAlone(t.Context(), &kvrpcpb.RawGetKeyTTLRequest{})
		require.ErrorIs(t, err, context.DeadlineExceeded)
	})
}
