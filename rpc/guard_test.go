package rpc_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/rpc"
)

// openStream accepts and delivers every message.
type openStream struct{ grpc.ServerStream }

func (openStream) Context() context.Context { return context.Background() }
func (openStream) SendMsg(any) error        { return nil }
func (openStream) RecvMsg(any) error        { return nil }

// A stream carries no message in either direction a second after its guard has begun to refuse it.
func TestAStreamEndsWithItsGrant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var refusal error
		guard := rpc.Guard(func(context.Context, string, any) error { return refusal })
		intercept := guard.Stream(func(context.Context, string) bool { return true })
		err := intercept(nil, openStream{}, &grpc.StreamServerInfo{}, func(_ any, s grpc.ServerStream) error {
			time.Sleep(time.Second)
			require.NoError(t, s.SendMsg(nil))
			refusal = rpc.NotMember(rpc.Caller{Name: "guest"}, "this")
			time.Sleep(time.Second)
			require.Equal(t, refusal, s.SendMsg(nil))
			require.Equal(t, refusal, s.RecvMsg(nil))
			return s.Context().Err()
		})
		require.Equal(t, refusal, err)
	})
}
