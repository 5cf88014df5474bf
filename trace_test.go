package shoal_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/local"
	"github.com/shoal-kv/shoal/shoaltest"
)

func TestOneTraceExplainsAnUpdate(t *testing.T) {
	core, logs := observer.New(zap.WarnLevel)
	db := open(t, shoaltest.Start(t, shoaltest.Stores(1), func(o *local.Options) {
		o.Config, o.Logger = config.NewTestConfig(), func(string) *zap.Logger { return zap.New(core) }
		o.Config.SlowLogThreshold.Duration = time.Nanosecond
	}))
	exporter := tracetest.NewInMemoryExporter()
	ctx, request := sdktrace.NewTracerProvider(sdktrace.WithSyncer(exporter)).Tracer("shop").Start(t.Context(), "request")
	ctx = shoal.WithTag(ctx, "checkout")
	var conflict *shoal.Error
	db.OnAttempt(func(_ context.Context, a shoal.Attempt) { _ = errors.As(a.Err, &conflict) })
	require.NoError(t, db.Update(ctx, func(tx *shoal.Tx) error {
		rowsOf(t, tx, shoal.Prefix("stock/"))
		if tx.Attempt() == 1 {
			require.NoError(t, db.Put(t.Context(), []byte("stock/pears"), nil))
		}
		return tx.Put([]byte("order"), nil)
	}))
	require.Equal(t, "stock/pears", string(conflict.Key))
	require.Equal(t, new(shoal.Prefix("stock/")), conflict.Range)
	_, err := db.Get(ctx, []byte("absent"))
	require.ErrorIs(t, err, shoal.ErrNotFound)

	spans, names := exporter.GetSpans(), map[any]string{request.SpanContext().SpanID(): "request"}
	for _, s := range spans {
		names[s.SpanContext.SpanID()] = s.Name
	}
	var ended []string
	for _, s := range spans {
		ended = append(ended, names[s.Parent.SpanID()]+"/"+s.Name)
		require.Contains(t, s.Attributes, attribute.String("shoal.tag", "checkout"))
		require.Equal(t, len(ended) <= 2, s.Status.Code == codes.Error, "only the first attempt fails: %v", ended)
	}
	require.Equal(t, []string{
		"shoal.attempt/shoal.commit", "shoal.update/shoal.attempt", "shoal.update/shoal.turn",
		"shoal.attempt/shoal.commit", "shoal.update/shoal.attempt", "request/shoal.update", "request/shoal.get",
	}, ended)
	require.Subset(t, spans[1].Attributes,
		[]attribute.KeyValue{attribute.Int("shoal.attempt", 1), attribute.String("error.type", "conflict")})
	require.Regexp(t, `stock/pears.* in the scanned range from .*stock/.* to .*stock0`, spans[1].Status.Description)

	require.Eventually(t, func() bool { // the store limits its lines
		_, _ = db.Get(ctx, []byte("order"))
		slow := logs.FilterMessage("slow request").FilterField(zap.String("tag", "checkout"))
		return slow.FilterField(zap.String("trace-id", request.SpanContext().TraceID().String())).Len() > 0
	}, time.Minute, 20*time.Millisecond)
}
