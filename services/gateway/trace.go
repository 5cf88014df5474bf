package gateway

import (
	"net/http"
	"net/url"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"github.com/shoal-kv/shoal/client/tracing"
	"github.com/shoal-kv/shoal/internal/errcode"
)

// tagHeader has the tag of a request, percent-encoded.
const tagHeader = "Shoal-Tag"

// continueTrace passes the request's tag and trace on to the stores, and begins its span if the caller has
// sampled that trace. It follows the authentication, so that strangers cannot fill the collector. No header
// makes a request fail.
func (c *call) continueTrace() {
	text, traced := c.r.Header.Get(tagHeader), c.r.Header.Get("Traceparent") != ""
	if text == "" && !traced || c.span.Exists() {
		return
	}
	if decoded, err := url.PathUnescape(text); err == nil {
		text = decoded
	}
	ctx := propagation.TraceContext{}.Extract(tracing.WithTag(c.r.Context(), text), propagation.HeaderCarrier(c.r.Header))
	if trace.SpanContextFromContext(ctx).IsSampled() {
		ctx, c.span = tracing.StartWith(ctx, otel.GetTracerProvider(), c.route,
			trace.WithSpanKind(trace.SpanKindServer), trace.WithTimestamp(c.began))
	}
	c.r = c.r.WithContext(ctx)
}

// endSpan ends the request's span. The span has the code of an error, but not its text: that may contain
// keys, and the spans of all tenants go to one collector.
func (c *call) endSpan(err error) {
	if !c.span.Exists() {
		return
	}
	c.span.Set(attribute.Int("http.response.status_code", c.status))
	if c.keyspace != "" && c.client != nil { // a name that is not UTF-8 would fail the export of a whole batch
		c.span.Set(attribute.String("shoal.keyspace", c.keyspace))
	}
	// As in OpenTelemetry's conventions for HTTP, a status below 500 is no failure of a server.
	if code := errcode.Of(err).String(); err != nil && c.status >= http.StatusInternalServerError {
		c.span.Fail(code, "")
	} else if err != nil {
		c.span.Set(attribute.String("shoal.code", code))
	}
	c.span.End()
}
