package server

import (
	"context"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/gc"
	"github.com/shoal-kv/shoal/rpc"
)

// Each request that the store performs for a reader has a goroutine, so the limits of a stream apply to it.
func TestRequestsOfAReaderAreLimited(t *testing.T) {
	security := newAuthority(t)
	s := newGuarded(t, access.Enforced, access.Grant{Certificate: "reader", Right: access.Read})
	s.limits.MaxStreamRequests = 1
	swept := make(chan struct{})
	s.deps.Sweep = func(ctx context.Context, _ *gc.Sweep) error {
		select {
		case <-swept:
		case <-ctx.Done():
		}
		return ctx.Err()
	}
	g, l := NewGRPC(s, GRPCConfig{Security: security("store")}), listen(t)
	served := make(chan error, 1)
	go func() { served <- g.Serve(l) }()
	conn, err := rpc.Dial(l.Addr().String(), security("reader"))
	require.NoError(t, err)
	t.Cleanup(func() {
		require.NoError(t, conn.Close())
		g.Stop(context.Background())
		require.NoError(t, <-served)
	})

	resolve := &streamRequest{Cmd: &tikvpb.BatchCommandsRequest_Request_ResolveLock{
		ResolveLock: &kvrpcpb.ResolveLockRequest{StartVersion: 1, Keys: [][]byte{[]byte("k")}},
	}}
	c := newBatchClient(t, conn)
	c.send(1, resolve, resolve)
	refusal := c.receive(1)[2].GetResolveLock().GetRegionError()
	require.Contains(t, refusal.String(), "server.max-stream-requests")
	close(swept)
	require.Equal(t, &kvrpcpb.ResolveLockResponse{}, c.receive(1)[1].GetResolveLock())
}
