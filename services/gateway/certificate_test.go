package gateway

import (
	"net"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/shoal-kv/shoal/rpc/authority"
)

func TestAGatewayAnnouncesTheEndOfItsCertificate(t *testing.T) {
	ca, err := authority.Open(t.TempDir())
	require.NoError(t, err)
	files, err := ca.IssueUntil(time.Now().Add(30*time.Minute), "gateway")
	require.NoError(t, err)
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer silent.Close()
	core, logs := observer.New(zap.WarnLevel)
	metrics := prometheus.NewRegistry()
	g, err := Start(Options{
		Addr: "127.0.0.1:0", PD: silent.Addr().String(), Files: files, Logger: zap.New(core), Registry: metrics,
	})
	require.NoError(t, err)
	g.Close()
	require.Equal(t, 1, logs.FilterMessageSnippet("a certificate of this process expires").Len())
	n, err := testutil.GatherAndCount(metrics, "shoal_certificate_expiring")
	require.NoError(t, err)
	require.Equal(t, 1, n)
}
