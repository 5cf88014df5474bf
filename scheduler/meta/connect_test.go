//go:build e2e

package meta_test

import (
	"context"
	"crypto/tls"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/version"
	"go.etcd.io/etcd/server/v3/etcdserver/api/rafthttp"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/rpc/authority"
	"github.com/shoal-kv/shoal/scheduler/meta"
)

// etcd opens its streams to the other members in its first moment. They end with a revocation too, although
// the other member keeps them open.
func TestARevocationEndsTheFirstStreamsOfEtcd(t *testing.T) {
	a, err := authority.Open(t.TempDir())
	require.NoError(t, err)
	own, err := a.Issue("one", "127.0.0.1")
	require.NoError(t, err)
	stolen, err := a.Issue("two", "127.0.0.1")
	require.NoError(t, err)
	certificate, err := tls.LoadX509KeyPair(stolen.Cert, stolen.Key)
	require.NoError(t, err)
	key, err := rpc.FingerprintOf(stolen.Cert)
	require.NoError(t, err)

	var streams atomic.Int64
	other := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.URL.Path, rafthttp.RaftStreamPrefix) {
			http.NotFound(w, r)
			return
		}
		streams.Add(1)
		defer streams.Add(-1)
		w.Header().Set("X-Server-Version", version.Version)
		_ = http.NewResponseController(w).Flush() // after a failure the request ends
		<-r.Context().Done()
	}))
	other.TLS = &tls.Config{Certificates: []tls.Certificate{certificate}}
	other.Config.ErrorLog = zap.NewStdLog(zap.NewNop())
	other.StartTLS()
	defer other.Close()

	cfg, opened := config(t, &clock{}), make(chan struct{})
	cfg.Security, err = rpc.NewSecurity(own, zap.NewNop())
	require.NoError(t, err)
	cfg.PeerURLs[0], cfg.ClientURLs[0] = cfg.Security.URL(cfg.PeerURLs[0]), cfg.Security.URL(cfg.ClientURLs[0])
	cfg.InitialCluster = "one=" + cfg.PeerURLs[0] + ",two=" + other.URL
	cfg.Opened, cfg.Logger = func(meta.LocalReader) { close(opened) }, zap.NewNop()
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_, err = meta.Start(ctx, cfg) // it waits for a majority
	}()
	defer func() { cancel(); <-ended }()
	select {
	case <-opened:
	case <-ended:
		require.NoError(t, err)
	}
	require.Eventually(t, func() bool { return streams.Load() == 2 }, soon, poll)
	cfg.Security.Revoke([]string{key})
	require.Eventually(t, func() bool { return streams.Load() == 0 }, soon, poll)
}
