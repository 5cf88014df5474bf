package kvclient

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/internal/wait"
)

// pollEvery is the pause between two polls of the closed timestamps. pollTimeout limits each request.
const pollEvery, pollTimeout = time.Second, time.Second

// closedPoller finds the timestamp of stale reads: the least closed timestamp of the stores that answer.
//
// If it waited for an answer of each store, a gateway that starts during an outage would have no stale reads.
// A fixed age fails too, because closed timestamps stop without a majority.
type closedPoller struct {
	list     func(context.Context) ([]*metapb.Store, error)
	closedOn func(ctx context.Context, store uint64) (uint64, error)
	// safePoint returns gc's safe point, and oldest is its last answer.
	safePoint func(context.Context) (uint64, error)
	oldest    atomic.Uint64

	// start begins to poll. Most clients never read stale values, and need not poll at all.
	start   func()
	stop    context.CancelFunc
	running sync.WaitGroup
	// polled is closed after the first poll. answers are the stores' timestamps, in ascending order.
	polled  chan struct{}
	answers atomic.Pointer[[]uint64]
	// stores is the last result of list, which outlasts an outage of the schedulers.
	stores []*metapb.Store
}

func newClosedPoller(list func(context.Context) ([]*metapb.Store, error),
	closedOn func(context.Context, uint64) (uint64, error), safePoint func(context.Context) (uint64, error),
) *closedPoller {
	ctx, stop := context.WithCancel(context.Background())
	p := &closedPoller{list: list, closedOn: closedOn, safePoint: safePoint, stop: stop, polled: make(chan struct{})}
	p.answers.Store(new([]uint64))
	p.start = sync.OnceFunc(func() { p.running.Go(func() { p.run(ctx) }) })
	return p
}

// least returns the least timestamp above gc's safe point, or 0. A store that is further behind can serve no
// stale read, and must not prevent those of the others.
func (p *closedPoller) least(ctx context.Context, safePoint uint64) uint64 {
	p.start()
	select {
	case <-p.polled:
	case <-ctx.Done():
	}
	for _, ts := range *p.answers.Load() {
		if ts > max(safePoint, p.oldest.Load()) {
			return ts
		}
	}
	return 0
}

func (p *closedPoller) run(ctx context.Context) {
	p.poll(ctx)
	close(p.polled)
	for wait.Sleep(ctx, pollEvery) {
		p.poll(ctx)
	}
}

// poll asks all stores. If none has a timestamp, the earlier answers remain: what is closed stays closed.
func (p *closedPoller) poll(ctx context.Context) {
	listing, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	if stores, err := p.list(listing); err == nil {
		p.stores = stores
	}
	if oldest, err := p.safePoint(listing); err == nil {
		p.oldest.Store(oldest)
	}
	answers := make([]uint64, len(p.stores))
	var asking sync.WaitGroup
	for i, store := range p.stores {
		if store.State != metapb.StoreState_Tombstone {
			asking.Go(func() { answers[i] = p.ask(ctx, store.Id) })
		}
	}
	asking.Wait()
	slices.Sort(answers)
	if len(answers) > 0 && slices.Max(answers) > 0 {
		p.answers.Store(&answers)
	}
}

// ask returns a store's closed timestamp for the client's keyspace, or 0.
func (p *closedPoller) ask(ctx context.Context, store uint64) uint64 {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	ts, _ := p.closedOn(ctx, store) // a store without an answer does not count
	return ts
}

func (p *closedPoller) close() {
	p.stop()
	p.running.Wait()
}
