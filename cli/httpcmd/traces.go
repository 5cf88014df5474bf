package httpcmd

import (
	"context"
	"time"

	"github.com/pingcap/errors"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.uber.org/zap"
)

// flushTimeout limits the export of the last spans of a gateway that stops.
const flushTimeout = 2 * time.Second

// exportSpans sends the spans of the process to a collector, until stop. No request waits for the collector:
// the SDK has a bounded queue, and drops the spans that do not fit.
func exportSpans(url string, logger *zap.Logger) (stop func(), err error) {
	ctx := context.Background()
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) {
		logger.Warn("cannot export spans: check otlp-endpoint and its collector", zap.Error(err))
	}))
	service, err := resource.New(ctx,
		resource.WithAttributes(attribute.String("service.name", "shoal-gateway")), resource.WithFromEnv())
	if err != nil {
		return nil, errors.Annotate(err, "OTEL_RESOURCE_ATTRIBUTES")
	}
	exporter, err := otlptracegrpc.New(ctx, otlptracegrpc.WithEndpointURL(url))
	if err != nil {
		return nil, errors.Annotate(err, "otlp-endpoint")
	}
	provider := sdktrace.NewTracerProvider(sdktrace.WithBatcher(exporter), sdktrace.WithResource(service))
	otel.SetTracerProvider(provider)
	return func() {
		ctx, cancel := context.WithTimeout(ctx, flushTimeout)
		defer cancel()
		if err := provider.Shutdown(ctx); err != nil {
			otel.Handle(err)
		}
	}, nil
}
