package node

import (
	"context"
	"runtime/pprof"
	"strings"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
)

// Raft and the heartbeats to the scheduler have their own goroutines. If only the path of requests hangs, a
// store therefore keeps its leaderships, looks healthy, and serves nobody. So it tries that path itself.

const (
	probeEvery = time.Second
	// stuckAfter is the number of ticks after which an unanswered probe counts as hanging. Only ticks count, so
	// a process that was suspended together with its probe is not stuck.
	stuckAfter = 5
)

// prober tries a store's path of requests, and reacts if that hangs.
type prober struct {
	logger *zap.Logger
	// try returns when the store has answered a request. changed is called when stuck has changed.
	try     func(context.Context)
	changed func(stuck bool)
	// stuckSince is the start of a probe that hangs, or nil.
	stuckSince atomic.Pointer[time.Time]
}

// stuckFor returns for how long the path has hung, or 0.
func (p *prober) stuckFor() time.Duration {
	if since := p.stuckSince.Load(); since != nil {
		return time.Since(*since)
	}
	return 0
}

// run probes until ctx ends. At most one probe is in progress.
func (p *prober) run(ctx context.Context) {
	ticker := time.NewTicker(probeEvery)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			p.probe(ctx, ticker.C)
		case <-ctx.Done():
			return
		}
	}
}

// probe returns when a probe has ended.
func (p *prober) probe(ctx context.Context, tick <-chan time.Time) {
	began, answered := time.Now(), make(chan struct{})
	go func() {
		defer close(answered)
		p.try(ctx)
	}()
	for range stuckAfter {
		select {
		case <-answered:
			return
		case <-tick:
		}
	}
	p.stuckSince.Store(&began)
	p.changed(true)
	p.logger.Error("the store is stuck: it answers no request, and lets other stores lead its regions; "+
		"keep this log for a report, and restart the store", zap.String("goroutines", goroutines()))
	<-answered
	p.stuckSince.Store(nil)
	p.changed(false)
	p.logger.Warn("the store answers requests again", zap.Duration("stuck for", time.Since(began)))
}

// goroutines returns the stacks of all goroutines. Equal stacks appear once, and none has the values of
// arguments, which could be users' data.
func goroutines() string {
	var stacks strings.Builder
	_ = pprof.Lookup("goroutine").WriteTo(&stacks, 1) // a Builder has no errors
	return stacks.String()
}

// tryRequest tries the server's path, and the engine's part of a read.
func (n *Node) tryRequest(ctx context.Context) {
	n.server.Probe(ctx)
	_ = n.engines.dataEngine.NewSnapshot().Close() // only a hang matters
}

// setStuck informs the parts of the store, and the scheduler.
func (n *Node) setStuck(stuck bool) {
	n.server.SetStuck(stuck)
	n.store.SetStuck(stuck)
	n.store.RequestHeartbeat()
}
