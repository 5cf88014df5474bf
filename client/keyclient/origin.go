package keyclient

import "context"

// Origin is what the requests of a context tell the stores about their caller.
type Origin struct {
	// Source is a source of package receipt.
	Source string
	// Tag is a result of tag.Clean, and TraceID the ID of an OpenTelemetry trace.
	Tag, TraceID []byte
}

// IsZero reports whether the origin says nothing.
func (o *Origin) IsZero() bool { return len(o.Source)+len(o.Tag)+len(o.TraceID) == 0 }

type originKey struct{}

// WithOrigin returns a context whose requests have an origin.
func WithOrigin(ctx context.Context, o Origin) context.Context {
	return context.WithValue(ctx, originKey{}, o)
}

// OriginOf returns the argument of WithOrigin, or the zero value.
func OriginOf(ctx context.Context) Origin {
	o, _ := ctx.Value(originKey{}).(Origin)
	return o
}

// WithSource returns a context with another Origin.Source.
func WithSource(ctx context.Context, source string) context.Context {
	o := OriginOf(ctx)
	o.Source = source
	return WithOrigin(ctx, o)
}

// Source returns the Origin.Source of a context.
func Source(ctx context.Context) string { return OriginOf(ctx).Source }
