package rpc

import (
	"context"
	"slices"
	"strings"

	"google.golang.org/grpc/metadata"
)

// Library is a client's gRPC library, as the header user-agent names it.
//
// Some refusals have no form that all clients understand. Some clients ignore a field of a response, and
// need a gRPC status, but client-go takes every status for a broken connection. Any sender can claim any
// library, so the library may select only the form of a refusal, never whether a request is served.
type Library string

const (
	// Rust is the library of the clients for Rust and Python.
	Rust Library = "tonic/"
	// Java is the library of the client for Java.
	Java Library = "grpc-java"
)

// Sent reports whether the library has sent a call.
func (l Library) Sent(ctx context.Context) bool {
	return slices.ContainsFunc(metadata.ValueFromIncomingContext(ctx, "user-agent"), func(agent string) bool {
		return strings.Contains(agent, string(l))
	})
}
