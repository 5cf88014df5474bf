package spoolcmd

import (
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/shoal-kv/shoal/cli/daemon"
	"github.com/shoal-kv/shoal/rpc/authority"
)

// The spool's own port has no TLS here. Its certificate is only for the cluster.
func TestASpoolAnnouncesTheEndOfItsCertificate(t *testing.T) {
	ca, err := authority.Open(t.TempDir())
	require.NoError(t, err)
	files, err := ca.IssueUntil(time.Now().Add(30*time.Minute), "spool")
	require.NoError(t, err)
	core, logs := observer.New(zap.WarnLevel)
	metrics := prometheus.NewRegistry()
	cfg := &Config{Security: Security{Security: daemon.NewSecurity(files)}}
	stop, err := announceExpiry(cfg, zap.New(core), metrics)
	require.NoError(t, err)
	stop()
	require.Equal(t, 1, logs.FilterMessageSnippet("a certificate of this process expires").Len())
	n, err := testutil.GatherAndCount(metrics, "shoal_certificate_expiring")
	require.NoError(t, err)
	require.Equal(t, 1, n)
}
