package rawclient

import (
	"context"
	stderrors "errors"

	"github.com/pingcap/kvproto/pkg/errorpb"

	"github.com/shoal-kv/shoal/internal/errcode"
)

// Once runs a write of a client from Raw, and ends it as undetermined as soon as a request may have been
// applied without an answer. TiKV's client would send that request again. If another client has written the
// key in between, the second copy would overwrite that acknowledged write. Requests that were refused or
// never sent are repeated as usual.
//
// The client must have been opened with an interceptor in its context, because only then do its requests
// carry their contexts.
func Once(ctx context.Context, write func(context.Context) error) error {
	limited, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	err := write(context.WithValue(limited, stopKey{}, stop))
	if lost := new(errcode.Error); err != nil && ctx.Err() == nil && stderrors.As(context.Cause(limited), &lost) {
		return lost
	}
	return err
}

// stopKey is the key of the function that ends a write of Once.
type stopKey struct{}

// stopInDoubt ends a write of Once if the outcome of a request is unknown. sent reports whether the request
// had a connection.
func stopInDoubt(ctx context.Context, sent bool, reply any, err error) {
	stop, ok := ctx.Value(stopKey{}).(context.CancelCauseFunc)
	answer, _ := reply.(interface{ GetRegionError() *errorpb.Error })
	switch {
	case !ok || answer == nil: // the request is a lookup
	case err != nil && sent:
		stop(errcode.Errorf(errcode.Undetermined, "the store's answer was lost (%v)", err))
	case err == nil && answer.GetRegionError().GetStaleCommand() != nil:
		stop(errcode.Errorf(errcode.Undetermined, "the region's leader changed during the write"))
	}
}
