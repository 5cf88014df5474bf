// Package tracing (internal) names the calls of package shoal and of the gateway: it gives their requests a
// tag and the ID of a trace, and makes OpenTelemetry spans.
//
// A call has a span only within a span that is being recorded, whose provider it uses. So a program need not
// configure its client, and a call outside of a trace allocates nothing.
package tracing

import (
	"context"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/proto/tag"
)

// Scope is the instrumentation scope of all spans, also in the clients for Python and TypeScript.
const Scope = "shoal"

// WithTag returns a context whose requests and spans have a tag. An empty text removes the tag.
func WithTag(ctx context.Context, text string) context.Context {
	o := keyclient.OriginOf(ctx)
	o.Tag = tag.Clean(text)
	return keyclient.WithOrigin(ctx, o)
}

// WithTraceID returns a context whose requests name the trace of its span, if that trace is sampled. Nobody
// could look up another trace, and each new ID costs a store the decoding of a Context.
func WithTraceID(ctx context.Context) context.Context {
	span := trace.SpanContextFromContext(ctx)
	if !span.IsSampled() {
		return ctx
	}
	o, id := keyclient.OriginOf(ctx), span.TraceID()
	o.TraceID = id[:]
	return keyclient.WithOrigin(ctx, o)
}

// Span is a span that may be absent. The methods of the zero value do nothing.
type Span struct{ span trace.Span }

// Start begins a child of the span of a context, if that span is being recorded.
func Start(ctx context.Context, name string) (context.Context, Span) {
	parent := trace.SpanFromContext(ctx)
	if !parent.IsRecording() {
		return ctx, Span{}
	}
	return StartWith(ctx, parent.TracerProvider(), name)
}

// StartWith begins a span of a provider.
func StartWith(ctx context.Context, p trace.TracerProvider, name string, options ...trace.SpanStartOption,
) (context.Context, Span) {
	ctx, span := p.Tracer(Scope).Start(ctx, name, options...)
	if tag := keyclient.OriginOf(ctx).Tag; len(tag) > 0 {
		span.SetAttributes(attribute.String("shoal.tag", string(tag)))
	}
	return WithTraceID(ctx), Span{span}
}

// Exists reports whether s is not the zero value.
func (s Span) Exists() bool { return s.span != nil }

// Set sets an attribute.
func (s Span) Set(a attribute.KeyValue) {
	if s.Exists() {
		s.span.SetAttributes(a)
	}
}

// Fail records an error. kind must be one of few texts.
func (s Span) Fail(kind, text string) {
	if s.Exists() {
		s.span.SetAttributes(attribute.String("error.type", kind))
		s.span.SetStatus(codes.Error, text)
	}
}

// End ends the span.
func (s Span) End() {
	if s.Exists() {
		s.span.End()
	}
}
