package daemon

import (
	"context"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/shoal-kv/shoal/internal/files"
)

type reportingService struct {
	Service
	problem string
}

func (s *reportingService) ReportNextStart(problem string) { s.problem = problem }

func TestTheNextStartIsChecked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		core, logs := observer.New(zap.InfoLevel)
		results, service := make(chan error), &reportingService{}
		next := NewNextStart("", func(context.Context, Service) error { return <-results })
		go next.watch(t.Context(), service, zap.New(core))
		// after returns the health's text, the metric and the number of logged lines after further checks.
		after := func(errs ...error) []any {
			for _, err := range errs {
				results <- err
			}
			synctest.Wait()
			var m dto.Metric
			require.NoError(t, next.fails.Write(&m))
			return []any{service.problem, m.GetGauge().GetValue(), logs.Len()}
		}
		require.Equal(t, []any{"", 0.0, 0}, after(io.EOF, nil, io.EOF), "files are being replaced")
		require.Equal(t, []any{"EOF", 1.0, 1}, after(io.EOF, io.EOF))
		<-time.After(repeatEvery)
		require.Equal(t, []any{"EOF", 1.0, 2}, after(io.EOF))
		require.Equal(t, []any{"", 0.0, 3}, after(nil))
		require.Equal(t, []any{"", 0.0, 4}, after(files.ErrNotChecked, files.ErrNotChecked))
	})
}

func TestTheNextStartMustFindItsData(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, CheckDataDir(dir, dir))
	require.ErrorContains(t, CheckDataDir("data", dir), "which has none")
	require.ErrorContains(t, CheckDataDir("data", filepath.Join(dir, "absent")), "which has none")
	require.NoError(t, files.Write(filepath.Join(dir, "KEYS"), nil, 0o600))
	require.NoError(t, CheckDataDir("data", dir), "it may be another name of the same directory")
}

func TestAnIncompleteCheckSaysSo(t *testing.T) {
	var out strings.Builder
	require.ErrorIs(t, ReportCheck(&out, &out, io.EOF), io.EOF)
	require.NoError(t, ReportCheck(&out, &out, files.ErrNotChecked))
	require.Equal(t, "not checked\nconfig check successful\n", out.String())
}
