package ctl

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"

	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/rpc/authority"
)

// TestPingWithConfiguration asks a server over TLS with the certificate in its own configuration, as the
// health check of a container does. The certificate is not valid for the address.
func TestPingWithConfiguration(t *testing.T) {
	a, err := authority.Open(t.TempDir())
	require.NoError(t, err)
	files, err := a.Issue("store", "store.example")
	require.NoError(t, err)
	security, err := rpc.NewSecurity(files, zap.NewNop())
	require.NoError(t, err)
	l, err := rpc.Listen("127.0.0.1:0")
	require.NoError(t, err)
	server := grpc.NewServer(rpc.ServerOptions(security)...)
	grpc_health_v1.RegisterHealthServer(server, health.NewServer())
	served := make(chan error, 1)
	go func() { served <- server.Serve(l) }()
	defer func() {
		server.Stop()
		require.NoError(t, <-served)
	}()

	address := l.Addr().String()
	for _, authorityKey := range []string{"ca-path", "cacert-path"} {
		config := filepath.Join(t.TempDir(), "shoal.toml")
		require.NoError(t, os.WriteFile(config, fmt.Appendf(nil, "[security]\n%s = %q\ncert-path = %q\nkey-path = %q\n",
			authorityKey, files.CA, files.Cert, files.Key), 0o600))
		out, err := run(t, "ping", address, "--config", config)
		require.NoError(t, err)
		require.Equal(t, address+" serves\n", out)
		t.Setenv(configVariable, config)
		_, err = run(t, "ping", address)
		require.NoError(t, err)
	}
	_, err = run(t, "ping", address, "--config", "none.toml")
	require.ErrorContains(t, err, "none.toml")
}
