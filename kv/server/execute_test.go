package server

import (
	"context"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/request"
)

// A task that gets its latch at the moment when its caller gives up must continue: otherwise the latch would
// never be released.
func TestWokenTaskIsNotDropped(t *testing.T) {
	over, cancel := context.WithCancel(t.Context())
	cancel()
	for range 100 { // a select with two ready cases may choose either
		srv := NewServer(newStandalone(t, memdb.New()), Dependencies{})
		run := func() *groupRun {
			r := newReceived(otherMethod, &kvrpcpb.RawPutRequest{Key: []byte("k"), Value: []byte("v"), ForCas: true})
			return &groupRun{Group: request.Alone(srv.newTask(r)), server: srv, client: &singleCall{over: make(chan struct{})}}
		}
		first, second := run(), run()
		first.start()
		require.Equal(t, request.Write, first.Step())
		second.start()
		require.Equal(t, request.Wait, second.Step())
		first.event(func(x *request.Executor, g *request.Group) request.Parted { return x.GroupWritten(g, nil) })
		second.wait(over)
		require.Equal(t, request.Write, second.Step())
	}
}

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
