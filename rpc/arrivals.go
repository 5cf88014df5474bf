package rpc

import (
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/peer"
)

// Arrivals knows when a client's bytes reached this machine. A busy process may read them much later, and
// that wait is a part of a request's duration. The kernel notes the time, for the last packet of each read.
// Only Linux does so here. Elsewhere, and for a nil Arrivals, bytes seem to arrive when they are handled.
type Arrivals struct {
	// enable asks the kernel for the times.
	enable func()
	// latest is the arrival of the bytes that were read last, in Unix nanoseconds; 0 if it is not known.
	latest atomic.Int64
}

// longestWait limits the effect of a step of the wall clock, which is the clock of the kernel's times.
const longestWait = time.Second

// ArrivalsOf returns the arrivals on the connection of a gRPC call. They cover the packets from now on.
func ArrivalsOf(ctx context.Context) *Arrivals {
	from, ok := peer.FromContext(ctx)
	if !ok {
		return nil
	}
	info, _ := from.AuthInfo.(authInfo)
	if info.arrivals != nil {
		info.arrivals.enable()
	}
	return info.arrivals
}

// Latest returns when the bytes that were read last have arrived: now, or at most a second before.
func (a *Arrivals) Latest(now time.Time) time.Time {
	if a == nil {
		return now
	}
	at := a.latest.Load()
	if at == 0 {
		return now
	}
	return now.Add(-min(max(0, time.Duration(now.UnixNano()-at)), longestWait))
}
