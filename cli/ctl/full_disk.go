package ctl

import (
	"context"
	stderrors "errors"
	"time"

	"github.com/pingcap/errors"
)

// fullDiskTimeout is how long a put is repeated on full disks. That is enough for the leaders of a full
// store to move to stores with room. Otherwise the put would be repeated until the timeout.
const fullDiskTimeout = time.Second

var errStaysFull = errors.NewNoStackError("the disks stay full")

// unlessFull runs a write, and ends it when full disks have refused it for the length of the timeout. It ends
// the write right after a refusal, so that no request is in progress.
func unlessFull(ctx context.Context, timeout time.Duration, write func(context.Context) error) error {
	limited, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var since time.Time // the write has one key, so its requests follow each other
	withRefusals(ctx, func(r *refusals) {
		r.onFullDisk = func() {
			if since.IsZero() {
				since = time.Now()
			}
			if time.Since(since) >= timeout {
				cancel(errStaysFull)
			}
		}
	})
	err := write(limited)
	if err != nil && stderrors.Is(context.Cause(limited), errStaysFull) {
		return undetermined(limited, errors.Errorf("%s (--timeout waits for free space)", lastRefusal(ctx)))
	}
	return undetermined(ctx, err)
}
