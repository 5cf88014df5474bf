package tracing

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/attribute"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"

	"github.com/shoal-kv/shoal/client/keyclient"
)

func TestACallOutsideOfASampledTraceAllocatesNothing(t *testing.T) {
	provider := sdktrace.NewTracerProvider(sdktrace.WithSampler(sdktrace.NeverSample()))
	unsampled, _ := provider.Tracer("shop").Start(t.Context(), "request")
	require.Zero(t, testing.AllocsPerRun(100, func() {
		_, call := Start(t.Context(), "call")
		ctx, attempt := Start(unsampled, "attempt")
		attempt.Set(attribute.Int("number", 1))
		attempt.Fail("kind", "text")
		attempt.End()
		call.End()
		if origin := keyclient.OriginOf(ctx); !origin.IsZero() {
			t.Error("the requests would need a Context of their own")
		}
	}))
}
