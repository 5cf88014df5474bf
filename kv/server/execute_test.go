package server

import (
	"context"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine/memdb"
)

// Programs that call the server's methods directly, like TinyKV's tests, may pass no context.
func TestNilContext(t *testing.T) {
	srv := NewServer(newStandalone(t, memdb.New()), Dependencies{})
	var none context.Context
	put, err := srv.RawPut(none, &kvrpcpb.RawPutRequest{Key: []byte("k"), Value: []byte("v")})
	require.NoError(t, err)
	require.Equal(t, &kvrpcpb.RawPutResponse{}, put)
	got, err := srv.RawGet(none, &kvrpcpb.RawGetRequest{Key: []byte("k")})
	require.NoError(t, err)
	require.Equal(t, "v", string(got.Value))
}
