package server

import (
	"context"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/metadata"

	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/rpc"
)

// A forwarded request has the rights of its sender, also if the sender's certificate has no name. A store
// forwards nothing that it would refuse itself.
func TestForwardingAddsNoRights(t *testing.T) {
	security := newAuthority(t)
	member := security("store")
	serve := func(mode access.Mode) string {
		rules := access.Table{Mode: mode}.Rules(nil)
		s := NewServer(newStandalone(t, memdb.New()), Dependencies{
			Access: Access{Rules: func() *access.Rules { return rules }},
		})
		g := NewGRPC(s, GRPCConfig{Security: member, Forwards: func(context.Context, string) bool { return true }})
		l, err := rpc.Listen("127.0.0.1:0")
		require.NoError(t, err)
		served := make(chan error, 1)
		go func() { served <- g.Serve(l) }()
		t.Cleanup(func() {
			g.Stop(context.Background())
			require.NoError(t, <-served)
		})
		return l.Addr().String()
	}
	enforcing, open := serve(access.Enforced), serve(access.Open)
	for _, name := range []string{"guest", ""} {
		client := security(name)
		route := func(near, far string) (tikvpb.TikvClient, context.Context) {
			conn, err := rpc.Dial(near, client)
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, conn.Close()) })
			return tikvpb.NewTikvClient(conn), metadata.AppendToOutgoingContext(t.Context(), forwardKey, far)
		}
		store, ctx := route(open, enforcing)
		put, err := store.RawPut(ctx, &kvrpcpb.RawPutRequest{Key: []byte("k"), Value: []byte("v")})
		require.NoError(t, err)
		require.Contains(t, put.Error, "permission denied", name)

		for near, far := range map[string]string{open: enforcing, enforcing: open} {
			store, ctx = route(near, far)
			raft, err := store.BatchRaft(ctx)
			require.NoError(t, err)
			_, err = raft.CloseAndRecv()
			require.ErrorContains(t, err, "belongs to none", name)
		}
	}
}
