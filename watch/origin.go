package watch

import (
	"context"
	stderrors "errors"

	"github.com/shoal-kv/shoal/client"
	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/wait"
)

// checkOrigin returns a *TooOldError if Options.From belongs to a former cluster or keyspace. The feeds would
// report no deletion of its keys, and a copy would keep them.
func (w *Watcher) checkOrigin(ctx context.Context) error {
	h, err := w.pd.History(ctx, w.options.Keyspace)
	if err == nil && w.options.From < h.Since {
		return &TooOldError{From: w.options.From, SafePoint: max(h.Since, h.SafePoint)}
	}
	return err
}

// followCluster ends the watcher with a *TooOldError once another cluster has restored this one, and with a
// *RefusedError once all schedulers refuse its certificate. It sends no request while the feeds advance.
func (w *Watcher) followCluster() {
	var resolved uint64
	for warned := false; wait.Sleep(w.ctx, client.CheckEvery); {
		before := resolved
		w.mu.Lock()
		resolved = w.ranges.Least()
		w.mu.Unlock()
		if resolved > before {
			warned = false
			continue
		}
		err := w.cluster.Follow(w.ctx, w.options.Keyspace)
		if refusal, ok := stderrors.AsType[*pdapi.UnreachableError](err); ok && refusal.AllRefuse() {
			w.fail(&RefusedError{Reason: refusal.Error()})
			return
		}
		if !warned && stderrors.As(err, new(*client.OtherClusterError)) {
			warned = true
			w.options.Warn(err.Error())
		}
		if w.cluster.ID() == w.pd.ClusterID() {
			continue
		}
		if successor, err := w.cluster.Scheduler(w.ctx); err == nil {
			h, _ := successor.History(w.ctx, w.options.Keyspace) // the watcher ends in any case
			w.fail(&TooOldError{From: w.needed(), SafePoint: max(h.Since, h.SafePoint)})
		}
		return
	}
}
