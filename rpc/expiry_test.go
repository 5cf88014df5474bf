package rpc_test

import (
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/rpc/authority"
)

func TestACertificateAnnouncesItsEnd(t *testing.T) {
	a, err := authority.Open(t.TempDir())
	require.NoError(t, err)
	now := time.Now().Truncate(time.Second)
	issue := func(left time.Duration) rpc.Files {
		files, err := a.IssueUntil(now.Add(left), "member")
		require.NoError(t, err)
		return files
	}
	core, logs := observer.New(zap.WarnLevel)
	s, err := rpc.NewSecurity(issue(50*time.Minute), zap.New(core))
	require.NoError(t, err)
	metrics := func() []float64 {
		return []float64{testutil.ToFloat64(s.Metrics()[0]), testutil.ToFloat64(s.Metrics()[1])}
	}
	end := now.Add(50 * time.Minute).Unix()
	require.Equal(t, end, s.Expiry().Announced(now))
	require.Equal(t, []float64{float64(end), 1}, metrics())
	require.Equal(t, 1, logs.FilterMessageSnippet("a certificate of this process expires").Len(), "not for each call")

	const day = 24 * time.Hour
	for left, notice := range map[time.Duration]time.Duration{365 * day: 30 * day, day - time.Hour: 6 * time.Hour} {
		issue(left) // replaces the files; the certificate is valid since an hour ago
		e := s.Expiry()
		require.WithinDuration(t, now.Add(left-notice), e.Notice, time.Minute)
		require.Zero(t, e.Announced(now))
		require.True(t, e.Near(e.Notice))
		require.Equal(t, []float64{float64(now.Add(left).Unix()), 0}, metrics())
	}
	require.Equal(t, 1, logs.Len())

	issue(2 * authority.Validity)
	require.Equal(t, "Shoal test authority", s.Expiry().Subject, "the authority ends first")

	s = rpc.Security{}
	require.Equal(t, []float64{0, 0}, metrics())
}
