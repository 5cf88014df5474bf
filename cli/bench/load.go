package bench

import (
	"context"
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pingcap/errors"
)

// draws gives each operation of a run its own random source, which depends only on the seed and the
// operation's number.
type draws struct {
	seed   uint64
	source *rand.PCG
	rand   *rand.Rand
}

func newDraws(seed uint64) *draws {
	d := &draws{seed: seed, source: rand.NewPCG(0, 0)}
	d.rand = rand.New(d.source)
	return d
}

// of returns a source that is valid until the next call.
func (d *draws) of(n uint64) *rand.Rand {
	d.source.Seed(d.seed, n)
	return d.rand
}

// batches describes how items are divided into batches, which a few clients process concurrently.
type batches struct{ items, bytes, clients int }

const (
	batchItems   = 256
	batchBytes   = 1 << 20
	batchClients = 16
)

// loadPatience is the time after which a load gives up if no batch has ended. The client library repeats
// requests to missing stores for much longer.
const loadPatience = 20 * time.Second

var errHangs = errors.Errorf("the stores have answered nothing for %v", loadPatience)

// inBatches calls do for ranges that together cover all items, several at a time, until one fails or all
// hang. It writes its progress to progress, unless that is nil.
func inBatches(ctx context.Context, b batches, do func(ctx context.Context, first, end int) error,
	progress io.Writer,
) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	hang := time.AfterFunc(loadPatience, func() { cancel(errHangs) })
	defer hang.Stop()
	size := max(1, min(batchItems, batchBytes/b.bytes))
	var next, done atomic.Int64
	var failed atomic.Pointer[error]
	var running sync.WaitGroup
	finished := make(chan struct{})
	for range min(b.clients, batchClients) {
		running.Go(func() {
			for failed.Load() == nil {
				end := int(next.Add(int64(size)))
				if end-size >= b.items {
					return
				}
				if err := do(ctx, end-size, min(end, b.items)); err != nil {
					if context.Cause(ctx) != nil {
						err = context.Cause(ctx) // some errors do not name it
					}
					failed.CompareAndSwap(nil, &err)
					return
				}
				hang.Reset(loadPatience)
				done.Add(int64(size))
			}
		})
	}
	var watcher sync.WaitGroup
	if progress != nil {
		watcher.Go(func() { watchBatches(newScreen(progress), b.items, &done, finished) })
	}
	running.Wait()
	close(finished)
	watcher.Wait()
	if err := failed.Load(); err != nil {
		return *err
	}
	return nil
}

// watchBatches shows the progress of the batches each second.
func watchBatches(s *screen, items int, done *atomic.Int64, finished <-chan struct{}) {
	defer s.clear()
	began := time.Now()
	ticker := time.NewTicker(lookAgain)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-finished:
			return
		}
		took, n := time.Since(began), min(int(done.Load()), items)
		if !s.terminal {
			s.line("loading: %d of %d", n, items)
			continue
		}
		left := time.Duration(0)
		if n > 0 {
			left = time.Duration(float64(took) * float64(items-n) / float64(n))
		}
		s.bar("loading", float64(n)/float64(items), left)
	}
}
