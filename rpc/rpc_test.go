package rpc

import (
	"context"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestHostPort(t *testing.T) {
	for addr, want := range map[string]string{
		"127.0.0.1:20160":       "127.0.0.1:20160",
		"http://store-1:20160":  "store-1:20160",
		"https://[::1]:20160":   "[::1]:20160",
		"http://127.0.0.1:1/":   "127.0.0.1:1",
		"localhost:0":           "localhost:0",
		"":                      "",
		"127.0.0.1":             "",
		"http://127.0.0.1":      "",
		"ftp://127.0.0.1:1":     "",
		"http://127.0.0.1:1/kv": "",
		"http://a b:1":          "",
		"127.0.0.1:1:2":         "",
	} {
		got, err := hostPort(addr)
		require.Equal(t, want == "", err != nil, "%q: %v", addr, err)
		require.Equal(t, want, got, addr)
	}
}

// echo answers every RawPut with an error text that describes the request.
type echo struct{ tikvpb.UnimplementedTikvServer }

func (*echo) RawPut(_ context.Context, req *kvrpcpb.RawPutRequest) (*kvrpcpb.RawPutResponse, error) {
	return &kvrpcpb.RawPutResponse{Error: string(req.Key) + "=" + string(req.Value)}, nil
}

func serve(t *testing.T, sec Security, addr string) string {
	listener, err := Listen(addr)
	require.NoError(t, err)
	server := grpc.NewServer(ServerOptions(sec)...)
	tikvpb.RegisterTikvServer(server, new(echo))
	healthpb.RegisterHealthServer(server, health.NewServer())
	served := make(chan error, 1)
	go func() { served <- server.Serve(listener) }()
	t.Cleanup(func() {
		server.Stop()
		require.NoError(t, <-served)
	})
	return listener.Addr().String()
}

func dial(t *testing.T, addr string, sec Security) *grpc.ClientConn {
	conn, err := Dial(addr, sec)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, conn.Close()) })
	return conn
}

func put(t *testing.T, conn *grpc.ClientConn, value string) (string, error) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	answer, err := tikvpb.NewTikvClient(conn).RawPut(ctx, &kvrpcpb.RawPutRequest{Key: []byte("k"), Value: []byte(value)})
	return answer.GetError(), err
}

func TestPlainText(t *testing.T) {
	conn := dial(t, "http://"+serve(t, Security{}, "127.0.0.1:0"), Security{})
	answer, err := put(t, conn, "v")
	require.NoError(t, err)
	require.Equal(t, "k=v", answer)
	// Messages that are not kvproto's use the same connection.
	check, err := healthpb.NewHealthClient(conn).Check(t.Context(), &healthpb.HealthCheckRequest{})
	require.NoError(t, err)
	require.Equal(t, healthpb.HealthCheckResponse_SERVING, check.Status)
}

func TestMessagesUpToTheLimit(t *testing.T) {
	conn := dial(t, serve(t, Security{}, "127.0.0.1:0"), Security{})
	large := string(make([]byte, 32<<20)) // far above grpc's default limit
	answer, err := put(t, conn, large)
	require.NoError(t, err)
	require.Equal(t, "k="+large, answer)
	_, err = put(t, conn, string(make([]byte, MaxMessage)))
	require.Equal(t, codes.ResourceExhausted, status.Code(err))
}

// A connection reaches its server again, even if calls have failed in between.
func TestReconnect(t *testing.T) {
	free, err := FreeAddresses("127.0.0.1", 1)
	require.NoError(t, err)
	addr := free[0]
	conn := dial(t, addr, Security{})
	_, err = put(t, conn, "v")
	require.Equal(t, codes.Unavailable, status.Code(err))
	serve(t, Security{}, addr)
	require.Eventually(t, func() bool {
		_, err := put(t, conn, "v")
		return err == nil
	}, time.Minute, 10*time.Millisecond)
}
