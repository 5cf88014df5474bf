package shoal

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/shoal-kv/shoal/client/tracing"
)

// WithTag returns a context whose calls have a tag, such as "checkout". `shoal ctl top --by tag`, `shoal ctl
// txn contention`, the dashboard, the stores' logs of slow requests, and the calls' spans show it.
//
// A tag is cut after 64 bytes, and its unprintable characters are replaced. Logs do not hide it as they hide
// keys, so it must not contain personal data.
func WithTag(ctx context.Context, tag string) context.Context { return tracing.WithTag(ctx, tag) }

// endSpan ends a span with the result of its function, which has deferred it.
func endSpan(span tracing.Span, result *error) {
	if err := *result; span.Exists() && err != nil && !errors.Is(err, ErrNotFound) {
		kind := fmt.Sprintf("%T", err)
		if e, ok := errors.AsType[*Error](err); ok && len(e.causes) > 0 {
			kind = strings.TrimPrefix(e.causes[0].Error(), "shoal: ")
		}
		span.Fail(kind, err.Error())
	}
	span.End()
}
