package rpc

import (
	"context"

	"google.golang.org/grpc/metadata"
)

// optionalKey is the metadata key of Optional.
const optionalKey = "shoal-optional"

// Optional marks a request whose sender also works if it lacks the right for it. The mark allows nothing. It
// only keeps the scheduler from reporting a missing grant for a gc barrier.
func Optional(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, optionalKey, "true")
}

// IsOptional reports whether a received request has that mark.
func IsOptional(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, optionalKey)) > 0
}
