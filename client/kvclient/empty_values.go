package kvclient

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/internal/waitline"
	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/proto/registration"
)

// ErrEmptyValue rejects a write before the cluster has feature.EmptyValues.
var ErrEmptyValue = errcode.Errorf(errcode.Unsupported, "a value is empty, which needs a finished upgrade to release 0.7.0: "+
	"upgrade all stores, schedulers and gateways and run `shoal ctl upgrade finish`, or store at least one byte")

// emptyValues finds out whether the cluster has feature.EmptyValues. It remembers only that the feature is
// on, so a client that is open during an upgrade can store empty values as soon as the upgrade is finished.
type emptyValues struct {
	levels func(context.Context) (registration.Cluster, error)
	on     atomic.Bool
	// asking lets one request at a time ask the scheduler.
	asking waitline.Lines[struct{}]
}

// check returns nil if the feature is on. It waits for a scheduler until ctx ends.
func (e *emptyValues) check(ctx context.Context) error {
	if e.on.Load() {
		return nil
	}
	place := e.asking.Join(struct{}{}, 1)
	defer place.Leave()
	if !place.Wait(ctx) {
		return errSilentScheduler
	}
	pauses := wait.Backoff{First: 50 * time.Millisecond, Longest: time.Second}
	for !e.on.Load() {
		levels, err := e.levels(ctx)
		switch {
		case err == nil && feature.EmptyValues.On(levels):
			e.on.Store(true)
		case err == nil:
			return ErrEmptyValue
		case errcode.OfAny(err) != errcode.Unavailable || !pauses.Sleep(ctx):
			return schedulerError(fmt.Errorf("cannot ask whether the cluster accepts empty values: %w", err))
		}
	}
	return nil
}
