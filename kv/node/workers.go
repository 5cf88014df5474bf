package node

import (
	"context"
	"sync"
)

// workers owns the background goroutines of a store. The zero value has none.
type workers struct {
	cancels []context.CancelFunc
	running sync.WaitGroup
}

// run runs work on a goroutine. work must return when its context ends.
func (w *workers) run(work func(context.Context)) {
	ctx, cancel := context.WithCancel(context.Background())
	w.cancels = append(w.cancels, cancel)
	w.running.Go(func() { work(ctx) })
}

// adopt makes stop end a worker that has a goroutine of its own.
func (w *workers) adopt(closeWorker func()) { w.cancels = append(w.cancels, closeWorker) }

// stop ends all workers, and waits for them.
func (w *workers) stop() {
	for _, cancel := range w.cancels {
		cancel()
	}
	w.running.Wait()
}
