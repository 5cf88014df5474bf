package conn

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/internal/errcode"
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

// Otherwise the client would repeat the call until its deadline, and then blame the store.
func TestADeniedCallIsNotRepeated(t *testing.T) {
	deny := func(context.Context, string, any, any, *grpc.ClientConn, grpc.UnaryInvoker, ...grpc.CallOption) error {
		return status.Error(codes.PermissionDenied, "this needs the right admin")
	}
	conn, err := grpc.NewClient("passthrough:///never-dialed", grpc.WithUnaryInterceptor(deny),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	defer func() { require.NoError(t, conn.Close()) }()
	c, s := &Conn{life: t.Context()}, new(store)
	s.open.Store(&stream{ctx: t.Context(), conn: conn})
	c.stores.Store(uint64(1), s)
	to := &kvrpcpb.Context{Peer: &metapb.Peer{StoreId: 1}}
	calls := []keyclient.Call{{Request: &kvrpcpb.GetLockWaitInfoRequest{Context: to}}}
	c.Exchange(t.Context(), calls)
	require.Equal(t, errcode.Denied, errcode.Of(calls[0].Err))
	require.True(t, calls[0].Unsent)
}

func TestAnExchangeWaitsOnlyOnceForAStoreThatDoesNotAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &Conn{life: t.Context()}
		c.stores.Store(uint64(1), &store{latest: &stream{ctx: t.Context(), suspicion: errSilent}})
		to := &kvrpcpb.Context{Peer: &metapb.Peer{StoreId: 1}}
		for range 2 { // the next exchange tries again
			calls := slices.Repeat([]keyclient.Call{{Request: &kvrpcpb.GetRequest{Context: to}}}, 10)
			began := time.Now()
			c.Exchange(t.Context(), calls)
			require.Equal(t, suspectWait, time.Since(began))
			for _, call := range calls {
				require.Equal(t, errSilent, call.Err)
				require.True(t, call.Unsent)
			}
		}
	})
}

// The runtime ends the process if a channel of one bubble is used in another.
func TestConnectionsShareNoChannels(t *testing.T) {
	for range 10 { // a pool may drop what it gets
		synctest.Test(t, func(t *testing.T) {
			c, s := &Conn{life: t.Context()}, new(store)
			s.open.Store(newStream(t.Context(), new(stage), nil))
			c.stores.Store(uint64(1), s)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			to := &kvrpcpb.Context{Peer: &metapb.Peer{StoreId: 1}}
			calls := []keyclient.Call{{Request: &kvrpcpb.GetRequest{Context: to}}}
			c.Exchange(ctx, calls)
			require.ErrorIs(t, calls[0].Err, context.DeadlineExceeded)
		})
	}
}
